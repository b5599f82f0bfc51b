/**
 * View state of the trace page, and the commands that change it. The selection, search text, filter and zoom are stored
 * in the URL. The expansion state is not, because restoring the selection expands the selected span's ancestors.
 */
import { computed, effect, signal } from '@preact/signals';
import { replaceParameters, currentLocation } from '../router.ts';
import type { ApiError } from '../api.ts';
import { getRangeLength, panRange, type AxisRange, clampRange, zoomRange } from '../charts/range.ts';
import { showToast } from '../shell/clipboard.ts';
import type { AgentRun } from './agents/agent-run.ts';
import { undoSkewAdjustment, summarizeSkew } from './clock-skew.ts';
import type { SpanDetails } from './span-details.ts';
import { findGaps } from './gaps.ts';
import type { AnalyzedTrace } from './worker-protocol.ts';
import {
  computeInitialExpansion,
  type ExpansionState,
  expandToSpan,
  findRowForSpan,
  getRowSpans,
  type TraceRows,
  buildRows,
  maskWithAncestors,
} from './rows.ts';
import { type SubtreeExtents, computeSubtreeExtents, overlapsRange, filterRowsByRange } from './range-filter.ts';
import { getEndNs, noIndex, getSpanId, findSpanById } from './trace.ts';
import { computeCriticalPath } from './critical-path.ts';

/**
 * Which spans to show: those on the critical path, those that failed, or search matches, each with their ancestors; or
 * all spans, fully expanded. Without a filter, `computeInitialExpansion` decides.
 */
const spanFilters = ['path', 'errors', 'matches', 'all'] as const;
export type SpanFilter = (typeof spanFilters)[number];

const minRangeNs = 100;
/**
 * Initial limit on the bytes of spans that are read for the agent transcript. Each model call repeats the whole message
 * history, so agent traces can be very large.
 */
export const initialAgentRunLimitBytes = 16 * 1024 * 1024;

export const emptySearchMessage = 'Press / and enter a search term first.';

const getParameter = (name: string): string => currentLocation.value.parameters[name] ?? '';

/** Provides the span data that is not in the columns: the worker, or the embedded data of a saved trace. */
export interface SpanDataSource {
  getDetails(span: number): Promise<SpanDetails>;
  /** Returns one flag per span, set to 1 if the span matches. See find-spans.ts. */
  find(text: string): Promise<Uint8Array>;
  /** Returns the agent transcript, or null if the trace has none. Reads at most `maxBytes` of spans. */
  getAgentRun(maxBytes: number): Promise<AgentRun | null>;
  close(): void;
}

export class TraceState {
  /** The trace with clock skew adjusted. */
  readonly #adjustedTrace = signal<AnalyzedTrace | null>(null);
  readonly skew = computed(() =>
    this.#adjustedTrace.value === null ? null : summarizeSkew(this.#adjustedTrace.value.trace),
  );
  /** `times=sent` in the URL shows the timestamps as the senders reported them. */
  readonly isSkewAdjusted = computed(() => getParameter('times') !== 'sent');
  /** The trace as displayed, with or without the skew adjustment. */
  readonly loaded = computed((): AnalyzedTrace | null => {
    const adjustedTrace = this.#adjustedTrace.value;
    if (adjustedTrace === null || this.isSkewAdjusted.value) return adjustedTrace;
    const trace = undoSkewAdjustment(adjustedTrace.trace);
    return { ...adjustedTrace, trace, path: computeCriticalPath(trace) };
  });
  readonly error = signal<ApiError | null>(null);
  /** 1 for each span that matches the search text, or null if there is no search. */
  readonly matches = signal<Uint8Array | null>(null);
  /** The agent transcript. Null if the trace has no agent calls, and undefined until the trace has been checked. */
  readonly run = signal<AgentRun | null | undefined>(undefined);
  /** The range during a zoom gesture, before it is written to the URL. */
  readonly #pendingZoom = signal<AxisRange | null>(null);
  readonly #expansion = signal<ExpansionState | null>(null);
  /** The URL holds only a span ID. If several spans have that ID, this is the one that the user selected. */
  readonly #lastSelectedSpan = signal(noIndex);
  readonly traceId: string;
  readonly reader: SpanDataSource;
  readonly #disposers: (() => void)[] = [];
  /** The search text that produced `matches`. */
  #searchedText = '';
  #zoomTimer: ReturnType<typeof setTimeout> | undefined;

