/** Tests single traces as a search would, without scanning for them. */
import { TraceMatcher } from '../filter/trace-matcher.ts';
import { OpenBlockCache } from '../spans/block-cache.ts';
import { readTraceSpans } from '../spans/trace-spans.ts';
import { ensureRanked } from './ranking.ts';
import type { SearchOptions, SearchRequest } from './search.ts';

/** Returns a function that resolves with true if a search of `view` would return the trace. */
export function createMatchTest(
  { traces, time }: Pick<SearchRequest, 'traces' | 'time'>,
  view: SearchOptions,
): (traceId: Uint8Array) => Promise<boolean> {
  const condition = view.visibility.restrictTraces(ensureRanked(traces));
  const loadPartialTraceTest = view.partialTraces?.compile(condition);
  const blockCache = new OpenBlockCache(view.codec);
  return async (traceId) => {
    const spanReader = await readTraceSpans(view, traceId, blockCache);
    const isOmitted = await loadPartialTraceTest?.(traceId);
    function* evaluate(): Generator<void, boolean, void> {
      const spans = yield* spanReader;
      // Several traces are tested at once, so they cannot share a matcher.
      const matcher = new TraceMatcher(condition, time);
      yield* matcher.evaluate(spans);
      return matcher.rank !== null && (yield* isOmitted?.(spans) ?? []) !== true;
    }
    return view.executor.run(evaluate());
  };
}
