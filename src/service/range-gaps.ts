/** Reports the expired part of an aggregation's time range (rule D7 in docs/protocol.md). */
import { type Gap, mergeGaps } from '../common/gaps.ts';
import type { SearchOptions } from '../query/search/search.ts';
import type { TimeRangeNs } from '../query/time/time-range.ts';

/** Wraps a read of `time`, so that its result also has the gaps of that range. `withSearchView` adds the other gaps. */
export const withRangeGaps =
  <Result extends object>(time: TimeRangeNs, read: (view: SearchOptions) => Promise<Result>) =>
  async (view: SearchOptions): Promise<Result & { readonly gaps: readonly Gap[] }> => {
    const result: Result & { readonly gaps?: readonly Gap[] } = await read(view);
    return { ...result, gaps: mergeGaps(result.gaps ?? [], view.findRangeGaps?.(time) ?? []) };
  };
