/** Finds the trace of median duration among successful traces with the same root operation around the same time. */
import { getJson, logOnly } from '../api.ts';
import { getSurroundingHourParameters, type RootOperation } from './same-operation.ts';

const pageSize = 100;
const incompleteMessage = 'The search for a trace to compare with is incomplete. Try again.';

export interface ExcludedTrace {
  readonly traceId: string;
  /** Duration of the root span. Null if the trace failed, in which case it is not among the candidates anyway. */
  readonly durationNs: number | null;
}

export interface MedianTrace {
  readonly traceId: string;
  /** Number of traces that the median was taken from. */
  readonly count: number;
}

interface SearchResult {
  readonly traceId: string;
  readonly durationNs: string;
}

/** The API calls that the search makes. Tests supply a fake. */
export interface MedianTraceApi {
  /** `durations[step][k]` is the number of traces in a time step with a duration in (2^(k-1), 2^k] ns. */
  readonly count: () => Promise<{
    readonly durations: readonly (readonly number[])[];
    readonly searchedTo?: string | null;
    readonly sample?: object;
  }>;
  /** Returns one page of the traces with a duration in (`over`, `upTo`] ns. */
  readonly search: (
    over: number,
    upTo: number,
  ) => Promise<{ readonly traces: readonly SearchResult[]; readonly next?: string | null }>;
}

function createApi(root: RootOperation): MedianTraceApi {
  const hourParameters = getSurroundingHourParameters(root);
  const parameters = { ...hourParameters, q: `${hourParameters.q} -error` };
  return {
    count: () => getJson('/api/v1/traces/histogram', parameters),
    search: (over, upTo) => getJson('/api/v1/traces', { ...parameters, over, upTo, limit: pageSize, ...logOnly }),
  };
}

/** Returns null if there are no candidates other than `excludedTrace`. */
export async function findMedianTrace(
  root: RootOperation,
  excludedTrace: ExcludedTrace,
  api = createApi(root),
): Promise<MedianTrace | null> {
  const bucketCounts: number[] = [];
  const { durations, searchedTo, sample } = await api.count();
  for (const stepCounts of durations)
    for (const [bucket, count] of stepCounts.entries()) bucketCounts[bucket] = (bucketCounts[bucket] ?? 0) + count;
  const excludedBucket =
    excludedTrace.durationNs === null ? -1 : Math.max(0, Math.ceil(Math.log2(excludedTrace.durationNs)));
  if ((bucketCounts[excludedBucket] ?? 0) > 0) bucketCounts[excludedBucket] = (bucketCounts[excludedBucket] ?? 0) - 1;
  const count = bucketCounts.reduce((sum, bucketCount) => sum + bucketCount, 0);
  if (count === 0 && (searchedTo != null || sample !== undefined)) throw new Error(incompleteMessage);
  if (count === 0) return null;
  let rank = Math.floor((count - 1) / 2);
  let bucket = 0;
  while (rank >= (bucketCounts[bucket] ?? 0)) {
    rank -= bucketCounts[bucket] ?? 0;
    bucket += 1;
  }
  const { traces, next } = await api.search(bucket === 0 ? 0 : 2 ** (bucket - 1), 2 ** bucket);
  const candidates = traces.filter(({ traceId }) => traceId !== excludedTrace.traceId);
  candidates.sort((a, b) => Number(a.durationNs) - Number(b.durationNs));
  // The page is a sample of the bucket, so pick the same relative rank within it.
  const median = candidates[Math.floor((rank / (bucketCounts[bucket] ?? 1)) * candidates.length)];
  if (median === undefined && next != null) throw new Error(incompleteMessage);
  return median === undefined ? null : { traceId: median.traceId, count };
}
