/** `quorate docs`: prints the manual. It reads the package's own files, so it needs no cluster and no other program. */
import { readFileSync, realpathSync } from 'node:fs';
import { basename, join } from 'node:path';
import { getPageName, internalPagePaths, manualIndexPath, parseManualIndex } from '../../../common/manual-pages.ts';
import { findNearestName } from '../../../common/nearest-name.ts';
import { builtManualUrl, markdownManualUrl } from '../../../common/program-files.ts';
import { CommandError, defineCommand, getArgumentValues } from '../../command.ts';
import { printAll } from '../../output/print.ts';

export const docsCommand = defineCommand({
  command: 'docs [page..]',
  describe: 'List the pages of the manual, or print one',
  args: { page: 'Name, title or path of a page; omit it to list the pages' },
  settings: {},
  examples: { '$0 docs': 'List the pages', '$0 docs backup | less': 'Read one page' },
  epilogue: 'Pages are printed as Markdown. Every node and gateway also serves the manual, with search, at /ui/docs/.',
  run: async (_, argv) => {
    const request = getArgumentValues(argv, 'page', 1).join(' ');
    await printAll([request === '' ? formatContents() : readPage(findPagePath(request))]);
  },
});

/** In the Debian package, docs/ is a symbolic link, and the changelog is beside its target. */
const readPage = (path: string): string =>
  readFileSync(join(realpathSync(markdownManualUrl), '..', path), 'utf8').replace(/^<!--.*-->\s*/, '');

/** Returns the groups of the index, each with the names of its pages. */
const readContents = () =>
  parseManualIndex(readPage(manualIndexPath)).map(({ title, entries }) => ({
    title,
    pages: entries.map((entry) => ({ ...entry, name: getPageName(entry.path) ?? basename(entry.path) })),
  }));

function formatContents(): string {
  const groups = readContents();
  const width = Math.max(...groups.flatMap(({ pages }) => pages.map(({ name }) => name.length)));
  const lists = groups.map(
    ({ title, pages }) =>
      `${title}:\n${pages.map(({ name, summary }) => `  ${name.padEnd(width)}  ${summary}\n`).join('')}`,
  );
  return `${lists.join('\n')}
Run \`quorate docs PAGE\` to print a page. To browse and search the manual, open /ui/docs/ on any node or gateway, or
${new URL('index.html', builtManualUrl).href}
`;
}

/** Accepts what messages and links contain, such as `/opt/quorate/docs/holds.md` and `holds.md#release`. */
function findPagePath(request: string): string {
  const pages = readContents().flatMap((group) => group.pages);
  const file = basename(request.replace(/#.*/, ''));
  const name = file.replace(/\.(?:md|html)$/, '').toLowerCase();
  const internalPath = internalPagePaths.find((path) => getPageName(path) === name);
  if (internalPath !== undefined) return internalPath;
  const page =
    pages.find(({ path }) => path === file) ??
    pages.find((candidate) => candidate.name === name) ??
    pages.find(({ title }) => title.toLowerCase() === name);
  if (page !== undefined) return page.path;
  const nearest =
    findNearestName(
      name,
      pages.map((candidate) => candidate.name),
    ) ?? pages.find(({ title, summary }) => `${title} ${summary}`.toLowerCase().includes(name))?.name;
  const hint =
    nearest === undefined ? 'run `quorate docs` to list the pages' : `did you mean \`quorate docs ${nearest}\`?`;
  throw new CommandError(`the manual has no page ${JSON.stringify(request)}: ${hint}`);
}
