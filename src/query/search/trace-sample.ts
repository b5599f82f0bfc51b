/** Samples the traces that match a query evenly over a time range, whereas a plain search returns the newest. */
import { nsPerMs } from '../../common/units.ts';
import type { TraceCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { computeBitReversedOrder } from '../scan/sample.ts';
import type { SpanSlice } from '../spans/span-slice.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { search, type SearchOptions, type SearchPosition } from './search.ts';
import { planSearch } from './search-plan.ts';

export interface TraceSample {
  /** The number of traces in the sample. */
  readonly traces: number;
  /** Whether the sample contains every matching trace. */
  readonly isComplete: boolean;
}

export interface TraceSampleRequest {
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  /** The approximate size of the sample. */
  readonly maxTraces: number;
  /** Called once for each trace. Returns a job. */
  readonly visit: (spans: readonly SpanSlice[], traceId: string) => Iterable<void>;
}

/** The time range is divided into this many slices, which are searched round-robin. */
const sampleSliceCount = 16;
/** The number of traces per slice and round. Small batches keep the sample evenly spread even if it ends early. */
const batchSize = 4;
/**
 * Larger than `batchSize`, because each batch takes several requests to other clusters. It equals the concurrency of a
 * remote search.
 */
const remoteBatchSize = 16;

/** Stops at the deadline. Rejects with the same errors as `search`. */
export async function sampleTraces(
  { traces, time, maxTraces, visit }: TraceSampleRequest,
  options: Omit<SearchOptions, 'visit'>,
): Promise<TraceSample> {
  const seenTraceIds = new Set<string>();
  const visitOnce = (traceId: string, spans: readonly SpanSlice[]): Iterable<void> => {
    if (seenTraceIds.has(traceId)) return [];
    seenTraceIds.add(traceId);
    return visit(spans, traceId);
  };
  const plan = await planSearch(traces, time, options);
  const slices = splitTimeRange(time, options);
  const tracesPerRound = options.remote === undefined ? batchSize : remoteBatchSize;
  const pendingSlices: { readonly scanTime: TimeRangeNs; readonly after: SearchPosition | null }[] =
    computeBitReversedOrder(slices.length, slices.length).map((index) => ({
      scanTime: slices[index] as TimeRangeNs,
      after: null,
    }));
  for (let slice = pendingSlices.shift(); slice !== undefined; slice = pendingSlices.shift()) {
    // The remaining slices compensate for slices that have too few traces.
    const limit = Math.min(tracesPerRound, Math.ceil((maxTraces - seenTraceIds.size) / (pendingSlices.length + 1)));
    if (limit <= 0 || options.clock.monotonicMs() >= options.deadlineMs)
      return { traces: seenTraceIds.size, isComplete: false };
    const results = search({ traces, time, limit, plan, ...slice }, { ...options, visit: visitOnce });
    let step = await results.next();
    while (step.done !== true) step = await results.next();
    const { next } = step.value;
    if (next !== null) pendingSlices.push({ ...slice, after: next });
  }
  return { traces: seenTraceIds.size, isComplete: true };
}

/** Splits the time range into slices, evenly over the part in which the index has spans. */
function splitTimeRange({ fromNs, toNs }: TimeRangeNs, { windows, remote }: ReadView): TimeRangeNs[] {
  // The span times of other clusters are unknown.
  let firstNs = remote === undefined ? toNs : fromNs;
  let lastNs = remote === undefined ? fromNs : toNs;
  // Ignore `far`, the times from clients whose clocks are far ahead, because they would stretch the slices.
  const ranges = windows({ fromNs, toNs }).map(({ times }) => times.near);
  for (const { min, max } of ranges.filter((range) => range.min <= range.max)) {
    const [minNs, maxNs] = [BigInt(min) * nsPerMs, BigInt(max) * nsPerMs];
    if (minNs > toNs || maxNs < fromNs) continue;
    if (minNs < firstNs) firstNs = minNs;
    if (maxNs > lastNs) lastNs = maxNs;
  }
  const startNs = firstNs < fromNs ? fromNs : firstNs;
  const sliceNs = ((lastNs > toNs ? toNs : lastNs) - startNs) / BigInt(sampleSliceCount);
  if (sliceNs <= 0n) return [{ fromNs, toNs }];
  return Array.from({ length: sampleSliceCount }, (_, slice) => ({
    fromNs: slice === 0 ? fromNs : startNs + BigInt(slice) * sliceNs,
    toNs: slice === sampleSliceCount - 1 ? toNs : startNs + BigInt(slice + 1) * sliceNs - 1n,
  }));
}
