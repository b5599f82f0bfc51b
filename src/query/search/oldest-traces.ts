/**
 * The traces that matched first: for "when did it begin?". A search finds the newest first, so it looks into a beginning of
 * the time that has few enough traces to take all of them, and enough to choose from.
 */
import { nsPerMs } from '../../common/units.ts';
import type { ReadView } from '../read-view.ts';
import type { TimeRangeNs } from '../time-range.ts';
import type { OrderedTraces } from './longest-traces.ts';
import { measuredTraces } from './measured-traces.ts';
import type { SearchOptions, SearchRequest } from './search.ts';

/** So many times `limit` are few enough. */
const enough = 4;

export async function oldestTraces(
  { traces, time, limit }: Pick<SearchRequest, 'traces' | 'time' | 'limit'>,
  options: SearchOptions,
): Promise<OrderedTraces> {
  const age = ({ startNs }: { readonly startNs: bigint }): number => Number(time.fromNs - startNs);
  const beginNs = beginOf(time, options);
  /** Up to `fewNs` there are not enough traces, and up to `manyNs` too many. */
  let [fewNs, manyNs, toNs] = [beginNs - 1n, time.toNs, time.toNs];
  for (;;) {
    // All traces of one moment are few enough.
    const most = manyNs - fewNs <= 1n ? Infinity : enough * limit;
    const slice = { traces, time: { fromNs: time.fromNs, toNs }, limit: most };
    const { searchedToNs, isCut, ...found } = await measuredTraces(slice, age, options);
    const isAll = searchedToNs === null;
    if (isCut || (isAll && (found.traces.length >= limit || toNs === time.toNs)))
      return { isCut, traces: found.traces.slice(0, limit) };
    if (isAll) fewNs = toNs;
    else manyNs = toNs;
    // As if the rest of the time were like the part that was looked at.
    const newestNs = found.traces.reduce((last, { rankNs }) => (rankNs > last ? rankNs : last), isAll ? toNs : 0n);
    const eachNs = (newestNs - (searchedToNs ?? beginNs)) / BigInt(Math.max(1, found.traces.length));
    const guessNs = fewNs + eachNs * BigInt(2 * limit);
    toNs = guessNs > fewNs && guessNs < manyNs ? guessNs : (fewNs + manyNs + 1n) / 2n;
  }
}

/** Nothing starts before, as far as the index knows. */
function beginOf(time: TimeRangeNs, { windows, remote }: ReadView): bigint {
  const { fromNs, toNs } = time;
  if (remote !== undefined) return fromNs;
  const begins = windows(time).map(({ times: { near, far } }) => Math.min(near.min, far.min));
  const firstMs = begins.reduce((least, ms) => Math.min(least, ms), Infinity);
  const firstNs = Number.isFinite(firstMs) ? BigInt(firstMs - 1) * nsPerMs : toNs;
  return firstNs > fromNs ? firstNs : fromNs;
}
