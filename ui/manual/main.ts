/**
 * The script of every page of the manual (packaging/manual/page-layout.ts). It runs before the body is parsed, so that
 * the first paint has the right theme. The pages are readable without it.
 */
import '../base.css';
import './manual.css';
import { loadSettings } from '../stored-settings.ts';
import { setUpSearch } from './search-panel.ts';

const { theme = 'system', singleKeys = true } = loadSettings() ?? {};
document.documentElement.dataset['theme'] = theme;

const findElement = (id: string): HTMLElement => document.getElementById(id) as HTMLElement;

document.addEventListener('DOMContentLoaded', setUpPage);

function setUpPage(): void {
  const input = findElement('search-input') as HTMLInputElement;
  // A static copy of the manual has no web UI beside it.
  findElement('web-ui-link').hidden = !/\/ui\/docs\/[^/]*$/.test(location.pathname);
  setUpSidebar(findElement('sidebar'), findElement('sidebar-toggle'));
  document.addEventListener('keydown', (event) => {
    if (!singleKeys || event.key !== '/' || event.target === input || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    input.focus();
    input.select();
  });
  setUpSearch({
    input,
    panel: findElement('search-panel'),
    status: findElement('search-status'),
    list: findElement('search-results'),
  });
}

/** On a narrow screen, `toggle` shows the sidebar in place of the page. */
function setUpSidebar(sidebar: HTMLElement, toggle: HTMLElement): void {
  const setExpanded = (isExpanded: boolean): void => {
    toggle.setAttribute('aria-expanded', String(isExpanded));
    // `scrollIntoView` would also move the starting point of the Tab key.
    const current = sidebar.querySelector<HTMLElement>('[aria-current]');
    if (current !== null) sidebar.scrollTop = current.offsetTop - sidebar.clientHeight / 2;
  };
  setExpanded(false);
  toggle.addEventListener('click', () => setExpanded(toggle.getAttribute('aria-expanded') !== 'true'));
  document.addEventListener('keydown', ({ key }) => {
    if (key !== 'Escape' || toggle.getAttribute('aria-expanded') !== 'true') return;
    setExpanded(false);
    toggle.focus();
  });
}
