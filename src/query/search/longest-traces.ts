/**
 * The traces whose matching spans took longest. A search finds the newest first, so it looks only for long spans: the index
 * says how long enough of them are.
 */
import { type DurationHistogram, longestOver } from '../../common/duration-quantile.ts';
import { narrowQuery } from '../language/query-rewrites.ts';
import { measuredTraces } from './measured-traces.ts';
import type { RankedSummary, SearchOptions, SearchRequest } from './search.ts';

export interface OrderedTraces {
  /** The longest, or the oldest, first. */
  readonly traces: readonly RankedSummary[];
  /** The time was up before they were surely found. */
  readonly isCut: boolean;
}

/** If the query leaves out most of the long spans, the next search looks for so many times as many. */
const moreSpans = 8;

/** `durations`: of all spans that can match. */
export async function longestTraces(
  { traces, time, limit }: Pick<SearchRequest, 'traces' | 'time' | 'limit'>,
  durations: DurationHistogram,
  options: SearchOptions,
): Promise<OrderedTraces> {
  for (let spans = limit; ; spans *= moreSpans) {
    const overNs = longestOver(durations, spans);
    const long = overNs === 0 ? traces : narrowQuery(traces, { kind: 'duration', compare: '>', ns: BigInt(overNs) });
    const found = await measuredTraces({ traces: long, time, limit: Infinity }, (span) => span.durationNs, options);
    if (found.isCut || overNs === 0 || found.traces.length >= limit)
      return { isCut: found.isCut, traces: found.traces.slice(0, limit) };
  }
}
