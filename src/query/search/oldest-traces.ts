/**
 * Finds the oldest matching traces, which show when a problem started. A search returns the newest first, so this uses
 * interpolation search to find a prefix of the time range that has at least `limit` traces, but few enough to read them
 * all.
 */
import { nsPerMs } from '../../common/units.ts';
import type { ReadView } from '../read-view.ts';
import type { TimeRangeNs } from '../time-range.ts';
import type { OrderedTraces } from './longest-traces.ts';
import { findScoredTraces } from './scored-traces.ts';
import type { SearchOptions, SearchRequest } from './search.ts';

/** A prefix may have up to this many times `limit` traces. */
const overfetchFactor = 4;

export async function findOldestTraces(
  { traces, time, limit }: Pick<SearchRequest, 'traces' | 'time' | 'limit'>,
  options: SearchOptions,
): Promise<OrderedTraces> {
  const computeScore = ({ startNs }: { readonly startNs: bigint }): number => Number(time.fromNs - startNs);
  const earliestNs = findEarliestStart(time, options);
  /** The prefix up to `lowNs` has too few traces, and the prefix up to `highNs` too many. */
  let [lowNs, highNs, toNs] = [earliestNs - 1n, time.toNs, time.toNs];
  for (;;) {
    // A single instant cannot be subdivided, so read all of its traces.
    const maxTraces = highNs - lowNs <= 1n ? Infinity : overfetchFactor * limit;
    const prefixRequest = { traces, time: { fromNs: time.fromNs, toNs }, limit: maxTraces };
    const { searchedToNs, isTruncated, ...result } = await findScoredTraces(prefixRequest, computeScore, options);
    const isComplete = searchedToNs === null;
    if (isTruncated || (isComplete && (result.traces.length >= limit || toNs === time.toNs)))
      return { isTruncated, traces: result.traces.slice(0, limit) };
    if (isComplete) lowNs = toNs;
    else highNs = toNs;
    // Assume that the rest of the range has the same density of traces as the part just searched.
    const newestNs = result.traces.reduce(
      (last, { rankNs }) => (rankNs > last ? rankNs : last),
      isComplete ? toNs : 0n,
    );
    const nsPerTrace = (newestNs - (searchedToNs ?? earliestNs)) / BigInt(Math.max(1, result.traces.length));
    const guessNs = lowNs + nsPerTrace * BigInt(2 * limit);
    toNs = guessNs > lowNs && guessNs < highNs ? guessNs : (lowNs + highNs + 1n) / 2n;
  }
}

/** Returns a lower bound on the start times in `time`, according to the index. */
function findEarliestStart(time: TimeRangeNs, { windows, remote }: ReadView): bigint {
  const { fromNs, toNs } = time;
  if (remote !== undefined) return fromNs;
  const startsMs = windows(time).map(({ times: { near, far } }) => Math.min(near.min, far.min));
  const firstMs = startsMs.reduce((earliest, ms) => Math.min(earliest, ms), Infinity);
  const firstNs = Number.isFinite(firstMs) ? BigInt(firstMs - 1) * nsPerMs : toNs;
  return firstNs > fromNs ? firstNs : fromNs;
}