  readonly searchText = computed(() => getParameter('find'));
  readonly filter = computed(
    (): SpanFilter | null => spanFilters.find((candidate) => candidate === getParameter('show')) ?? null,
  );
  readonly isGrouped = computed(() => getParameter('groups') !== 'off');
  /**
   * The range parameters are joined into one string, so that changes to other URL parameters do not trigger
   * recomputation.
   */
  readonly #rangeParameters = computed(() => `${getParameter('from')} ${getParameter('to')}`);
  /** The range given in the URL, or the full range. */
  readonly #urlRange = computed((): AxisRange => {
    const [from = 0, to = 0] = this.#rangeParameters.value.split(' ').map(Number);
    return to > from ? clampRange({ from, to }, this.fullRange) : this.fullRange;
  });
  readonly range = computed(() => this.#pendingZoom.value ?? this.#urlRange.value);
  readonly isZoomed = computed(() => getRangeLength(this.range.value) < getRangeLength(this.fullRange));

  readonly #subtreeExtents = computed((): SubtreeExtents | null => {
    const trace = this.loaded.value?.trace;
    return trace === undefined ? null : computeSubtreeExtents(trace);
  });
  readonly #allRows = computed((): TraceRows | null => {
    const trace = this.loaded.value?.trace;
    const expansion = this.#expansion.value;
    return trace === undefined || expansion === null ? null : buildRows(trace, expansion);
  });
  /**
   * The rows in the zoomed range. They stay fixed during a zoom gesture, and update when the range is written to the
   * URL.
   */
  readonly rows = computed((): TraceRows | null => {
    const [rows, extents] = [this.#allRows.value, this.#subtreeExtents.value];
    return rows === null || extents === null ? null : filterRowsByRange(rows, extents, this.#urlRange.value);
  });

  /** The selected span, or `noIndex`. */
  readonly selectedSpan = computed(() => {
    const trace = this.loaded.value?.trace;
    if (trace === undefined) return noIndex;
    const id = getParameter('group') || getParameter('span');
    const span = this.#lastSelectedSpan.value;
    return span in trace.idLow && getSpanId(trace, span) === id ? span : findSpanById(trace, id);
  });

  /** The selected row, or `noIndex`. The URL identifies a group by the ID of its first span. */
  readonly cursor = computed(() => {
    const rows = this.rows.value;
    const span = this.selectedSpan.value;
    if (rows === null || span === noIndex) return noIndex;
    if (getParameter('group') === '') return findRowForSpan(rows, span);
    const groupRow = rows.span.findIndex((rowSpan, row) => rowSpan === span && (rows.size[row] ?? 1) > 1);
    return groupRow === noIndex ? findRowForSpan(rows, span) : groupRow;
  });

  constructor(traceId: string, reader: SpanDataSource) {
    this.traceId = traceId;
    this.reader = reader;
    // Debounce the search while the user types.
    this.#disposers.push(
      effect(() => {
        const text = this.searchText.value;
        if (this.loaded.value === null) return undefined;
        const timer = setTimeout(() => void this.#search(text), 80);
        return () => clearTimeout(timer);
      }),
      effect(() => {
        const loaded = this.loaded.value;
        if (loaded === null) return;
        const filter = this.filter.value;
        const isGrouped = this.isGrouped.value;
        const matches = filter === 'matches' ? this.matches.value : null;
        this.#expansion.value = this.#computeExpansion(loaded, filter, isGrouped, matches);
        this.#revealSelection();
      }),
    );
  }

  close(): void {
    clearTimeout(this.#zoomTimer);
    for (const dispose of this.#disposers) dispose();
    this.reader.close();
  }

  select(span: number, { isGroup = false } = {}): void {
    const trace = this.loaded.peek()?.trace;
    if (trace === undefined) return;
    const id = span === noIndex ? null : getSpanId(trace, span);
    replaceParameters({ span: isGroup ? null : id, group: isGroup ? id : null });
    this.#lastSelectedSpan.value = span;
    if (isGroup || span === noIndex) return;
    // Clear any filter or zoom that would hide the selected span.
    if (this.#expansion.peek()?.visible?.[span] === 0) replaceParameters({ show: null });
    const extents = this.#subtreeExtents.peek();
    if (extents !== null && !overlapsRange(extents, span, this.#urlRange.peek())) this.showRange(this.fullRange);
    this.#revealSelection();
  }

  /**
   * Selects a row. If it is a gap row, a nonzero `direction` moves on to the next span row in that direction, and 0
   * selects the span that contains the gap.
   */
  selectRow(row: number, direction: -1 | 0 | 1 = 0): void {
    const rows = this.rows.peek();
    if (rows === null || rows.count === 0) return;
    let targetRow = Math.min(Math.max(row, 0), rows.count - 1);
    while (direction !== 0 && rows.size[targetRow] === 0) targetRow += direction;
    if (targetRow === rows.count) for (targetRow -= 1; rows.size[targetRow] === 0;) targetRow -= 1;
    this.select(rows.span[targetRow] ?? noIndex, { isGroup: (rows.size[targetRow] ?? 1) > 1 });
  }

  moveCursor(delta: number): void {
    const cursor = this.cursor.peek();
    this.selectRow(cursor === noIndex ? 0 : cursor + delta, delta > 0 ? 1 : -1);
  }

  /** Expands or collapses a row. */
  toggleRow(row: number, shouldOpen?: boolean): void {
    const rows = this.rows.peek();
    const expansion = this.#expansion.peek();
    const isOpen = rows?.isOpen[row] ?? null;
    if (rows === null || expansion === null || isOpen === null || isOpen === shouldOpen) return;
    const span = rows.span[row] as number;
    const openGroups = new Set(expansion.openGroups);
    const open = expansion.open.slice();
    if ((rows.size[row] as number) === 1) open[span] = isOpen ? 0 : 1;
    else if (isOpen) openGroups.delete(span);
    else openGroups.add(span);
    this.#expansion.value = { ...expansion, open, openGroups };
  }

  expand(): void {
    const cursor = this.cursor.peek();
    const isOpen = this.rows.peek()?.isOpen[cursor] ?? null;
    if (isOpen === false) this.toggleRow(cursor, true);
    else if (isOpen === true) this.selectRow(cursor + 1, 1);
  }

  collapse(): void {
    const cursor = this.cursor.peek();
    const rows = this.rows.peek();
    if (rows === null || cursor === noIndex) return;
    if (rows.isOpen[cursor] === true) this.toggleRow(cursor, false);
    else if ((rows.parent[cursor] ?? noIndex) !== noIndex) this.selectRow(rows.parent[cursor] as number);
  }

  /**
   * Selects the next matching span, or the previous one if `direction` is -1, wrapping around at either end. `noun`
   * names the kind of span in messages.
   */
  selectNext(direction: 1 | -1, predicate: (span: number) => boolean, noun: string): void {
    const trace = this.loaded.peek()?.trace;
    if (trace === undefined) return;
    const { count, order, position } = trace;
    const selectedSpan = this.selectedSpan.peek();
    const startPosition = selectedSpan === noIndex ? (direction === 1 ? -1 : 0) : (position[selectedSpan] as number);
    for (let distance = 1; distance <= count; distance += 1) {
      const span = order[(((startPosition + direction * distance) % count) + count) % count] as number;
      if (!predicate(span)) continue;
      if (span === selectedSpan) showToast(`This is the only ${noun}.`);
      this.select(span);
      return;
    }
    showToast(
      `There is no ${noun} in ${this.loaded.peek()?.isComplete === true ? 'this trace' : 'the spans loaded so far'}.`,
    );
  }

  /** Selects the cause of the trace's failure first, and then each error in order. */
  selectNextError(direction: 1 | -1): void {
    const loaded = this.loaded.peek();
    const isError = (span: number): boolean => loaded?.trace.isError[span] === 1;
    if (direction === 1 && loaded?.failure != null && !isError(this.selectedSpan.peek()))
      this.select(loaded.failure.span);
    else this.selectNext(direction, isError, 'error');
  }

  async selectNextMatch(direction: 1 | -1): Promise<void> {
    const text = this.searchText.peek();
    if (text === '') {
      showToast(emptySearchMessage);
      return;
    }
    if (text !== this.#searchedText) await this.#search(text);
    this.selectNext(direction, (span) => this.matches.peek()?.[span] === 1, 'match');
  }

  /** Applies the filter, or clears it if it is already active. */
  toggleFilter(filter: SpanFilter): void {
    if (filter === 'matches' && this.searchText.peek() === '' && this.filter.peek() !== filter)
      showToast(emptySearchMessage);
    else replaceParameters({ show: this.filter.peek() === filter ? null : filter });
  }

  /** When grouping is turned on, the selection moves to the group that contains the selected span. */
  toggleGroups(): void {
    replaceParameters({ groups: this.isGrouped.peek() ? 'off' : null });
    const rows = this.rows.peek();
    let groupRow = noIndex;
    for (let row = this.cursor.peek(); rows !== null && row !== noIndex; row = rows.parent[row] ?? noIndex)
      if ((rows.size[row] ?? 1) > 1) groupRow = row;
    if (groupRow === noIndex) return;
    this.selectRow(groupRow);
    this.toggleRow(groupRow, false);
  }

  toggleSkew(): void {
    if (this.skew.peek()?.callCount === 0) showToast('No clock skew was detected in this trace.');
    // Reset the zoom, because the same range would show different spans on the other time axis.
    else replaceParameters({ times: this.isSkewAdjusted.peek() ? 'sent' : null, from: null, to: null });
  }

  get fullRange(): AxisRange {
    return { from: 0, to: Math.max(1, this.loaded.value?.trace.extentNs ?? 1) };
  }

  showRange(range: AxisRange): void {
    clearTimeout(this.#zoomTimer);
    const { from, to } = clampRange(range, this.fullRange);
    const isFullRange = to - from >= getRangeLength(this.fullRange);
    replaceParameters(
      isFullRange ? { from: null, to: null } : { from: `${Math.round(from)}`, to: `${Math.round(to)}` },
    );
    this.#pendingZoom.value = null;
  }

  /** Delays the URL update, because browsers allow only about 200 history changes in 30 s. */
  #showRangeDebounced(range: AxisRange): void {
    this.#pendingZoom.value = range;
    clearTimeout(this.#zoomTimer);
    this.#zoomTimer = setTimeout(() => this.showRange(range), 250);
  }

  zoom(factor: number, anchorNs?: number): void {
    const range = this.range.peek();
    const centerNs = (range.from + range.to) / 2;
    this.#showRangeDebounced(
      zoomRange(range, { factor, anchor: anchorNs ?? centerNs, bounds: this.fullRange, minLength: minRangeNs }),
    );
  }

  pan(fraction: number): void {
    this.#showRangeDebounced(panRange(this.range.peek(), fraction, this.fullRange));
  }

  /** Zooms to the selected span or group, with some padding. */
  zoomToSelection(): void {
    const trace = this.loaded.peek()?.trace;
    const rows = this.rows.peek();
    const cursor = this.cursor.peek();
    if (trace === undefined || rows === null) return;
    if (cursor === noIndex) {
      showToast('Select a span first.');
      return;
    }
    const members = getRowSpans(rows, cursor);
    const startNs = members.reduce((min, span) => Math.min(min, trace.startNs[span] as number), Infinity);
    const endNs = members.reduce((max, span) => Math.max(max, getEndNs(trace, span)), 0);
    const paddingNs = Math.max((endNs - startNs) * 0.08, minRangeNs / 2);
    this.showRange({ from: startNs - paddingNs, to: endNs + paddingNs });
  }

  /** Displays a newly loaded trace, or a more complete version of it. */
  setTrace(loaded: AnalyzedTrace): void {
    this.#adjustedTrace.value = loaded;
    if (loaded.isComplete) void this.loadAgentRun(initialAgentRunLimitBytes);
  }

  async loadAgentRun(maxBytes: number): Promise<void> {
    this.run.value = await this.reader.getAgentRun(maxBytes);
  }

  async #search(text: string): Promise<void> {
    const matches = text === '' ? null : await this.reader.find(text);
    if (text !== this.searchText.peek()) return;
    this.#searchedText = text;
    this.matches.value = matches;
  }

  #computeExpansion(
    { trace, path }: AnalyzedTrace,
    filter: SpanFilter | null,
    isGrouped: boolean,
    matches: Uint8Array | null,
  ): ExpansionState {
    // Gaps are misleading when only some of the spans are shown.
    const gaps = filter === 'errors' || filter === 'matches' ? [] : findGaps(trace, path);
    if (filter === null) return { ...computeInitialExpansion(trace, path, isGrouped), gaps };
    const predicate = {
      path: (span: number) => (path.selfNs[span] as number) > 0,
      errors: (span: number) => trace.isError[span] === 1,
      matches: (span: number) => matches?.[span] === 1,
      all: () => true,
    }[filter];
    const visible = filter === 'all' ? null : maskWithAncestors(trace, predicate);
    return { open: new Uint8Array(trace.count).fill(1), openGroups: new Set(), isGrouped, visible, gaps };
  }

  /** Expands rows until the selected span or group has its own row, unless the filter hides it. */
  #revealSelection(): void {
    const trace = this.loaded.peek()?.trace;
    const expansion = this.#expansion.peek();
    const selectedSpan = this.selectedSpan.peek();
    if (trace === undefined || expansion === null || selectedSpan === noIndex) return;
    if (expansion.visible?.[selectedSpan] === 0) return;
    const rows = this.#allRows.peek();
    const row = rows === null ? noIndex : findRowForSpan(rows, selectedSpan);
    const isGroup = currentLocation.peek().parameters['group'] !== undefined;
    if (row !== noIndex && (isGroup || rows?.size[row] === 1)) return;
    this.#expansion.value = expandToSpan(trace, expansion, selectedSpan);
    if (isGroup) this.toggleRow(this.cursor.peek(), false);
  }
}
