/**
 * The pages of the manual: their names, and the index in docs/README.md. The site generator and `quorate docs` share
 * these, so a page has the same name in both. Paths are relative to the repository root.
 */

export const manualIndexPath = 'docs/README.md';

/** SECURITY.md needs another name, because docs/security.md exists. */
export const renamedPages: Readonly<Record<string, string>> = {
  [manualIndexPath]: 'index',
  'CHANGELOG.md': 'changelog',
  'SECURITY.md': 'threat-model',
};

/** These pages are for contributors. The manual links to them, but its index and its search omit them. */
export const internalPagePaths: readonly string[] = ['docs/architecture.md', 'docs/protocol.md'];

/** Returns null if the file is not a page of the manual. */
export const getPageName = (path: string): string | null =>
  renamedPages[path] ?? /^docs\/([\w-]+)\.md$/.exec(path)?.[1] ?? null;

export interface ManualGroup {
  readonly title: string;
  readonly entries: readonly { readonly title: string; readonly path: string; readonly summary: string }[];
}

/** Parses `## Group` headings, each followed by items of the form `- [Title](page.md): Summary.` */
export function parseManualIndex(markdown: string): ManualGroup[] {
  const [, ...sections] = markdown.split(/^## /m);
  return sections.map((section) => ({
    title: section.replace(/\n.*/s, '').trim(),
    entries: Array.from(
      section.matchAll(/^- \[(.+?)\]\((.+?)\):? *(.*)$/gm),
      ([, title = '', link = '', summary = '']) => ({
        title,
        path: link.startsWith('../') ? link.slice('../'.length) : `docs/${link}`,
        summary,
      }),
    ),
  }));
}
