/** Every relative link in the docs points to an existing file and heading. */
import { existsSync, globSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it } from 'vitest';

const root = join(import.meta.dirname, '../..');
const pages = globSync(['*.md', '{docs,bench,test,src,cluster}/**/*.md', 'ui/*.md'], { cwd: root });

/** Returns the targets of a page's Markdown links, except external ones. */
const extractLinks = (text: string): string[] =>
  [...text.matchAll(/\]\(([^)\s]+)\)/g)].map((match) => match[1] ?? '').filter((link) => !/^[a-z]+:/.test(link));

/** Derives anchors from headings as GitHub does. */
const extractAnchors = (text: string): string[] =>
  [...text.matchAll(/^#+ (.*)$/gm)].map((match) =>
    (match[1] ?? '')
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  );

it.each(pages)('%s has no broken links', (page) => {
  const text = readFileSync(join(root, page), 'utf8');
  const broken = extractLinks(text).filter((link) => {
    const [path = '', anchor] = link.split('#');
    const target = path === '' ? join(root, page) : join(root, dirname(page), path);
    if (!existsSync(target)) return true;
    return anchor !== undefined && !extractAnchors(readFileSync(target, 'utf8')).includes(anchor);
  });
  expect(broken).toEqual([]);
});

it('every page that an error message or help text names exists', () => {
  const sources = globSync('src/**/*.ts', { cwd: root }).map((path) => join(root, path));
  const referenced = sources.flatMap((path) =>
    Array.from(
      readFileSync(path, 'utf8').matchAll(
        /(?:getManualPagePath|formatDocsCommand)\('([\w-]+)'\)|(?:docs\/|See )([\w-]+)\.md/g,
      ),
      (match) => match[1] ?? match[2],
    ),
  );
  expect(referenced.length).toBeGreaterThan(20);
  expect(referenced.filter((name) => !existsSync(join(root, `docs/${name}.md`)))).toEqual([]);
});

it('docs/architecture.md lists every directory of src/', () => {
  const text = readFileSync(join(root, 'docs/architecture.md'), 'utf8');
  const folders = readdirSync(join(root, 'src'), { withFileTypes: true }).filter((entry) => entry.isDirectory());
  expect(folders.filter(({ name }) => !text.includes(`\nsrc/${name}/ `))).toEqual([]);
});
