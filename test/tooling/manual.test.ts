/** The manual refers only to files that exist, to pages that the packages include, and to the latest release. */
import { existsSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';

const root = join(import.meta.dirname, '../..');

const documents = globSync(['*.md', 'docs/**/*.md'], { cwd: root }).map((path) => ({
  path,
  text: readFileSync(join(root, path), 'utf8'),
}));
// The changelog names the files and packages of earlier releases.
const pages = documents.filter(({ path }) => path !== 'CHANGELOG.md');
const changelog = documents.find(({ path }) => path === 'CHANGELOG.md')?.text ?? '';

describe.each(pages)('$path', ({ path, text }) => {
  it('links only to packaged pages, and names only files that exist', () => {
    // Packages contain README.md, CHANGELOG.md, SECURITY.md, docs/ and cluster/, but no sources.
    const links = Array.from(text.matchAll(/\]\((?![a-z]+:|#)([^)#\s]+)/g), ([, link = '']) => link);
    const unpackagedPath = /^(\.\.\/)?(src|test|bench|ui|demo|packaging|CONTRIBUTING)\b/;
    if (path !== 'CONTRIBUTING.md') expect(links.filter((link) => unpackagedPath.test(link))).toEqual([]);
    const referenced = Array.from(
      text.matchAll(/`((?:src|test|bench|cluster|demo)\/[\w./-]*\w\.\w+)`/g),
      ([, file = '']) => file,
    );
    expect(referenced.filter((file) => !existsSync(join(root, file)))).toEqual([]);
  });
});

it('package file names refer to the latest release', () => {
  const [, release = ''] = /^## (\d\S+) /m.exec(changelog) ?? [];
  const fileName = /quorate([-_])(?:chart-|manual-)?(\d+\.\d+\.\d+(?:[-~]rc\.\d+)?)/g;
  const referenced = pages.flatMap(({ text }) => Array.from(text.matchAll(fileName)));
  expect(referenced.length).toBeGreaterThan(3);
  // Debian marks a prerelease with a tilde.
  const debianRelease = release.replace('-', '~');
  const outdated = referenced.filter(
    ([, separator, version]) => version !== (separator === '_' ? debianRelease : release),
  );
  expect(outdated.map(([name]) => name)).toEqual([]);
});
