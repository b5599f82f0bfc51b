/** Selects the visible part of the service map: all of it, or the neighborhood of one service. */
import type { ServiceMap } from './service-map.ts';

type Graph = Pick<ServiceMap, 'nodes' | 'edges'>;

export interface Subgraph extends Graph {
  /** The service at the center, or null for the whole map. */
  readonly center: string | null;
}

/**
 * Returns the service that received the most calls, with ties broken by calls made, or null if there are no services.
 * Calls to databases are ignored. So are estimated edges if exact ones exist, because one large import can inflate an
 * estimate.
 */
export function findBusiestService({ nodes, edges }: Graph): string | null {
  const services = nodes.filter(({ kind }) => kind === 'service');
  const calls = new Map(services.map(({ name, otherCalls = 0 }) => [name, { received: otherCalls, made: 0 }]));
  const exactEdges = edges.filter(({ about: isEstimate }) => isEstimate !== true);
  for (const { from, to, calls: count } of exactEdges.length === 0 ? edges : exactEdges) {
    const [caller, callee] = [calls.get(from), calls.get(to)];
    if (callee === undefined) continue;
    callee.received += count;
    if (caller !== undefined) caller.made += count;
  }
  return [...calls].toSorted(([, a], [, b]) => b.received - a.received || b.made - a.made)[0]?.[0] ?? null;
}

/** Returns the nodes within `hops` edges of `center` in either direction, and the edges between them. */
export function getNeighborhood({ nodes, edges }: Graph, center: string, hops: number): Subgraph {
  const reachedNames = new Set([center]);
  for (let hop = 1; hop <= hops; hop += 1)
    for (const name of edges.flatMap(({ from, to }) =>
      reachedNames.has(from) ? to : reachedNames.has(to) ? from : [],
    ))
      reachedNames.add(name);
  return {
    center,
    nodes: nodes.filter(({ name }) => reachedNames.has(name)),
    edges: edges.filter(({ from, to }) => reachedNames.has(from) && reachedNames.has(to)),
  };
}

export const selectSubgraph = (map: Graph, center: string | null, hops: number): Subgraph =>
  center === null ? { ...map, center } : getNeighborhood(map, center, hops);
