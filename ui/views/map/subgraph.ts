/** Selects the visible part of the service map: all of it, or the neighborhood of one service. */
import type { ServiceMap } from './service-map.ts';

type Graph = Pick<ServiceMap, 'nodes' | 'edges'>;

export interface Subgraph extends Graph {
  /** The service at the center, or null for the whole map. */
  readonly center: string | null;
}

/**
 * Returns the service that received the most calls, with ties broken by calls made, or null if there are no services.
 * Calls to databases are ignored.
 */
export function findBusiestService({ nodes, edges }: Graph): string | null {
  const services = nodes.filter(({ kind }) => kind === 'service');
  const calls = new Map(services.map(({ name, otherCalls = 0 }) => [name, { received: otherCalls, made: 0 }]));
  for (const { from, to, calls: count } of edges) {
    const [caller, callee] = [calls.get(from), calls.get(to)];
    if (callee === undefined) continue;
    callee.received += count;
    if (caller !== undefined) caller.made += count;
  }
  return [...calls].toSorted(([, a], [, b]) => b.received - a.received || b.made - a.made)[0]?.[0] ?? null;
}

/**
 * Returns the nodes within `hops` edges of `center` in either direction, and the edges that lead to them. The calls among
 * the outermost nodes are omitted: in a large system, they outnumber the center's own.
 */
export function getNeighborhood({ nodes, edges }: Graph, center: string, hops: number): Subgraph {
  const reachedNames = new Set([center]);
  let followedEdges: Graph['edges'] = [];
  for (let hop = 1; hop <= hops; hop += 1) {
    followedEdges = edges.filter(({ from, to }) => reachedNames.has(from) || reachedNames.has(to));
    for (const { from, to } of followedEdges) reachedNames.add(from).add(to);
  }
  return { center, nodes: nodes.filter(({ name }) => reachedNames.has(name)), edges: followedEdges };
}

export const selectSubgraph = (map: Graph, center: string | null, hops: number): Subgraph =>
  center === null ? { ...map, center } : getNeighborhood(map, center, hops);
