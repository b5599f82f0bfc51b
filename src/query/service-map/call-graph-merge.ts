/** Adds up calls: those of the joins within one node, and the call graphs of a gateway's cells. */
import type { MapEdge, MapNode } from '../../common/api-types.ts';
import { toCoarseBucket } from '../../common/duration-buckets.ts';
import { type DurationHistogram, HistogramAccumulator } from '../../common/duration-histogram.ts';
import { mergeByKey } from '../merge.ts';
import { addToBucket, addToCount, sumCounts } from '../counts.ts';
import {
  addCallMetrics,
  type BackendCalls,
  type CallMetrics,
  type JoinedCalls,
  type RoleCalls,
  type SampledCallGraph,
  scaleCallMetrics,
} from './call-graph.ts';

/** The result does not depend on the order in which calls are added, apart from the rounding of weights. */
export class CallGraphSum {
  #spanCount = 0;
  #firstMs: number | null = null;
  readonly #nodes = new Map<string, MapNode>();
  readonly #edges = new CallTable<Pick<MapEdge, 'from' | 'to'>>();
  readonly #backends = new CallTable<Omit<BackendCalls, keyof CallMetrics>>();

  /** `getWeight` returns the number of spans that one span of a role stands for. */
  *add({ roles, firstMs }: JoinedCalls, getWeight: (role: RoleCalls) => number = () => 1): Generator<void, void, void> {
    if (firstMs !== null) this.#firstMs = Math.min(this.#firstMs ?? firstMs, firstMs);
    for (const role of roles) {
      const weight = getWeight(role);
      this.#spanCount += role.spanCount;
      // A service and a system with the same name share one node, whose kind is `service`.
      for (const node of role.nodes)
        if (this.#nodes.get(node.name)?.kind !== 'service') this.#nodes.set(node.name, node);
      for (const { key, durations } of role.edges) this.#edges.add(key, durations, weight, role.isError);
      for (const { key, durations } of role.backends) this.#backends.add(key, durations, weight, role.isError);
      yield;
    }
  }

  /** Returns the graph as a sample of all spans. */
  result(): SampledCallGraph & { readonly backends: readonly BackendCalls[] } {
    return {
      nodes: [...this.#nodes.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1)),
      edges: this.#edges.list(),
      backends: this.#backends.list(),
      sample: { spans: this.#spanCount, of: this.#spanCount },
      firstMs: this.#firstMs,
    };
  }
}

export const markEstimate = <Calls extends CallMetrics>(calls: Calls): Calls => ({ ...calls, about: true });

/** Sums the calls that have equal keys. */
class CallTable<Key extends object> {
  readonly #rows = new Map<string, { readonly key: Key; readonly durations: HistogramAccumulator; errors: number }>();

  add(key: Key, { longestNs, buckets, counts }: DurationHistogram, weight: number, isError: boolean): void {
    const id = JSON.stringify(key);
    const row = this.#rows.getOrInsertComputed(id, () => ({ key, durations: new HistogramAccumulator(), errors: 0 }));
    row.durations.add({ longestNs, buckets, counts: Array.from(counts, (count) => weight * count) });
    if (isError) row.errors += weight * sumCounts(counts);
  }

  /** Returns the rows in key order. Only the sums are rounded, because weights are fractional. */
  list(): (Key & CallMetrics)[] {
    return [...this.#rows]
      .toSorted(([a], [b]) => (a < b ? -1 : 1))
      .map(([, { key, durations: fineDurations, errors }]) => {
        const { buckets, counts } = fineDurations;
        const durations: number[] = [];
        for (const [index, count] of counts.entries())
          addToBucket(durations, toCoarseBucket(buckets[index] as number), count);
        return { ...key, ...scaleCallMetrics({ calls: sumCounts(counts), errors, durations, fineDurations }, 1) };
      });
  }
}

/**
 * Returns the probability that two spans of a trace are in the same cell, assuming that each export goes to a random
 * cell. `spanCounts` holds the span count of each cell in each time step.
 */
export function estimateColocationProbability(spanCounts: readonly (readonly number[])[]): number {
  let colocatedSpanCount = 0;
  let totalSpanCount = 0;
  for (const step of spanCounts[0]?.keys() ?? []) {
    const counts = spanCounts.map((cell) => cell[step] ?? 0);
    const sum = sumCounts(counts);
    if (sum === 0) continue;
    totalSpanCount += sum;
    colocatedSpanCount += sumCounts(counts.map((count) => count ** 2)) / sum;
  }
  return totalSpanCount === 0 ? 1 : colocatedSpanCount / totalSpanCount;
}

/**
 * Merges the call graphs of several cells. A cell finds a call between two services only if it has the spans of both,
 * so those counts are divided by `colocationProbability` and marked as estimates (`about`). Calls to databases and
 * message brokers need only one span, and are not scaled. If traces can span cells, `backends` are marked as estimates
 * but not scaled, because only their ratios are used.
 *
 * Routing by trace ID keeps most traces in one cell, which the probability does not reflect. The scaling therefore adds
 * no more calls to a service than the cells have left unexplained of its total in `callsByService`.
 */
export function mergeCallGraphs(
  results: readonly SampledCallGraph[],
  colocationProbability: number,
  callsByService: ReadonlyMap<string, number> = new Map(),
): SampledCallGraph {
  const nodes = mergeByKey(
    results.flatMap((result) => result.nodes),
    ({ name }) => name,
    (a, b) => (a.kind === 'service' ? b : a),
  );
  const services = new Set(nodes.filter(({ kind }) => kind === 'service').map(({ name }) => name));
  const foundEdges = mergeByKey(
    results.flatMap((result) => result.edges),
    ({ from, to }) => `${from}\0${to}`,
    (a, b) => ({ ...a, ...b, ...addCallMetrics(a, b) }),
  );
  const foundBackends = results.flatMap(({ backends = [] }) => backends);
  const foundCallsByService = new Map<string, number>();
  for (const { to, calls } of foundEdges) addToCount(foundCallsByService, to, calls);
  for (const { service, calls } of foundBackends) if (service !== null) addToCount(foundCallsByService, service, calls);
  const edges = foundEdges.map((edge) => {
    if (colocationProbability === 1 || !services.has(edge.from) || !services.has(edge.to)) return edge;
    const maxScale = (callsByService.get(edge.to) ?? Infinity) / Math.max(1, foundCallsByService.get(edge.to) ?? 0);
    const scale = Math.min(1 / colocationProbability, Math.max(1, maxScale));
    return markEstimate({ ...edge, ...scaleCallMetrics(edge, scale) });
  });
  const firstTimesMs = results.flatMap(({ firstMs }) => firstMs ?? []);
  return {
    nodes,
    edges: edges.toSorted((a, b) => b.calls - a.calls),
    backends: foundBackends.map((backend) => (colocationProbability === 1 ? backend : markEstimate(backend))),
    sample: {
      spans: sumCounts(results.map(({ sample }) => sample.spans)),
      of: sumCounts(results.map(({ sample }) => sample.of)),
    },
    firstMs: firstTimesMs.length === 0 ? null : Math.min(...firstTimesMs),
  };
}
