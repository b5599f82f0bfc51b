/**
 * What the reader sees of a trace, and what keys and clicks make of it. The selected span, the text to find, the filter and
 * the zoom are in the URL. What is folded is not, because a selected span unfolds what is around it.
 */
import { computed, effect, signal } from '@preact/signals';
import { replaceParameters, currentLocation } from '../router.ts';
import type { ApiError } from '../api.ts';
import { rangeLength, panRange, type Range, clampRange, zoomRange } from '../charts/range.ts';
import { showToast } from '../shell/clipboard.ts';
import type { AgentRun } from './agents/agent-run.ts';
import { undoSkewAdjustment, summarizeSkew } from './clock-skew.ts';
import type { SpanDetails } from './span-details.ts';
import { findGaps } from './gaps.ts';
import type { LoadedTrace } from './worker-protocol.ts';
import { firstFolding, type Folding, revealing, rowOf, type Rows, rowsOf, withAncestors } from './rows.ts';
import { type Extents, extentsOf, isWithin, rowsWithin } from './rows-within.ts';
import { endOf, none, spanIdOf, spanWithId, type Trace } from './trace.ts';
import { waitPathOf } from './wait-path.ts';

/**
 * Which spans are shown: those on the wait path, failed ones, matches, each with all that is above them; or all, unfolded.
 * Without a filter, a trace opens with what matters most.
 */
export const filters = ['path', 'errors', 'matches', 'all'] as const;
export type Filter = (typeof filters)[number];

const shortestRangeNs = 100;
/** Each call of a model repeats the history. */
export const runBytesAtFirst = 16 * 1024 * 1024;

const nothingToFind = 'Type something to find into the box first: /';

const parameter = (name: string): string => currentLocation.value.parameters[name] ?? '';

/** What knows the bytes of the spans. */
export interface Answers {
  details(span: number): Promise<SpanDetails>;
  /** One element for each span; 1: it matches. See find-spans.ts. */
  find(text: string): Promise<Uint8Array>;
  /** What agents said and did in it; null: it has none. At most so many bytes of spans are read. */
  agents(bytesMost: number): Promise<AgentRun | null>;
  close(): void;
}

