/** The waterfall's name column, as a virtualized list: a small pool of elements is reused while scrolling. */
import { formatCount, pluralize } from '../format.ts';
import { rowHeightPx, type Scene, describeRow } from './scene.ts';
import { formatCall, getServiceName } from './trace.ts';
import { describeGap } from './trace-summary.ts';

/** Deeper rows are prefixed with their depth instead of being indented further, so that their names stay readable. */
const maxIndentLevels = 16;

interface RowElement {
  readonly row: HTMLElement;
  readonly expander: HTMLElement;
  readonly service: HTMLElement;
  readonly name: HTMLElement;
  readonly groupSize: HTMLElement;
  readonly errorBadge: HTMLElement;
  /** Describes the bar for screen readers. */
  readonly bar: HTMLElement;
  /** Identifies the rendered content, so that unchanged rows are skipped. */
  renderKey: string;
}

/** `containerId` keeps IDs unique on a page with several trees. */
export const getRowElementId = (row: number, containerId = ''): string => `${containerId}row-${row}`;

export class RowElementPool {
  readonly #parent: HTMLElement;
  readonly #elements: RowElement[] = [];
  #scene: Pick<Scene, 'rows' | 'trace' | 'palette'> | null = null;

  constructor(parent: HTMLElement) {
    this.#parent = parent;
  }

  /** Shows the rows in [firstRow, endRow). */
  show(scene: Scene, firstRow: number, endRow: number, scrollTopPx: number): void {
    if (
      this.#scene?.rows !== scene.rows ||
      this.#scene.trace !== scene.trace ||
      this.#scene.palette !== scene.palette
    ) {
      for (const element of this.#elements) element.renderKey = '';
      this.#scene = scene;
    }
    while (this.#elements.length < endRow - firstRow) this.#elements.push(this.#createElement());
    for (const [index, element] of this.#elements.entries()) {
      // The pool is a ring buffer, so a row keeps its element while it stays visible.
      const poolSize = this.#elements.length;
      const row = firstRow + ((((index - firstRow) % poolSize) + poolSize) % poolSize);
      if (row >= endRow) {
        element.row.hidden = true;
        continue;
      }
      element.row.hidden = false;
      element.row.style.transform = `translateY(${row * rowHeightPx - scrollTopPx}px)`;
      const isMatch = scene.matches !== null && this.#isMatch(scene, row);
      const renderKey = `${row} ${scene.cursor === row} ${isMatch}`;
      if (element.renderKey === renderKey) continue;
      element.renderKey = renderKey;
      renderRow(element, scene, row);
      element.row.classList.toggle('match', isMatch);
    }
  }

  #isMatch({ rows, matches }: Scene, row: number): boolean {
    const firstMember = rows.firstMember[row] as number;
    for (let memberIndex = firstMember; memberIndex < firstMember + (rows.size[row] as number); memberIndex += 1)
      if (matches?.[rows.members[memberIndex] as number] === 1) return true;
    return false;
  }

  #createElement(): RowElement {
    const createSpanElement = (className: string): HTMLElement => {
      const element = document.createElement('span');
      element.className = className;
      // The text node is reused for every row.
      element.append('');
      return element;
    };
    const row = document.createElement('div');
    row.className = 'row';
    row.setAttribute('role', 'treeitem');
    const element = {
      row,
      expander: createSpanElement('twist'),
      service: createSpanElement('service'),
      name: createSpanElement('operation'),
      groupSize: createSpanElement('times'),
      errorBadge: createSpanElement('failed'),
      bar: createSpanElement('spoken'),
      renderKey: '',
    };
    row.append(element.expander, element.service, element.name, element.groupSize, element.errorBadge, element.bar);
    element.expander.setAttribute('aria-hidden', 'true');
    this.#parent.append(row);
    return element;
  }
}

function setText({ firstChild }: HTMLElement, text: string): void {
  if (firstChild instanceof Text && firstChild.data !== text) firstChild.data = text;
}

function renderRow(
  { row: element, expander, service, name, groupSize, errorBadge, bar }: RowElement,
  scene: Scene,
  row: number,
): void {
  const { trace, rows, cursor } = scene;
  const span = rows.span[row] as number;
  const depth = rows.depth[row] as number;
  const size = rows.size[row] as number;
  const isOpen = rows.isOpen[row] ?? null;
  element.id = getRowElementId(row, element.parentElement?.id);
  element.setAttribute('aria-level', String(depth + 1));
  element.setAttribute('aria-selected', String(row === cursor));
  if (isOpen === null) element.removeAttribute('aria-expanded');
  else element.setAttribute('aria-expanded', String(isOpen));
  element.style.setProperty('--level', String(Math.min(depth, maxIndentLevels)));
  element.style.setProperty('--service', scene.colors[trace.service[span] as number] ?? '');
  setText(expander, isOpen === null ? '' : isOpen ? '▾' : '▸');
  const gap = rows.gaps.get(row);
  element.classList.toggle('gap', gap !== undefined);
  element.classList.toggle('placeholder', trace.isPlaceholder[span] === 1);
  const depthPrefix = depth > maxIndentLevels ? `${depth} ` : '';
  setText(service, depthPrefix + (gap === undefined ? getServiceName(trace, span) : ''));
  setText(name, gap === undefined ? formatCall(trace, span) : describeGap(gap));
  setText(groupSize, size > 1 ? `×${formatCount(size)}` : '');
  let ownErrorCount = 0;
  let descendantErrors = 0;
  let eventCount = 0;
  let exceptionCount = 0;
  const firstMember = rows.firstMember[row] as number;
  for (let memberIndex = firstMember; memberIndex < firstMember + size; memberIndex += 1) {
    const member = rows.members[memberIndex] as number;
    ownErrorCount += trace.isError[member] as number;
    descendantErrors += trace.descendantErrors[member] as number;
    eventCount += (trace.firstEvent[member + 1] as number) - (trace.firstEvent[member] as number);
    exceptionCount += trace.exceptionCount[member] as number;
    if (isOpen === false) exceptionCount += trace.descendantExceptions[member] as number;
  }
  // A collapsed row always shows the number of errors that it hides.
  const hiddenErrorCount = isOpen === false ? descendantErrors : 0;
  const errorCount = ownErrorCount + hiddenErrorCount;
  // Next to the size of a group, a bare number would be ambiguous.
  const errorLabel =
    size > 1 ? ` ${pluralize(errorCount, 'error')}` : hiddenErrorCount > 0 ? formatCount(errorCount) : '';
  setText(errorBadge, errorCount > 0 ? `✕${errorLabel}` : exceptionCount > 0 ? '▲' : '');
  const exceptionLabel = exceptionCount > 0 ? pluralize(exceptionCount, 'exception') : '';
  errorBadge.title =
    hiddenErrorCount > 0 ? `${pluralize(hiddenErrorCount, 'error')} in collapsed spans` : exceptionLabel;
  setText(
    bar,
    [describeRow(scene, row), eventCount > 0 && pluralize(eventCount, 'event'), exceptionLabel]
      .filter(Boolean)
      .join(', '),
  );
}
