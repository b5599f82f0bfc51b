/** Searches for the compatibility APIs that return whole traces. */
import { MiB } from '../../common/units.ts';
import type { RankedSummary, SearchOptions } from '../../query/search/search.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import type { Freshness } from '../../service/views/consistency.ts';
import { FullTraceReader, type OpenedTrace, openFoundTraces } from './full-trace-reader.ts';
import type { SearchViews } from './search-view.ts';
import { searchUnpaged, type UnpagedSearchRequest } from './unpaged-search.ts';

export interface FoundTraces extends Freshness {
  /** Newest first. Each trace is released when the next one is requested. */
  readonly traces: AsyncGenerator<OpenedTrace, void, void>;
}

type TraceSource = Pick<TraceReadApi, 'read' | 'executor'>;

/** Memory for the traces that one search looks up early. It holds about 200 typical ones. */
const maxEarlyBytes = 4 * MiB;
/** A longer trace would probably be too large to keep, and be read in vain. */
const maxEarlyTraceSpans = 500;

/**
 * Finds traces, and looks them up. If the columns decide the condition, the search reads no trace. Otherwise each
 * result is looked up as soon as it is found, while its pack is still open and decoded. `visit` can reject a match.
 * Rejects like `searchUnpaged`.
 */
export async function findFullTraces(
  reads: TraceSource & { readonly searches: SearchViews },
  request: Omit<UnpagedSearchRequest, 'isIdOnly'>,
  visit?: SearchOptions['visit'],
): Promise<FoundTraces> {
  const earlyLookups = new EarlyLookups(reads);
  const onLocalResult = (summary: RankedSummary): Promise<void> => earlyLookups.add(summary);
  const result = await searchUnpaged(
    reads.searches,
    { ...request, isIdOnly: visit === undefined },
    { visit, onLocalResult },
  );
  return { ...result, traces: earlyLookups.openAll(result.traces) };
}

/** The traces that were looked up during a search. None holds a permit, so none has to be released. */
class EarlyLookups {
  readonly #source: TraceSource;
  readonly #traces = new Map<string, FullTraceReader>();
  #remainingBytes = maxEarlyBytes;

  constructor(source: TraceSource) {
    this.#source = source;
  }

  async add({ traceId, spans: spanCount }: RankedSummary): Promise<void> {
    // The summary of a trace that the search has not read is empty. Its lookup would only use up the search's time.
    if (spanCount === 0 || spanCount > maxEarlyTraceSpans || this.#remainingBytes <= 0) return;
    const trace = await FullTraceReader.open(this.#source, traceId, 'stale');
    if (trace === null) return;
    // Keeping the permit of a large trace could deadlock the next lookup. Its memory counts toward our own limit.
    trace.release();
    this.#remainingBytes -= trace.memoryBytes;
    if (this.#remainingBytes >= 0 && trace.isLastPage) this.#traces.set(traceId, trace);
  }

  /** Looks up the traces that are missing, one at a time. */
  async *openAll(summaries: readonly RankedSummary[]): AsyncGenerator<OpenedTrace, void, void> {
    for (const summary of summaries) {
      const { traceId } = summary;
      const trace = this.#traces.get(traceId);
      this.#traces.delete(traceId);
      if (trace === undefined) yield* openFoundTraces(this.#source, { traces: [summary] });
      else yield { traceId, trace };
    }
  }
}