export class TraceState {
  /** Its times are aligned. */
  readonly #read = signal<LoadedTrace | null>(null);
  readonly clocks = computed(() => (this.#read.value === null ? null : summarizeSkew(this.#read.value.trace)));
  readonly isAligned = computed(() => parameter('times') !== 'sent');
  /** As it is shown. */
  readonly opened = computed((): LoadedTrace | null => {
    const read = this.#read.value;
    if (read === null || this.isAligned.value) return read;
    const trace = undoSkewAdjustment(read.trace);
    return { ...read, trace, path: waitPathOf(trace) };
  });
  readonly error = signal<ApiError | null>(null);
  readonly matches = signal<Uint8Array | null>(null);
  /** undefined: nobody knows yet whether agents took part. */
  readonly run = signal<AgentRun | null | undefined>(undefined);
  /** While people zoom, before the URL has it. */
  readonly #zoom = signal<Range | null>(null);
  readonly #folding = signal<Folding | null>(null);
  readonly traceId: string;
  readonly reader: Answers;
  readonly #ends: (() => void)[] = [];
  /** The text that `matches` is about. */
  #lookedFor = '';
  #zoomTimer: ReturnType<typeof setTimeout> | undefined;

  readonly find = computed(() => parameter('find'));
  readonly filter = computed((): Filter | null => filters.find((one) => one === parameter('show')) ?? null);
  readonly isGrouped = computed(() => parameter('groups') !== 'off');
  /** As a text, so that it stays the same when the rest of the URL changes. */
  readonly #named = computed(() => `${parameter('from')} ${parameter('to')}`);
  /** The time that the URL names, or the whole one. */
  readonly #chosen = computed((): Range => {
    const [from = 0, to = 0] = this.#named.value.split(' ').map(Number);
    return to > from ? clampRange({ from, to }, this.whole) : this.whole;
  });
  readonly range = computed(() => this.#zoom.value ?? this.#chosen.value);
  readonly isZoomed = computed(() => rangeLength(this.range.value) < rangeLength(this.whole));

  readonly #extents = computed((): Extents | null => {
    const trace = this.opened.value?.trace;
    return trace === undefined ? null : extentsOf(trace);
  });
  readonly #allRows = computed((): Rows | null => {
    const trace = this.opened.value?.trace;
    const folding = this.#folding.value;
    return trace === undefined || folding === null ? null : rowsOf(trace, folding);
  });
  /** They stay while people zoom, and follow when the URL has the new time. */
  readonly rows = computed((): Rows | null => {
    const [rows, extents] = [this.#allRows.value, this.#extents.value];
    return rows === null || extents === null ? null : rowsWithin(rows, extents, this.#chosen.value);
  });

  /** The selected span, or `none`. */
  readonly selected = computed(() => {
    const trace = this.opened.value?.trace;
    return trace === undefined ? none : spanWithId(trace, parameter('group') || parameter('span'));
  });

  /** The selected row. A group has the span of its first call. */
  readonly cursor = computed(() => {
    const rows = this.rows.value;
    const span = this.selected.value;
    if (rows === null || span === none) return none;
    if (parameter('group') === '') return rowOf(rows, span);
    const group = rows.span.findIndex((of, row) => of === span && (rows.size[row] ?? 1) > 1);
    return group === none ? rowOf(rows, span) : group;
  });

  constructor(traceId: string, reader: Answers) {
    this.traceId = traceId;
    this.reader = reader;
    // A new text is looked for when nobody has typed for a moment.
    this.#ends.push(
      effect(() => {
        const text = this.find.value;
        const { opened } = this;
        if (opened.value === null) return undefined;
        const timer = setTimeout(() => void this.#look(text), 80);
        return () => clearTimeout(timer);
      }),
      effect(() => {
        const trace = this.opened.value?.trace;
        if (trace === undefined) return;
        const filter = this.filter.value;
        const isGrouped = this.isGrouped.value;
        const matches = filter === 'matches' ? this.matches.value : null;
        this.#folding.value = this.#foldingOf(trace, filter, isGrouped, matches);
        this.#reveal();
      }),
    );
  }

  close(): void {
    clearTimeout(this.#zoomTimer);
    for (const end of this.#ends) end();
    this.reader.close();
  }

  select(span: number, { isGroup = false } = {}): void {
    const trace = this.opened.peek()?.trace;
    if (trace === undefined) return;
    const id = span === none ? null : spanIdOf(trace, span);
    replaceParameters({ span: isGroup ? null : id, group: isGroup ? id : null });
    if (isGroup || span === none) return;
    // What people go to is shown, whatever was chosen before.
    if (this.#folding.peek()?.kept?.[span] === 0) replaceParameters({ show: null });
    const extents = this.#extents.peek();
    if (extents !== null && !isWithin(extents, span, this.#chosen.peek())) this.showRange(this.whole);
    this.#reveal();
  }

  /** With a step, it goes on from a gap to the next row; otherwise a gap selects the span that waited. */
  selectRow(row: number, step: -1 | 0 | 1 = 0): void {
    const rows = this.rows.peek();
    if (rows === null || rows.count === 0) return;
    let at = Math.min(Math.max(row, 0), rows.count - 1);
    while (step !== 0 && rows.size[at] === 0) at += step;
    if (at === rows.count) for (at -= 1; rows.size[at] === 0;) at -= 1;
    this.select(rows.span[at] ?? none, { isGroup: (rows.size[at] ?? 1) > 1 });
  }

  move(by: number): void {
    const cursor = this.cursor.peek();
    this.selectRow(cursor === none ? 0 : cursor + by, by > 0 ? 1 : -1);
  }

  /** Folds or unfolds a row. */
  toggle(row: number, wanted?: boolean): void {
    const rows = this.rows.peek();
    const folding = this.#folding.peek();
    const isOpen = rows?.isOpen[row] ?? null;
    if (rows === null || folding === null || isOpen === null || isOpen === wanted) return;
    const span = rows.span[row] as number;
    const openGroups = new Set(folding.openGroups);
    const open = folding.open.slice();
    if ((rows.size[row] as number) === 1) open[span] = isOpen ? 0 : 1;
    else if (isOpen) openGroups.delete(span);
    else openGroups.add(span);
    this.#folding.value = { ...folding, open, openGroups };
  }

  unfold(): void {
    const cursor = this.cursor.peek();
    const isOpen = this.rows.peek()?.isOpen[cursor] ?? null;
    if (isOpen === false) this.toggle(cursor, true);
    else if (isOpen === true) this.selectRow(cursor + 1, 1);
  }

  fold(): void {
    const cursor = this.cursor.peek();
    const rows = this.rows.peek();
    if (rows === null || cursor === none) return;
    if (rows.isOpen[cursor] === true) this.toggle(cursor, false);
    else if ((rows.parent[cursor] ?? none) !== none) this.selectRow(rows.parent[cursor] as number);
  }

  /** Selects the next span, or with -1 the one before, for which `isWanted` holds. It goes on from the other end. */
  next(step: 1 | -1, isWanted: (span: number) => boolean, what: string): void {
    const trace = this.opened.peek()?.trace;
    if (trace === undefined) return;
    const { count, order, position } = trace;
    const selected = this.selected.peek();
    const start = selected === none ? (step === 1 ? -1 : 0) : (position[selected] as number);
    for (let away = 1; away <= count; away += 1) {
      const span = order[(((start + step * away) % count) + count) % count] as number;
      if (!isWanted(span)) continue;
      if (span === selected) showToast(`This is the only ${what}.`);
      this.select(span);
      return;
    }
    showToast(`There is no ${what} in this trace.`);
  }

  /** Selects what made the trace fail, and then one error after the other. */
  nextError(step: 1 | -1): void {
    const opened = this.opened.peek();
    const isError = (span: number): boolean => opened?.trace.isError[span] === 1;
    if (step === 1 && opened?.failure != null && !isError(this.selected.peek())) this.select(opened.failure.span);
    else this.next(step, isError, 'error');
  }

  async nextMatch(step: 1 | -1): Promise<void> {
    const text = this.find.peek();
    if (text === '') {
      showToast(nothingToFind);
      return;
    }
    if (text !== this.#lookedFor) await this.#look(text);
    this.next(step, (span) => this.matches.peek()?.[span] === 1, 'match');
  }

  /** Shows only these spans, or all if it did that already. */
  toggleFilter(filter: Filter): void {
    if (filter === 'matches' && this.find.peek() === '' && this.filter.peek() !== filter) showToast(nothingToFind);
    else replaceParameters({ show: this.filter.peek() === filter ? null : filter });
  }

  /** A selected call is then in the row of its group. */
  toggleGroups(): void {
    replaceParameters({ groups: this.isGrouped.peek() ? 'off' : null });
    const rows = this.rows.peek();
    let group = none;
    for (let row = this.cursor.peek(); rows !== null && row !== none; row = rows.parent[row] ?? none)
      if ((rows.size[row] ?? 1) > 1) group = row;
    if (group === none) return;
    this.selectRow(group);
    this.toggle(group, false);
  }

  toggleTimes(): void {
    if (this.clocks.peek()?.calls === 0) showToast('The times fit together as they were sent.');
    // The same part of the other time axis would show something else.
    else replaceParameters({ times: this.isAligned.peek() ? 'sent' : null, from: null, to: null });
  }

  get whole(): Range {
    return { from: 0, to: Math.max(1, this.opened.value?.trace.lengthNs ?? 1) };
  }

  showRange(range: Range): void {
    clearTimeout(this.#zoomTimer);
    const { from, to } = clampRange(range, this.whole);
    const isWhole = to - from >= rangeLength(this.whole);
    replaceParameters(isWhole ? { from: null, to: null } : { from: `${Math.round(from)}`, to: `${Math.round(to)}` });
    this.#zoom.value = null;
  }

  /** Browsers allow some 200 changes of the address in 30 s. */
  #showSoon(range: Range): void {
    this.#zoom.value = range;
    clearTimeout(this.#zoomTimer);
    this.#zoomTimer = setTimeout(() => this.showRange(range), 250);
  }

  zoom(factor: number, at?: number): void {
    const range = this.range.peek();
    const middle = (range.from + range.to) / 2;
    this.#showSoon(zoomRange(range, { factor, anchor: at ?? middle, bounds: this.whole, minLength: shortestRangeNs }));
  }

  pan(share: number): void {
    this.#showSoon(panRange(this.range.peek(), share, this.whole));
  }

  /** Zooms to the selected span, or to all calls of the selected group, with some time around. */
  fit(): void {
    const trace = this.opened.peek()?.trace;
    const rows = this.rows.peek();
    const cursor = this.cursor.peek();
    if (trace === undefined || rows === null) return;
    if (cursor === none) {
      showToast('Select a span first.');
      return;
    }
    const from = rows.from[cursor] as number;
    const members = rows.members.slice(from, from + (rows.size[cursor] as number));
    const start = members.reduce((least, span) => Math.min(least, trace.startNs[span] as number), Infinity);
    const end = members.reduce((most, span) => Math.max(most, endOf(trace, span)), 0);
    const around = Math.max((end - start) * 0.08, shortestRangeNs / 2);
    this.showRange({ from: start - around, to: end + around });
  }

  /** Shows the trace, or more of it. */
  open(opened: LoadedTrace): void {
    this.#read.value = opened;
    if (opened.isComplete) void this.readRun(runBytesAtFirst);
  }

  async readRun(bytesMost: number): Promise<void> {
    this.run.value = await this.reader.agents(bytesMost);
  }

  async #look(text: string): Promise<void> {
    const matches = text === '' ? null : await this.reader.find(text);
    if (text !== this.find.peek()) return;
    this.#lookedFor = text;
    this.matches.value = matches;
  }

  #foldingOf(trace: Trace, filter: Filter | null, isGrouped: boolean, matches: Uint8Array | null): Folding {
    const path = this.opened.peek()?.path;
    if (path === undefined) throw new Error('there is no trace yet');
    // Among a choice of spans, a gap says nothing.
    const gaps = filter === 'errors' || filter === 'matches' ? [] : findGaps(trace, path);
    if (filter === null) return { ...firstFolding(trace, path, isGrouped), gaps };
    const isWanted = {
      path: (span: number) => (path.waitNs[span] as number) > 0,
      errors: (span: number) => trace.isError[span] === 1,
      matches: (span: number) => matches?.[span] === 1,
      all: () => true,
    }[filter];
    const kept = filter === 'all' ? null : withAncestors(trace, isWanted);
    return { open: new Uint8Array(trace.count).fill(1), openGroups: new Set(), isGrouped, kept, gaps };
  }

  /** Gives the selected span a row of its own, if the filter shows it. */
  #reveal(): void {
    const trace = this.opened.peek()?.trace;
    const folding = this.#folding.peek();
    const selected = this.selected.peek();
    if (
      trace === undefined ||
      folding === null ||
      selected === none ||
      currentLocation.peek().parameters['group'] !== undefined
    )
      return;
    if (folding.kept?.[selected] === 0) return;
    const rows = this.#allRows.peek();
    const row = rows === null ? none : rowOf(rows, selected);
    if (row === none || (rows?.size[row] ?? 1) > 1) this.#folding.value = revealing(trace, folding, selected);
  }
}
