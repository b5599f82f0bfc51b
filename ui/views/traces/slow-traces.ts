/**
 * Flags the listed traces that are slow for their operation. Other traces get no annotation, so that these stand out.
 */
import { countShorterThan } from '../../../src/common/duration-histogram.ts';
import type { TraceOverview } from '../../../src/common/api-types.ts';
import { toMs, toNs } from '../../format.ts';
import { formatLatencyRank, fetchBaselines } from '../../shared/latency-baseline.ts';
import { useRequest } from '../../shared/use-request.ts';
import type { SearchState } from './search.ts';

const slowQuantile = 0.95;
const halfHourMs = 1_800_000;
/** A list of rare traces can span many hours, and each half hour needs a request. */
const maxBaselineRequests = 12;
/** Keeps the query within the length limit. */
const maxOperations = 20;

/** Maps trace IDs to descriptions such as `slower than 98% of 4,987 similar calls in that hour`. */
export function useSlowTraces(search: SearchState | null): ReadonlyMap<string, string> {
  // Wait for each page of the list to complete, and then request the baselines once.
  const { traces = [], trailer = null, requestedAtMs = 0 } = search ?? {};
  const { value } = useRequest(
    trailer === null ? '' : `${requestedAtMs} ${trailer.next}`,
    (signal) => findSlowTraces(trailer === null ? [] : traces, signal),
    { keepsPrevious: true },
  );
  return value ?? new Map<string, string>();
}

export async function findSlowTraces(
  traces: readonly TraceOverview[],
  signal: AbortSignal,
  loadBaselines = fetchBaselines,
): Promise<ReadonlyMap<string, string>> {
  const descriptions = new Map<string, string>();
  const tracesByHalfHour = Map.groupBy(traces, ({ startNs }) => Math.round(toMs(startNs) / halfHourMs));
  for (const [halfHour, bucketTraces] of [...tracesByHalfHour].slice(0, maxBaselineRequests)) {
    const roots = new Map(
      bucketTraces.flatMap(({ root }) => (root === null ? [] : [[getOperationKey(root), root] as const])),
    );
    if (roots.size === 0) continue;
    const baselines = await loadBaselines(
      [...roots.values()].slice(0, maxOperations),
      BigInt(toNs(halfHour * halfHourMs)),
      signal,
    );
    const baselinesByOperation = Map.groupBy(baselines, getOperationKey);
    for (const { traceId, root } of bucketTraces) {
      const [baseline, ...otherBaselines] =
        root === null ? [] : (baselinesByOperation.get(getOperationKey(root)) ?? []);
      // The list lacks the root's kind and address, so skip operations with several baselines.
      if (baseline === undefined || otherBaselines.length > 0 || root?.durationNs === undefined) continue;
      const durationNs = Number(root.durationNs);
      if (countShorterThan(baseline.fineDurations, durationNs) >= slowQuantile * baseline.calls)
        descriptions.set(traceId, formatLatencyRank(baseline, durationNs));
    }
  }
  return descriptions;
}

const getOperationKey = ({ service, name }: { readonly service: string; readonly name: string }): string =>
  `${service}\0${name}`;
