/**
 * Renders the manual as a static site: its pages, the files that they link to, and the text to search. A broken link
 * does not fail the build; test/ui/manual-site.test.ts reports it.
 */
import { globSync, readFileSync, statSync } from 'node:fs';
import { join, posix } from 'node:path';
import { getPageName, manualIndexPath, parseManualIndex, renamedPages } from '../../src/common/manual-pages.ts';
import type { SearchSection } from '../../ui/manual/search-index.ts';
import { type Page, renderPage, searchPage } from './page-layout.ts';
import { renderMarkdown } from './render-markdown.ts';

/** This page mentions most features, but explains none. */
const releaseNotesUrl = 'changelog.html';

export interface Site {
  /** The content of each file, by its path in the site. The script and the styles are built separately. */
  readonly files: ReadonlyMap<string, string | Buffer>;
  readonly sections: readonly SearchSection[];
}

/** Returns the paths of the Markdown pages, relative to `root`. */
export const listPagePaths = (root: string): string[] =>
  [...new Set([...globSync('docs/*.md', { cwd: root }), ...Object.keys(renamedPages)])].toSorted();

export function renderSite(root: string): Site {
  const files = new Map<string, string | Buffer>([['assets/icon.svg', readFileSync(join(root, 'ui/icon.svg'))]]);
  const readText = (path: string): string => readFileSync(join(root, path), 'utf8');

  /** Returns the URL of a file of the repository, and copies it into the site unless it is a page. */
  const publish = (path: string): string => {
    const name = getPageName(path);
    if (name !== null) return `${name}.html`;
    const url = path.replace(/^docs\//, '');
    if (!path.startsWith('../') && statSync(join(root, path), { throwIfNoEntry: false })?.isFile() === true)
      files.set(url, readFileSync(join(root, path)));
    return url;
  };

  const pages = listPagePaths(root).map((path): Page => {
    const { html, sections } = renderMarkdown(readText(path), (target) =>
      target.replace(/^[^#]+/, (file) => publish(posix.join(posix.dirname(path), file))),
    );
    return { url: publish(path), title: sections[0]?.heading ?? path, html, sections };
  });
  const sidebar = parseManualIndex(readText(manualIndexPath)).map(({ title, entries }) => ({
    title,
    links: entries.map((entry) => ({ title: entry.title, url: publish(entry.path) })),
  }));
  for (const page of [...pages, searchPage]) files.set(page.url, renderPage(page, sidebar));

  const sections = sidebar.flatMap(({ links }) =>
    links.flatMap(({ title, url }) =>
      (pages.find((page) => page.url === url)?.sections ?? []).map(
        ({ heading, anchor, text }, index): SearchSection => ({
          url: index === 0 ? url : `${url}#${anchor}`,
          page: title,
          heading,
          text,
          isReleaseNote: url === releaseNotesUrl,
        }),
      ),
    ),
  );
  files.set('assets/sections.js', `globalThis.manualSections = ${JSON.stringify(sections)};\n`);
  return { files, sections };
}
