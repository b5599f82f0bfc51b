/** Some of the traces that match a query, spread over its time: a search alone finds the newest. */
import { nsPerMs } from '../../common/units.ts';
import type { TraceCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { spreadOrder } from '../scan/sample.ts';
import type { FoundSpan } from '../scan/trace-spans.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { search, type SearchOptions, type SearchPosition } from './search.ts';

export interface TraceSample {
  readonly traces: number;
  /** No other trace matches. */
  readonly isAll: boolean;
}

export interface SampledTraces {
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  /** About how many traces are wanted. */
  readonly most: number;
  /** Gets each trace once: a job that can pause. */
  readonly visit: (spans: readonly FoundSpan[], traceId: string) => Iterable<void>;
}

/** The time is divided into this many slices, and each of them is searched. */
export const sampleSlices = 16;
/** Traces that are taken from a slice before it is the turn of the next. So a sample is even, however early it ends. */
const atOnce = 4;
/** The same if each slice takes several requests to other clusters. A search reads as many traces side by side. */
const remoteAtOnce = 16;

/** Ends early at `untilMs`. Rejects as `search` does. */
export async function sampleTraces(
  { traces, time, most, visit }: SampledTraces,
  options: Omit<SearchOptions, 'visit'>,
): Promise<TraceSample> {
  const seen = new Set<string>();
  const visitOnce = (traceId: string, spans: readonly FoundSpan[]): Iterable<void> => {
    if (seen.has(traceId)) return [];
    seen.add(traceId);
    return visit(spans, traceId);
  };
  const slices = slicesOf(time, options);
  const fromSlice = options.remote === undefined ? atOnce : remoteAtOnce;
  const left: { readonly driverTime: TimeRangeNs; readonly after: SearchPosition | null }[] = spreadOrder(
    slices.length,
    slices.length,
  ).map((at) => ({ driverTime: slices[at] as TimeRangeNs, after: null }));
  for (let slice = left.shift(); slice !== undefined; slice = left.shift()) {
    // What some slices do not have, the others may fill.
    const limit = Math.min(fromSlice, Math.ceil((most - seen.size) / (left.length + 1)));
    if (limit <= 0 || options.clock.monotonicMs() >= options.untilMs) return { traces: seen.size, isAll: false };
    const found = search({ traces, time, limit, ...slice }, { ...options, visit: visitOnce });
    let step = await found.next();
    while (step.done !== true) step = await found.next();
    const { next } = step.value;
    if (next !== null) left.push({ ...slice, after: next });
  }
  return { traces: seen.size, isAll: true };
}

/** The time in slices that are equal where the index has spans. */
function slicesOf({ fromNs, toNs }: TimeRangeNs, { windows, remote }: ReadView): TimeRangeNs[] {
  // Nobody knows where other clusters have spans.
  let first = remote === undefined ? toNs : fromNs;
  let last = remote === undefined ? fromNs : toNs;
  // Spans of clients with a wrong clock would stretch the slices (`far`).
  const ranges = windows({ fromNs, toNs }).map(({ times }) => times.near);
  for (const { min, max } of ranges.filter((range) => range.min <= range.max)) {
    const [minNs, maxNs] = [BigInt(min) * nsPerMs, BigInt(max) * nsPerMs];
    if (minNs > toNs || maxNs < fromNs) continue;
    if (minNs < first) first = minNs;
    if (maxNs > last) last = maxNs;
  }
  const begin = first < fromNs ? fromNs : first;
  const length = ((last > toNs ? toNs : last) - begin) / BigInt(sampleSlices);
  if (length <= 0n) return [{ fromNs, toNs }];
  return Array.from({ length: sampleSlices }, (_, slice) => ({
    fromNs: slice === 0 ? fromNs : begin + BigInt(slice) * length,
    toNs: slice === sampleSlices - 1 ? toNs : begin + BigInt(slice + 1) * length - 1n,
  }));
}
