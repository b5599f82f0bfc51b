/**
 * The frame around each page of the manual: the top bar, the sidebar and the page's outline. All pages are in one
 * directory and all URLs are relative, so the site works under any path prefix, and from `file:` URLs.
 */
import { version } from '../../src/common/version.ts';
import { escapeHtml, type Section } from './render-markdown.ts';

export interface SidebarGroup {
  readonly title: string;
  readonly links: readonly { readonly title: string; readonly url: string }[];
}

export interface Page {
  readonly url: string;
  readonly title: string;
  readonly html: string;
  readonly sections: readonly Section[];
}

/** The target of the search form. With JavaScript, every page shows the results in place of its own text. */
export const searchPage: Page = {
  url: 'search-results.html',
  title: 'Search the manual',
  html: `<h1>Search the manual</h1>
<p class="quiet">Enter a topic, a flag, a metric or an error message. <noscript>Searching requires JavaScript.</noscript></p>`,
  sections: [],
};

/** The script is not a module, because browsers do not load modules from `file:` URLs. */
export const renderPage = (page: Page, sidebar: readonly SidebarGroup[]): string => `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<meta name="color-scheme" content="light dark">
<title>${escapeHtml(page.title)}${page.url === 'index.html' ? '' : ' · Quorate manual'}</title>
<link rel="icon" href="assets/icon.svg">
<link rel="stylesheet" href="assets/manual.css">
<script src="assets/manual.js"></script>
</head>
<body>
<header>
<a class="skip" href="#main-content">Skip to content</a>
<a class="name" href="index.html"><img src="assets/icon.svg" alt="" width="18" height="18">Quorate manual</a>
<span class="badge">${version}</span>
<a id="web-ui-link" href="../" hidden>Web UI</a>
<button id="sidebar-toggle" aria-controls="sidebar" aria-expanded="false">Contents</button>
<form role="search" action="${searchPage.url}">
<input id="search-input" type="search" name="q" aria-label="Search the manual" placeholder="Search the manual" autocomplete="off" autocapitalize="off" spellcheck="false">
<kbd aria-hidden="true">/</kbd>
</form>
</header>
<nav id="sidebar" aria-label="Contents">
${sidebar.map((group) => renderGroup(group, page.url)).join('\n')}
</nav>
<main id="main-content" tabindex="-1">
<div id="search-panel" hidden>
<h1>Search the manual</h1>
<p id="search-status" class="quiet" role="status"></p>
<ol id="search-results"></ol>
</div>
<article>
${page.html}
</article>
</main>
${renderOutline(page.sections)}
<script async src="assets/sections.js"></script>
</body>
</html>
`;

function renderGroup({ title, links }: SidebarGroup, currentUrl: string): string {
  const items = links.map(
    (link) =>
      `<li><a href="${link.url}"${link.url === currentUrl ? ' aria-current="page"' : ''}>${escapeHtml(link.title)}</a></li>`,
  );
  return `<details open><summary>${escapeHtml(title)}</summary><ul>${items.join('')}</ul></details>`;
}

function renderOutline(sections: readonly Section[]): string {
  const items = sections
    .filter(({ depth }) => depth === 2)
    .map(({ anchor, heading }) => `<li><a href="#${anchor}">${escapeHtml(heading)}</a></li>`);
  if (items.length < 2) return '';
  return `<nav class="outline" aria-label="On this page"><b>On this page</b><ul>${items.join('')}</ul></nav>`;
}
