/** The page of search results. The query is in the URL, and the results follow the search box as the user types. */
import { createSearch, type SearchHit, type SearchSection } from './search-index.ts';

declare global {
  /** Set by assets/sections.js. It is a script, because a page at a `file:` URL cannot fetch JSON. */
  var manualSections: readonly SearchSection[] | undefined;
}

export function startSearchPage(input: HTMLInputElement, status: HTMLElement, list: HTMLElement): void {
  if (globalThis.manualSections === undefined) {
    status.textContent = 'The search index could not be loaded. Reload the page to try again.';
    return;
  }
  const search = createSearch(globalThis.manualSections);
  const showResults = (): void => {
    const query = input.value.trim();
    const hits = search(query);
    list.replaceChildren(...hits.map(renderHit));
    if (query === '') status.textContent = 'Enter a topic, a flag, a metric or an error message.';
    else status.textContent = hits.length === 0 ? `Nothing matches “${query}”.` : `Best matches for “${query}”:`;
  };
  input.value = new URLSearchParams(location.search).get('q') ?? '';
  input.focus();
  showResults();
  input.addEventListener('input', () => {
    showResults();
    history.replaceState(null, '', `?${new URLSearchParams({ q: input.value })}`);
  });

  document.addEventListener('keydown', (event) => {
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
