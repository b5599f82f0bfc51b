/**
 * Shows search results in place of the page while the user types. The query is kept in the URL, so that the Back button
 * returns to the results. Indexing the text takes time, so it starts only once the search box is used.
 */
import { createSearch, type SearchHit, type SearchSection } from './search-index.ts';

declare global {
  /** Set by assets/sections.js. It is a script, because a page at a `file:` URL cannot fetch JSON. */
  var manualSections: readonly SearchSection[] | undefined;
}

type Search = ReturnType<typeof createSearch>;

interface SearchElements {
  readonly input: HTMLInputElement;
  readonly panel: HTMLElement;
  readonly status: HTMLElement;
  readonly list: HTMLElement;
}

export function setUpSearch({ input, panel, status, list }: SearchElements): void {
  let pendingSearch: Promise<Search | null> | null = null;
  const getSearch = async (): Promise<Search | null> => (pendingSearch ??= loadSearch());

  const showResults = async (): Promise<void> => {
    const query = input.value.trim();
    panel.hidden = query === '';
    if (panel.hidden) return;
    scrollTo(0, 0);
    const search = await getSearch();
    if (search === null) {
      status.textContent = 'The search index could not be loaded. Reload the page to try again.';
      return;
    }
    if (query !== input.value.trim()) return;
    const hits = search(query);
    list.replaceChildren(...hits.map(renderHit));
    status.textContent = hits.length === 0 ? `Nothing matches “${query}”.` : `Best matches for “${query}”:`;
  };

  const handleInput = (): void => {
    const url = new URL(location.href);
    url.search = input.value === '' ? '' : String(new URLSearchParams({ q: input.value }));
    history.replaceState(null, '', url);
    void showResults();
  };

  input.addEventListener('focus', () => void getSearch());
  input.addEventListener('input', handleInput);
  input.value = new URLSearchParams(location.search).get('q') ?? '';
  if (input.value !== '') {
    input.focus();
    void showResults();
  }

  document.addEventListener('keydown', (event) => {
    if (panel.hidden) return;
    if (event.key === 'Escape') {
      input.value = '';
      handleInput();
      return;
    }
    const stops = [input, ...list.querySelectorAll('a')];
    const position = stops.findIndex((element) => element === event.target);
    if (position === -1 || (event.key !== 'ArrowDown' && event.key !== 'ArrowUp')) return;
    event.preventDefault();
    stops[position + (event.key === 'ArrowDown' ? 1 : -1)]?.focus();
  });
  input.form?.addEventListener('submit', (event) => {
    event.preventDefault();
    list.querySelector('a')?.focus();
  });
}

/** The page loads the text in the background. Returns null if that failed. */
async function loadSearch(): Promise<Search | null> {
  if (document.readyState !== 'complete') await new Promise((resolve) => window.addEventListener('load', resolve));
  return globalThis.manualSections === undefined ? null : createSearch(globalThis.manualSections);
}

function renderHit({ section: { url, page, heading }, excerpt }: SearchHit): HTMLElement {
  const link = Object.assign(createElement('a', heading), { href: url });
  const passage = excerpt.map((part, index) => (index % 2 === 0 ? part : createElement('mark', part)));
  return createElement('li', link, ' ', createElement('small', page), createElement('p', ...passage));
}

function createElement(tag: string, ...children: readonly (Node | string)[]): HTMLElement {
  const element = document.createElement(tag);
  element.append(...children);
  return element;
}
