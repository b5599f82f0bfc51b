/**
 * Finds the candidates of a long search whose matches are rare. It joins one time slice after another, newest first,
 * and drops the traces that cannot match, so that the search need not read them. Each slice is sized to fill the page,
 * which makes the cost of a page follow the time range that it covers.
 */
import { nsPerMs } from '../../common/units.ts';
import { getJoinSource } from '../join/trace-join.ts';
import { TraceTable } from '../join/trace-table.ts';
import { countProbes, type JoinQuery, measureVerdictBytes, TraceVerdicts } from '../join/trace-verdicts.ts';
import type { ReadView, TraceIdPage } from '../read-view.ts';
import { intersectTimeRanges, type TimeRangeNs } from '../time-range.ts';

/** What a search has done so far on its page. */
export interface SearchEffort {
  readonly startMs: number;
  /** The bound of the first candidate. */
  newestNs: bigint | null;
  matchCount: number;
  rejectedCount: number;
}

/** A lookup through a gateway costs a request to every cell. */
const minRejectedTraces = { local: 256, remote: 32 };
const minRejectionsPerMatch = 4;
/** Bounds the search's queue. */
const maxTracesPerSlice = 8_192;
const sliceHeadroom = 1.5;
/** How much larger a slice is after an empty one, and how much smaller after one that exceeded the memory. */
const resizeFactor = 4;
/** A cautious estimate of how many times faster a join rejects a trace than a lookup does. */
const joinSpeedup = 8;

export class SearchJoin {
  readonly #view: ReadView;
  readonly #query: JoinQuery;
  readonly #effort: SearchEffort;
  /** The time to allow for each candidate of a slice, so that the slice ends before the deadline. */
  #msPerTrace: number;
  #wasSliceEmpty = false;

  static isWorthwhile({ matchCount, rejectedCount }: SearchEffort, { remote }: ReadView): boolean {
    const minCount = minRejectedTraces[remote === undefined ? 'local' : 'remote'];
    return rejectedCount >= Math.max(minCount, minRejectionsPerMatch * matchCount);
  }

  constructor(view: ReadView, query: JoinQuery, effort: SearchEffort) {
    this.#view = view;
    this.#query = query;
    this.#effort = effort;
    this.#msPerTrace = Math.max(1, view.clock.monotonicMs() - effort.startMs) / effort.rejectedCount / joinSpeedup;
  }

  /** Joins the newest part of `time`. Resolves with null if it cannot advance, so that the search must go on alone. */
  async findNext(time: TimeRangeNs, limit: number): Promise<TraceIdPage | null> {
    const view = this.#view;
    const [source, { driver: condition }] = [getJoinSource(view), this.#query];
    for (let divisor = 1; ; divisor *= resizeFactor) {
      const table = new TraceTable(view.memory, source.maxTraces, measureVerdictBytes(this.#query));
      const startMs = view.clock.monotonicMs();
      try {
        const lengthNs = BigInt(Math.floor(this.#planLengthNs(time, limit, table.maxSize) / divisor));
        const slice = intersectTimeRanges(time, { ...time, fromNs: time.toNs - lengthNs });
        view.progress?.expectScans(countProbes(this.#query));
        const request = { condition, contents: 'spans', time: slice, times: 'starts', isTracked: true } as const;
        const { state } = await source.find({ ...request, deadlineMs: view.deadlineMs }, table);
        if (state === 'complete') return await this.#filter(table, slice, slice.fromNs === time.fromNs);
        if (state !== 'full' || lengthNs < nsPerMs) return null;
      } finally {
        const elapsedMs = Math.max(1, view.clock.monotonicMs() - startMs);
        this.#msPerTrace = Math.min(this.#msPerTrace, (sliceHeadroom * elapsedMs) / table.size);
        table.release();
      }
    }
  }

  #planLengthNs({ fromNs, toNs }: TimeRangeNs, limit: number, maxTraces: number): number {
    const [{ newestNs, matchCount, rejectedCount }, { clock, deadlineMs }] = [this.#effort, this.#view];
    const wantedCount = Math.min(limit - matchCount, maxTracesPerSlice / 2);
    const affordableCount = Math.min(maxTraces / sliceHeadroom, (deadlineMs - clock.monotonicMs()) / this.#msPerTrace);
    const growth = Math.min(
      (sliceHeadroom * Math.max(1, wantedCount)) / (matchCount + 1),
      affordableCount / (matchCount + rejectedCount),
    );
    const coveredNs = Math.max(Number(nsPerMs), Number((newestNs ?? toNs) - toNs));
    const lengthNs = coveredNs * Math.max(growth, this.#wasSliceEmpty ? resizeFactor : 1 / resizeFactor ** 2);
    return Math.min(lengthNs, sliceHeadroom * Number(toNs - fromNs));
  }

  async #filter(table: TraceTable, slice: TimeRangeNs, isLast: boolean): Promise<TraceIdPage | null> {
    const { executor, deadlineMs } = this.#view;
    const verdicts = new TraceVerdicts(this.#view, getJoinSource(this.#view), table, this.#query);
    await verdicts.decide(deadlineMs, 0);
    const unsortedRows = await executor.run(table.selectRows((row) => verdicts.get(row) !== false));
    const rows = await executor.run(table.sortNewestFirst(unsortedRows));
    this.#effort.rejectedCount += table.size - rows.length;
    this.#wasSliceEmpty = table.size === 0;
    const traces = Array.from(rows.subarray(0, maxTracesPerSlice + 1), (row) => ({
      id: Buffer.from(table.ids.getId(row)).toString('latin1'),
      newestNs: intersectTimeRanges(slice, table.getTimeRange([row])).toNs,
    }));
    const searchedToNs = traces[maxTracesPerSlice]?.newestNs ?? (isLast ? null : slice.fromNs - 1n);
    return searchedToNs === slice.toNs ? null : { traces, searchedToNs };
  }
}
