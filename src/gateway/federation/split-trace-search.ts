/** Finds, among the traces that match a condition in one cell, those of which another cell has a part too. */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { ApiResponse } from '../../api/v1/client-types.ts';
import type { SpanCondition } from '../../query/language/query.ts';
import type { HistogramResult } from '../../query/statistics/span-histogram.ts';
import type { TimeRangeNs } from '../../query/time/time-range.ts';
import type { Consistency } from '../../service/views/consistency.ts';
import { fetchFromSources } from './cell-archives.ts';
import { formatCondition } from './cell-conditions.ts';
import { CellFanOut, type FanOutOptions, formatRangeParameters, isBadRequest, parseJsonBody } from './fan-out.ts';

export type SearchPage = Pick<ApiResponse<'searchTraces'>, 'traces' | 'next'>;

/** The IDs must fit in a query. */
export const idsPerSearch = 150;

/** Returns when a search for split traces gives up. A long query searches until only the time for one more page is left. */
export function computeSplitSearchDeadlineMs({ clock, cellQueries }: FanOutOptions): number {
  const longDeadlineMs = (cellQueries?.query.deadlineMs ?? -Infinity) - limits.searchStreamMs;
  return Math.max(clock.monotonicMs() + limits.searchStreamMs, longDeadlineMs);
}

interface SplitTraceRequest {
  readonly time: TimeRangeNs;
  readonly maxTraces: number;
  readonly includesArchive: boolean;
}

export class SplitTraceSearch {
  /** A fan-out of its own, because expiry in the ranges that it searches is not a gap of the caller's result. */
  readonly #fanOut: CellFanOut;
  readonly #request: SplitTraceRequest;
  readonly #deadlineMs: number;
  readonly #traceIds = new Set<string>();
  #isComplete = true;

  constructor(options: FanOutOptions, consistency: Consistency | null, request: SplitTraceRequest) {
    this.#fanOut = new CellFanOut(options, consistency);
    this.#request = request;
    this.#deadlineMs = computeSplitSearchDeadlineMs(options);
  }

  /** False once the search has given up. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /**
   * Calls `checkCell` for each cell, and resolves with the traces that it has collected. Resolves with null if there are
   * more than `maxTraces`, or if the search cannot be completed.
   */
  async run(checkCell: (cell: string) => Promise<void>): Promise<string[] | null> {
    try {
      await Promise.all(this.#fanOut.cellNames.map(checkCell));
    } catch (error) {
      this.#isComplete = false;
      // A derived condition can exceed the limits of a query, and a trace those of a join with its records.
      if (!isBadRequest(error) && !(error instanceof QuorateError && error.code === 'too-large')) throw error;
    } finally {
      this.#fanOut.release();
    }
    return this.#isComplete && this.#traceIds.size <= this.#request.maxTraces ? [...this.#traceIds] : null;
  }

  /** Collects the split traces that have a matching span in `cell` and `range`, and another part that overlaps `time`. */
  async collect(cell: string, spans: SpanCondition, range: TimeRangeNs, time = this.#request.time): Promise<void> {
    for await (const candidates of this.#search(cell, spans, range)) {
      const operands = candidates.map(({ traceId: id }): SpanCondition => ({ kind: 'trace-id', id }));
      for (const otherCell of this.#fanOut.cellNames.filter((name) => name !== cell))
        for await (const traces of this.#search(otherCell, { kind: 'or', operands }, time))
          // A search by trace ID ignores the time range.
          for (const { traceId, startNs, durationNs } of traces)
            if (BigInt(startNs) <= time.toNs && BigInt(startNs) + BigInt(durationNs) >= time.fromNs)
              this.#traceIds.add(traceId);
    }
  }

  /** Whether another cell may have a copy of a matching span in the time range, for example after a failover. */
  async mayHaveCopies(cell: string, spans: SpanCondition): Promise<boolean> {
    const { time, includesArchive } = this.#request;
    // A histogram covers only the log.
    if (includesArchive) return true;
    const parameters = { q: formatCondition(spans), ...formatRangeParameters({ ...time, toNs: time.toNs + 1n }) };
    const response = await this.#fanOut.fetchFromCell(cell, '/api/v1/traces/histogram', parameters);
    if (response === null) return false;
    const { counted, searchedTo } = parseJsonBody(response) as HistogramResult;
    return counted !== 'all' || searchedTo !== null;
  }

  async *#search(
    cell: string,
    spans: SpanCondition,
    range: TimeRangeNs,
  ): AsyncGenerator<SearchPage['traces'], void, void> {
    const { maxTraces, includesArchive } = this.#request;
    const parameters = { q: formatCondition(spans), ...formatRangeParameters(range), limit: idsPerSearch };
    let after: string | null = null;
    do {
      this.#isComplete &&= this.#traceIds.size <= maxTraces && this.#fanOut.clock.monotonicMs() < this.#deadlineMs;
      const response = this.#isComplete
        ? await fetchFromSources(this.#fanOut, cell, '/api/v1/traces', { ...parameters, after }, includesArchive)
        : null;
      if (response === null) return;
      const page = parseJsonBody(response) as SearchPage;
      if (page.traces.length > 0) yield page.traces;
      after = page.next;
    } while (after !== null);
  }
}
