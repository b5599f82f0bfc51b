/** The results of queries in a form that all stores share, and their check against a naive evaluation of every span. */
import { formatCount } from '../../src/common/format.ts';
import { percentile, sum } from '../harness/statistics.ts';
import type { SpanFacts } from './workload.ts';

/** Keyed by the value of the attribute. Spans without it have the empty key. */
export type ByGroup<Value> = ReadonlyMap<string, Value>;

export interface QueryResult {
  /** The number of traces that a search found, or of spans that a lookup found. */
  readonly found?: number;
  readonly counts?: ByGroup<number>;
  readonly p95Ns?: ByGroup<number>;
  /** Why the result cannot be checked: the store marked it as inexact, or is known to differ. */
  readonly caveat?: string | undefined;
}

export interface ExpectedResult extends Pick<QueryResult, 'found' | 'counts'> {
  readonly p95Ns?: ByGroup<readonly [min: number, max: number]>;
}

/** Quantiles are estimates. TraceQL's buckets are powers of two, and VictoriaTraces keeps a random sample. */
const quantileTolerance = { factor: 2, rank: 0.02 };

const mapGroups = <Value>(spans: readonly SpanFacts[], reduce: (group: SpanFacts[]) => Value): ByGroup<Value> =>
  new Map(
    Array.from(
      Map.groupBy(spans, ({ method }) => method),
      ([method, group]) => [method, reduce(group)],
    ),
  );

export const countByMethod = (spans: readonly SpanFacts[], passCount: number): ByGroup<number> =>
  mapGroups(spans, (group) => group.length * passCount);

export const boundP95ByMethod = (spans: readonly SpanFacts[]): NonNullable<ExpectedResult['p95Ns']> =>
  mapGroups(spans, (group) => {
    const { factor, rank } = quantileTolerance;
    const durationsNs = group.map(({ durationNs }) => durationNs);
    return [percentile(durationsNs, 0.95 - rank) / factor, percentile(durationsNs, 0.95 + rank) * factor];
  });

/** Describes each difference. Returns an empty list if the result is correct. */
export function listMismatches(actual: QueryResult, expected: ExpectedResult): string[] {
  const listGroups = (field: 'counts' | 'p95Ns'): string[] =>
    expected[field] === undefined ? [] : [...new Set([...expected[field].keys(), ...(actual[field]?.keys() ?? [])])];
  const mismatches = actual.found === expected.found ? [] : [`found ${actual.found} instead of ${expected.found}`];
  for (const group of listGroups('counts')) {
    const [count, expectedCount] = [actual.counts?.get(group) ?? 0, expected.counts?.get(group) ?? 0];
    if (count !== expectedCount) mismatches.push(`group "${group}" has ${count} spans instead of ${expectedCount}`);
  }
  for (const group of listGroups('p95Ns')) {
    const p95Ns = actual.p95Ns?.get(group) ?? Number.NaN;
    const [min, max] = expected.p95Ns?.get(group) ?? [Number.NaN, Number.NaN];
    if (!(p95Ns >= min && p95Ns <= max))
      mismatches.push(`group "${group}" has a p95 of ${p95Ns} ns instead of ${min} to ${max}`);
  }
  return mismatches;
}

/** Explains why a result was not checked. */
export function formatCaveat({ caveat, counts }: QueryResult, expected: ExpectedResult): string {
  if (counts === undefined || expected.counts === undefined) return caveat ?? '';
  const [total, expectedTotal] = [counts, expected.counts].map((groups) => formatCount(sum([...groups.values()])));
  return `${caveat}; counted ${total} spans, expected ${expectedTotal}`;
}
