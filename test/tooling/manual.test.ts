/** The manual refers only to files that exist, to pages that the packages include, and to the latest release. */
import { existsSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';

const root = join(import.meta.dirname, '../..');

const all = globSync(['*.md', 'docs/**/*.md'], { cwd: root }).map((path) => ({
  path,
  text: readFileSync(join(root, path), 'utf8'),
}));
const pages = all.filter(({ path }) => path !== 'CHANGELOG.md');
const changelog = all.find(({ path }) => path === 'CHANGELOG.md')?.text ?? '';

describe.each(pages)('$path', ({ path, text }) => {
  it('links to pages that packages have, and names files that are there', () => {
    // Packages have README.md, CHANGELOG.md, docs/ and cluster/, and no sources.
    const links = Array.from(text.matchAll(/\]\((?![a-z]+:|#)([^)#\s]+)/g), ([, link = '']) => link);
    const outside = /^(\.\.\/)?(src|test|bench|ui|demo|packaging|CONTRIBUTING)\b/;
    if (path !== 'CONTRIBUTING.md') expect(links.filter((link) => outside.test(link))).toEqual([]);
    const named = Array.from(
      text.matchAll(/`((?:src|test|bench|cluster|demo)\/[\w./-]*\w\.\w+)`/g),
      ([, file = '']) => file,
    );
    expect(named.filter((file) => !existsSync(join(root, file)))).toEqual([]);
  });
});

it('the commands for packages name those of the latest release', () => {
  const [, release = ''] = /^## (\d+\.\d+\.\d+) /m.exec(changelog) ?? [];
  const named = pages.flatMap(({ text }) => Array.from(text.matchAll(/quorate[-_](?:chart-)?(\d+\.\d+\.\d+)/g)));
  expect(named.length).toBeGreaterThan(3);
  expect(named.filter(([, version]) => version !== release).map(([name]) => name)).toEqual([]);
});
