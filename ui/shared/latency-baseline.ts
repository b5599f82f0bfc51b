/** Compares the duration of a call with its baseline: the calls to the same operation in the surrounding hour. */
import { countShorterThan } from '../../src/common/duration-histogram.ts';
import { formatPercentileRank, minBaselineCalls } from '../../src/common/format.ts';
import type { OperationBaseline } from '../../src/common/api-types.ts';
import { getJson } from '../api.ts';
import { formatQueryValue } from '../search-box/query-syntax.ts';

export interface ServiceOperation {
  readonly service: string;
  readonly name: string;
}

/** Fetches the baselines of the operations for the hour around `timeNs`, which is in ns since the epoch. */
export async function fetchBaselines(
  operations: readonly ServiceOperation[],
  timeNs: bigint,
  signal: AbortSignal,
): Promise<readonly OperationBaseline[]> {
  const q = operations
    .map(({ service, name }) => `service:${formatQueryValue(service)} operation:${formatQueryValue(name)}`)
    .join(' or ');
  const response = await getJson<{ operations: readonly OperationBaseline[] }>(
    '/api/v1/usual',
    { q, at: `${timeNs}` },
    signal,
  );
  return response.operations;
}

/**
 * Returns the baseline with the same span kind and a target address (`to`) that appears among the span's attribute
 * values. Falls back to the baseline without an address.
 */
export function findBaseline(
  baselines: readonly OperationBaseline[],
  kind: string,
  attributes: readonly { readonly value: string }[],
): OperationBaseline | null {
  const sameKindBaselines = baselines.filter((baseline) => baseline.kind === (kind || 'unspecified'));
  const values = new Set(attributes.map(({ value }) => value));
  return (
    sameKindBaselines.find(({ to }) => to !== '' && values.has(to)) ??
    sameKindBaselines.find(({ to }) => to === '') ??
    null
  );
}

export interface ObservedCall extends ServiceOperation {
  /** The span kind as written in queries, or empty if unspecified. */
  readonly kind: string;
  readonly atNs: bigint;
  readonly durationNs: number;
  readonly attributes: readonly { readonly value: string }[];
}

/** Returns `slower than 98% of 4,987 similar calls in that hour`, or null if the baseline has too few calls. */
export async function fetchLatencyRank(call: ObservedCall, signal: AbortSignal): Promise<string | null> {
  const baseline = findBaseline(await fetchBaselines([call], call.atNs, signal), call.kind, call.attributes);
  return baseline === null || baseline.calls < minBaselineCalls ? null : formatLatencyRank(baseline, call.durationNs);
}

export const formatLatencyRank = ({ calls, fineDurations }: OperationBaseline, durationNs: number): string =>
  formatPercentileRank(countShorterThan(fineDurations, durationNs), calls);
