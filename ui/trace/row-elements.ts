/** The names beside the bars: a few elements, used again for other rows while people scroll. */
import { formatCount } from '../format.ts';
import { rowHeight, type Scene, spoken } from './scene.ts';
import { callOf, serviceOf } from './trace.ts';
import { gapText } from './words.ts';

/** Deeper rows stay here, with their level in front, so that their names can be read. */
const indentLevelsMax = 16;

interface RowElement {
  readonly row: HTMLElement;
  readonly twist: HTMLElement;
  readonly service: HTMLElement;
  readonly name: HTMLElement;
  readonly times: HTMLElement;
  readonly failed: HTMLElement;
  /** What the bar shows, for those who do not see it. */
  readonly bar: HTMLElement;
  /** What it shows now. */
  shows: string;
}

/** `names`: the id of the element around the rows, if a page has several trees. */
export const idOfRow = (row: number, names = ''): string => `${names}row-${row}`;

export class RowElements {
  readonly #parent: HTMLElement;
  readonly #elements: RowElement[] = [];
  #scene: Pick<Scene, 'rows' | 'trace'> | null = null;

  constructor(parent: HTMLElement) {
    this.#parent = parent;
  }

  /** Shows the rows in [first, last). `top` is the height of all rows above the screen. */
  show(scene: Scene, first: number, last: number, top: number): void {
    if (this.#scene?.rows !== scene.rows || this.#scene.trace !== scene.trace) {
      for (const element of this.#elements) element.shows = '';
      this.#scene = scene;
    }
    while (this.#elements.length < last - first) this.#elements.push(this.#make());
    for (const [index, element] of this.#elements.entries()) {
      // The same row keeps its element while the others move on.
      const count = this.#elements.length;
      const row = first + ((((index - first) % count) + count) % count);
      if (row >= last) {
        element.row.hidden = true;
        continue;
      }
      element.row.hidden = false;
      element.row.style.transform = `translateY(${row * rowHeight - top}px)`;
      const isMatch = scene.matches !== null && this.#isMatch(scene, row);
      const shows = `${row} ${scene.cursor === row} ${isMatch}`;
      if (element.shows === shows) continue;
      element.shows = shows;
      fill(element, scene, row);
      element.row.classList.toggle('match', isMatch);
    }
  }

  #isMatch({ rows, matches }: Scene, row: number): boolean {
    const from = rows.from[row] as number;
    for (let at = from; at < from + (rows.size[row] as number); at += 1)
      if (matches?.[rows.members[at] as number] === 1) return true;
    return false;
  }

  #make(): RowElement {
    const part = (name: string): HTMLElement => {
      const element = document.createElement('span');
      element.className = name;
      // Its text changes with the row, and the node stays.
      element.append('');
      return element;
    };
    const row = document.createElement('div');
    row.className = 'row';
    row.setAttribute('role', 'treeitem');
    const element = {
      row,
      twist: part('twist'),
      service: part('service'),
      name: part('operation'),
      times: part('times'),
      failed: part('failed'),
      bar: part('spoken'),
      shows: '',
    };
    row.append(element.twist, element.service, element.name, element.times, element.failed, element.bar);
    element.twist.setAttribute('aria-hidden', 'true');
    this.#parent.append(row);
    return element;
  }
}

function write({ firstChild }: HTMLElement, text: string): void {
  if (firstChild instanceof Text && firstChild.data !== text) firstChild.data = text;
}

function fill({ row: element, twist, service, name, times, failed, bar }: RowElement, scene: Scene, row: number): void {
  const { trace, rows, cursor } = scene;
  const span = rows.span[row] as number;
  const depth = rows.depth[row] as number;
  const size = rows.size[row] as number;
  const isOpen = rows.isOpen[row] ?? null;
  element.id = idOfRow(row, element.parentElement?.id);
  element.setAttribute('aria-level', String(depth + 1));
  element.setAttribute('aria-selected', String(row === cursor));
  if (isOpen === null) element.removeAttribute('aria-expanded');
  else element.setAttribute('aria-expanded', String(isOpen));
  element.style.setProperty('--level', String(Math.min(depth, indentLevelsMax)));
  write(twist, isOpen === null ? '' : isOpen ? '▾' : '▸');
  const gap = rows.gaps.get(row);
  element.classList.toggle('gap', gap !== undefined);
  const level = depth > indentLevelsMax ? `${depth} ` : '';
  write(service, level + (gap === undefined ? serviceOf(trace, span) : ''));
  write(name, gap === undefined ? callOf(trace, span) : gapText(gap));
  write(times, size > 1 ? `×${formatCount(size)}` : '');
  let own = 0;
  let inside = 0;
  const from = rows.from[row] as number;
  for (let at = from; at < from + size; at += 1) {
    own += trace.isError[rows.members[at] as number] as number;
    inside += trace.errorsBelow[rows.members[at] as number] as number;
  }
  // Errors are never folded away without a sign.
  const hidden = isOpen === false ? inside : 0;
  const signs = own + hidden;
  write(failed, signs === 0 ? '' : signs === 1 && own === 1 ? '✕' : `✕${formatCount(signs)}`);
  failed.title = hidden > 0 ? `${formatCount(hidden)} failed below` : '';
  write(bar, spoken(scene, row));
}
