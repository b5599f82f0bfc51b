/**
 * Adds up the edge tables of a view, to get the exact call rows of a time range (rule S13 in docs/protocol.md). Each
 * window is read from the first source that is valid for it:
 *
 * 1. the stored table of its hour, unless the time range cuts one of its periods
 * 2. its own stored table
 * 3. a join, which may be cached
 *
 * If the time range cuts a period of a window's table, the entries of that period are joined again.
 */
import { minuteMs, nsPerMs } from '../../common/units.ts';
import { asIndex } from '../../raft/types.ts';
import { emptyTimeRange } from '../../store/blocks/block-summary.ts';
import type { StoredEdgeTable } from '../../store/index/edge-table-store.ts';
import { findWindowOf } from '../../store/index/duplicate-marks.ts';
import { hasIndexInRange } from '../../store/log/sorted-indexes.ts';
import type { ReadView } from '../read-view.ts';
import { getStartUpperBound, intersectTimeRanges, type TimeRangeNs } from '../time/time-range.ts';
import { Visibility } from '../visibility.ts';
import { hasDurations, restrictCallLabels } from './call-labels.ts';
import { type CallRow, type CallRows, CallRowSum, noDurations } from './call-rows.ts';
import { createMapTimeoutError, type OrderedLog, orderLogs, type WindowRange } from './edge-join.ts';
import {
  addPeriodRows,
  decodeEdgeTable,
  DenseRowSum,
  type EdgePeriod,
  type EdgeTable,
  getPeriodTime,
  type TableLabels,
} from './edge-table.ts';
import { WindowJoiner, type WindowJoinerOptions } from './window-joiner.ts';

/** The numbers of tables that queries have read from disk, and have computed from spans. */
export interface EdgeTableCounts {
  hour: number;
  window: number;
  joined: number;
}

export interface CallRowSources extends Pick<WindowJoinerOptions, 'cache' | 'limiter'> {
  readonly counts: EdgeTableCounts;
}

/** Rejects with `unavailable` if the windows without a table cannot be joined by the view's deadline. */
export function readCallRows(view: ReadView, time: TimeRangeNs, sources: CallRowSources): Promise<CallRows> {
  return new CallRowReader(view, time, sources).read();
}

function comparePeriod(period: EdgePeriod, time: TimeRangeNs): 'inside' | 'outside' | 'cut' {
  const { fromNs, toNs } = getPeriodTime(period);
  if (toNs < time.fromNs || fromNs > time.toNs) return 'outside';
  return fromNs >= time.fromNs && toNs <= time.toNs ? 'inside' : 'cut';
}

/** At this number of distinct labels, the sums move to the `CallRowSum`, which limits their number. */
const maxPendingLabels = 20_000;

class CallRowReader {
  readonly #view: ReadView;
  readonly #time: TimeRangeNs;
  readonly #counts: EdgeTableCounts;
  readonly #order: readonly OrderedLog[];
  /** Joins the spans of all clients, so that they share its cache. */
  readonly #joiner: WindowJoiner;
  /** Joins only the visible spans. */
  readonly #restrictedJoiner: WindowJoiner;
  /** By the JSON of the labels. */
  readonly #pending = new Map<string, DenseRowSum>();
  readonly #sum = new CallRowSum();
  /** The stored tables that `#isAmbiguous` has rejected. */
  readonly #ambiguousTables = new Set<StoredEdgeTable>();
  #firstMinute = Infinity;
  #isTruncated = false;

  constructor(view: ReadView, time: TimeRangeNs, { counts, ...sources }: CallRowSources) {
    const order = orderLogs(view);
    this.#view = view;
    this.#time = time;
    this.#counts = counts;
    this.#order = order;
    this.#joiner = new WindowJoiner({ ...sources, view: { ...view, visibility: Visibility.all }, order });
    this.#restrictedJoiner = new WindowJoiner({ ...sources, view, order });
  }

  async read(): Promise<CallRows> {
    try {
      await this.#addWindows();
    } finally {
      this.#counts.joined += this.#joiner.joinCount + this.#restrictedJoiner.joinCount;
    }
    await this.#view.executor.run(this.#flush());
    const rows = this.#sum.list();
    const validRows = rows.filter(isNonNegative);
    const firstMs = Math.max(this.#firstMinute * minuteMs, Number(this.#time.fromNs / nsPerMs));
    return {
      rows: validRows,
      firstMs: validRows.length === 0 ? null : firstMs,
      isTruncated: this.#isTruncated || validRows.length < rows.length,
    };
  }

  /** A window can correct the rows of any earlier one, so all that follow the first one in the time range count. */
  async #addWindows(): Promise<void> {
    const { clock, deadlineMs, progress } = this.#view;
    const all = this.#order.flatMap((source) =>
      source.windows.map((window) => ({ source, window, first: window.first, last: window.last })),
    );
    const start = all.findIndex(({ window }) => getStartUpperBound(window.times, this.#time) !== null);
    const ranges = start < 0 ? [] : all.slice(start);
    const report = progress?.beginScan();
    let doneCount = 0;
    for (const [source, logRanges] of Map.groupBy(ranges, (range) => range.source)) {
      const { hour: hourTables = [], window: windowTables = [] } = await listValidTables(source);
      let hour: { readonly table: StoredEdgeTable; readonly isAdded: boolean } | undefined;
      for (const range of logRanges) {
        if (clock.monotonicMs() >= deadlineMs) throw createMapTimeoutError();
        const table = findWindowOf(hourTables, range.first);
        if (table !== hour?.table) hour = table && { table, isAdded: await this.#addStored(table, range) };
        if (hour?.isAdded !== true) await this.#addWindow(range, findWindowOf(windowTables, range.first));
        report?.((doneCount += 1) / ranges.length);
      }
    }
  }

  async #addWindow(range: WindowRange, stored: StoredEdgeTable | undefined): Promise<void> {
    if (stored?.first === range.first && stored.last === range.last && (await this.#addStored(stored, range))) return;
    const join = async (joiner: WindowJoiner): Promise<EdgeTable[]> =>
      (await joiner.joinWindow(range, this.#time)).map(({ bytes }) => decodeEdgeTable(bytes, this.#view.codec));
    const tables = stored !== undefined && this.#ambiguousTables.has(stored) ? null : await join(this.#joiner);
    const isShared = tables !== null && !tables.some((table) => this.#isAmbiguous(table));
    const joiner = isShared ? this.#joiner : this.#restrictedJoiner;
    for (const table of isShared ? tables : await join(joiner)) await this.#addTable(table, range, joiner);
  }

  /** Resolves with false, and adds nothing, if the table is unusable. */
  async #addStored(stored: StoredEdgeTable, range: WindowRange): Promise<boolean> {
    if (getStartUpperBound({ near: stored.times, far: emptyTimeRange }, this.#time) === null) return true;
    const bytes = await stored.read();
    if (bytes === null) return false;
    const table = decodeEdgeTable(bytes, this.#view.codec);
    if (this.#isAmbiguous(table)) {
      this.#ambiguousTables.add(stored);
      return false;
    }
    if (stored.kind === 'hour' && table.periods.some((period) => comparePeriod(period, this.#time) === 'cut'))
      return false;
    this.#counts[stored.kind] += 1;
    await this.#addTable(table, range, this.#joiner);
    return true;
  }

  /** Whether hiding spans changes the rows in another way than `restrictCallLabels` does. */
  #isAmbiguous({ caveats }: EdgeTable): boolean {
    const { visibility } = this.#view;
    return caveats.ambiguous.some(
      ([tenant, hidden, ...visible]) =>
        !visibility.allowsService(hidden, tenant) && visible.every((name) => visibility.allowsService(name, tenant)),
    );
  }

  async #addTable(table: EdgeTable, range: WindowRange, joiner: WindowJoiner): Promise<void> {
    const { executor, codec } = this.#view;
    await executor.run(this.#addPeriods(table, this.#time));
    for (const period of table.periods.filter((candidate) => comparePeriod(candidate, this.#time) === 'cut')) {
      const time = intersectTimeRanges(getPeriodTime(period), this.#time);
      const { offset } = range.source;
      const entries = { ...range, first: asIndex(period.first - offset), last: asIndex(period.last - offset) };
      for await (const { bytes } of joiner.joinSlices(entries, time))
        await executor.run(this.#addPeriods(decodeEdgeTable(bytes, codec), time));
    }
  }

  /** Adds the periods that lie wholly in `time`. */
  *#addPeriods({ labels, caveats, periods }: EdgeTable, time: TimeRangeNs): Generator<void, void, void> {
    const { visibility } = this.#view;
    const sums: DenseRowSum[] = [];
    const getSum = (label: number): DenseRowSum =>
      (sums[label] ??= this.#pending.getOrInsertComputed(labels[label] as string, () => new DenseRowSum()));
    const selected = periods.filter((period) => comparePeriod(period, time) === 'inside');
    for (const period of selected) {
      addPeriodRows(period, getSum);
      yield;
    }
    this.#isTruncated ||=
      selected.length > 0 && caveats.truncated.some(([tenant, service]) => visibility.allowsService(service, tenant));
    if (this.#pending.size > maxPendingLabels) yield* this.#flush();
  }

  *#flush(): Generator<void, void, void> {
    for (const [json, row] of this.#pending) {
      const { isSharedRoot, ...stored } = JSON.parse(json) as TableLabels;
      const labels = restrictCallLabels(stored, this.#view.visibility);
      if (labels === null) continue;
      const isRoot = isSharedRoot === true && labels.origin === 'orphan';
      this.#sum.add({
        labels: isRoot ? { ...labels, origin: 'root' } : labels,
        count: row.count,
        // The durations may have been recorded only because of a hidden span.
        durations: hasDurations(labels) ? row.toHistogram() : noDurations,
      });
      this.#firstMinute = Math.min(this.#firstMinute, row.firstMinute);
      yield;
    }
    this.#pending.clear();
  }
}

/** Returns the stored tables that describe only spans which the view covers, by their kind and in log order. */
async function listValidTables({ log }: OrderedLog) {
  // The tables are listed last. Otherwise, a purge in between would make one with deleted traces appear to be valid.
  const unpurgedBlocks = (await log.listUnpurgedBlocks?.()) ?? [];
  const tables = (log.listEdgeTables?.() ?? []).filter(
    ({ first, last }) => last <= log.lastIndex && !hasIndexInRange(unpurgedBlocks, first, last),
  );
  return Object.groupBy(tables, ({ kind }) => kind);
}

/** A correction lacks the row that it corrects if a trace was truncated, or was deleted during the query. */
const isNonNegative = ({ count, durations }: CallRow): boolean =>
  count > 0 && Array.from(durations.counts).every((bucketCount) => bucketCount > 0);
