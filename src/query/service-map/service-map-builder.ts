/**
 * Builds the service map. A dependency consists of all calls of one service to one address. Its counts come from
 * rollups, so they are exact. Calls without an address come from the call graph, which also determines which
 * services or systems are behind each address.
 */
import { mergeDurations } from '../../common/duration-histogram.ts';
import type { MapEdge, MapNode } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import type { CallSeries } from '../statistics/call-rates.ts';
import { type RollupCoverage, mergeByKey } from '../merge.ts';
import { addToBucket, sumCounts } from '../counts.ts';
import { formatSpanQuery } from '../language/format-query.ts';
import { spanKinds } from '../language/keywords.ts';
import { type SpanCondition, listConjuncts, matchName, combineOperands } from '../language/query.ts';
import {
  type BackendCalls,
  type SampledCallGraph,
  type CallGraph,
  findNearbyNodes,
  addCallMetrics,
  scaleCallMetrics,
  type CallMetrics,
} from './call-graph.ts';

export interface MapDependency {
  readonly series: CallSeries;
  /** Selects the dependency's spans among those of its service. */
  readonly condition: SpanCondition;
  /** The dependency's calls in the call graph. */
  readonly backends: readonly BackendCalls[];
}

/** Whether the call graph has the callee of every call. */
export const hasExactBackends = ({ backends }: MapDependency): boolean =>
  backends.length > 0 && backends.every(({ about }) => about !== true);

/** The nodes within `hops` edges of the node `at`, in either direction. A null `at` selects the whole map. */
export interface Neighborhood {
  readonly at: string | null;
  readonly hops: number;
}

export interface ServiceMapResult extends Omit<SampledCallGraph, 'backends'>, RollupCoverage {}

/** Extracts the dependencies from series that use `addressGrouping`. */
export function findDependencies(
  allSeries: readonly CallSeries[],
  allBackends: readonly BackendCalls[] = [],
): MapDependency[] {
  const dependencies = allSeries.filter(({ to = '', calls }) => to !== '' && sumCounts(calls) > 0);
  const toAddressKey = ({ name, to }: CallSeries): string => JSON.stringify([name, to]);
  const byAddress = Map.groupBy(dependencies, toAddressKey);
  const byDependency = Map.groupBy(allBackends, ({ caller, kind, address }) => JSON.stringify([caller, kind, address]));
  return dependencies.map((series) => {
    const backends = byDependency.get(JSON.stringify([series.name, series.kind, series.to])) ?? [];
    const address = matchName('to', series.to ?? '');
    if (byAddress.get(toAddressKey(series))?.length === 1) return { series, condition: address, backends };
    const kind: SpanCondition = { kind: 'span-kind', value: spanKinds.findIndex((name) => name === series.kind) };
    return { series, condition: { kind: 'and', operands: [kind, address] }, backends };
  });
}

export const buildDependencyCondition = ({ series, condition }: MapDependency): SpanCondition =>
  withService(series.name, condition);

const withService = (service: string, condition: SpanCondition): SpanCondition => ({
  kind: 'and',
  operands: [matchName('service', service), ...listConjuncts(condition)],
});

interface PendingEdge extends Pick<MapEdge, 'from' | 'to'> {
  readonly dependencies: MapDependency[];
}

export function buildServiceMap(
  allSeries: readonly CallSeries[],
  dependencies: readonly MapDependency[],
  callGraph: CallGraph,
  { at: center, hops }: Neighborhood,
): CallGraph & { readonly hasMore: boolean } {
  const nodes = new Map<string, MapNode>(allSeries.map(({ name }) => [name, { name, kind: 'service' }]));
  for (const node of callGraph.nodes) if (!nodes.has(node.name)) nodes.set(node.name, node);
  const pendingEdges = new Map<string, PendingEdge>();
  const backendEdges: MapEdge[] = [];
  for (const dependency of dependencies) {
    const { name: service, kind } = dependency.series;
    const { node, backends } = resolveTarget(dependency, (name) => nodes.get(name)?.kind === 'service');
    // Omit the calls of a service to itself.
    if (node.name === service) continue;
    if (!nodes.has(node.name)) nodes.set(node.name, node);
    const [from, to] = kind === 'consumer' ? [node.name, service] : [service, node.name];
    const key = JSON.stringify([from, to]);
    const edge = pendingEdges.getOrInsertComputed(key, () => ({ from, to, dependencies: [] }));
    edge.dependencies.push(dependency);
    for (const [name, fraction] of backends) {
      if (!nodes.has(name)) nodes.set(name, { name, kind: 'service' });
      backendEdges.push(...createBackendEdges(dependency, node.name, name, fraction));
    }
  }
  const edges = mergeEdges([...Array.from(pendingEdges.values(), toEdge), ...backendEdges, ...callGraph.edges]);
  const nearbyNames = center === null ? null : findNearbyNodes(center, hops, edges);
  const isNear = (name: string): boolean => nearbyNames?.has(name) ?? true;
  const nearbyNodes = [...nodes.values()].filter(({ name }) => isNear(name));
  const nearbyEdges = edges.filter(({ from, to }) => isNear(from) && isNear(to));
  // `otherCalls` counts server spans. Edges from brokers end in consumer spans, so they must not be subtracted.
  const callEdges = edges.filter(({ from }) => nodes.get(from)?.kind !== 'messaging');
  const { statisticsSeriesMax: maxItems } = limits;
  return {
    nodes: nearbyNodes.slice(0, maxItems).map((node) => withOtherCalls(node, allSeries, callEdges)),
    edges: nearbyEdges.slice(0, maxItems),
    hasMore: Math.max(nearbyNodes.length, nearbyEdges.length) > maxItems,
  };
}

/**
 * Returns the node that a dependency points to and, if several services are behind the address, the fraction of the
 * calls that each one received.
 */
function resolveTarget(
  { series: { name: caller, to: address = '', kind }, backends: callees }: MapDependency,
  isService: (name: string) => boolean,
): { readonly node: MapNode; readonly backends: ReadonlyMap<string, number> } {
  const noBackends = new Map<string, number>();
  const broker = callees.find((callee) => callee.broker !== null)?.broker ?? null;
  if (kind === 'producer' || kind === 'consumer')
    return { node: createSystemNode('messaging', address, broker, isService), backends: noBackends };
  const served = callees.filter(({ service }) => service !== null);
  const services = Map.groupBy(served, ({ service }) => service as string);
  const [firstService] = services.keys();
  if (firstService !== undefined && services.size === 1)
    return { node: { name: firstService, kind: 'service' }, backends: noBackends };
  const nodeName = formatAddressNodeName(caller, address);
  const backendFractions = new Map([...services].map(([name, own]) => [name, countCalls(own) / countCalls(served)]));
  if (backendFractions.size > 0) {
    // The service with the same name would otherwise appear to call itself and the other backends.
    const name = services.has(nodeName) ? `${nodeName} (address)` : nodeName;
    return { node: { name, kind: 'outside' }, backends: backendFractions };
  }
  const database = callees.find((callee) => callee.database !== null)?.database ?? null;
  if (database !== null)
    return { node: createSystemNode('database', nodeName, database, isService), backends: noBackends };
  return { node: { name: nodeName, kind: 'outside' }, backends: noBackends };
}

/** Adds a suffix if a queue or database has the same name as a service. */
function createSystemNode(
  kind: 'database' | 'messaging',
  address: string,
  system: string | null,
  isService: (name: string) => boolean,
): MapNode {
  const name = isService(address) ? `${address} (${system ?? kind})` : address;
  return { name, kind, ...(system === null ? {} : { system }) };
}

/** Names the node of an address that is not a single service. `localhost` is a different host for each caller. */
export const formatAddressNodeName = (caller: string, address: string): string =>
  isLoopback(address) ? `${address} of ${caller}` : address;

const isLoopback = (address: string): boolean =>
  /^(localhost|127\.[\d.]+|::1|\[::1\]|0\.0\.0\.0)(:\d+)?$/.test(address);

function toEdge({ from, to, dependencies }: PendingEdge): MapEdge {
  const service = (dependencies[0] as MapDependency).series.name;
  const conditions = dependencies.map(({ condition }) => condition);
  const query = formatSpanQuery(withService(service, combineOperands('or', conditions)));
  return {
    from,
    to,
    ...(query.length < limits.suggestedQueryCharactersMax ? { query } : {}),
    ...sumMetrics(dependencies.map(({ series }) => series)),
  };
}

function sumMetrics(series: readonly CallSeries[]): CallMetrics {
  const durations: number[] = [];
  for (const step of series.flatMap((item) => item.durations))
    for (const [bucket, count] of step.entries()) addToBucket(durations, bucket, count);
  return {
    calls: sumCounts(series.flatMap(({ calls }) => calls)),
    errors: sumCounts(series.flatMap(({ errors }) => errors)),
    durations,
    fineDurations: mergeDurations(series.flatMap(({ fineDurations }) => fineDurations)),
  };
}

/**
 * Returns the calls that one of several services behind an address received. If they are not known exactly, the service
 * gets `fraction` of the calls, and the same share of the errors as in the sample.
 */
function createBackendEdges(dependency: MapDependency, from: string, to: string, fraction: number): MapEdge[] {
  const { series, backends } = dependency;
  const ownBackends = backends.filter(({ service }) => service === to);
  if (hasExactBackends(dependency))
    return ownBackends.map((backend) => ({ from, to, ...scaleCallMetrics(backend, 1) }));
  const totals = sumMetrics([series]);
  const metrics = scaleCallMetrics(totals, fraction);
  const sampledErrors = countErrors(backends.filter(({ service }) => service !== null));
  const errorFraction = sampledErrors === 0 ? fraction : countErrors(ownBackends) / sampledErrors;
  const errors = Math.min(metrics.calls, Math.round(totals.errors * errorFraction));
  return [{ about: true, from, to, ...metrics, errors }];
}

const countCalls = (backends: readonly BackendCalls[]): number => sumCounts(backends.map(({ calls }) => calls));
const countErrors = (backends: readonly BackendCalls[]): number => sumCounts(backends.map(({ errors }) => errors));

/** Merges the edges between the same pair of nodes, and sorts them by descending calls. */
function mergeEdges(unmergedEdges: readonly MapEdge[]): MapEdge[] {
  const toEdgeKey = ({ from, to }: MapEdge): string => JSON.stringify([from, to]);
  // A merged edge has no `query`, because that of either part would miss the other's spans.
  const edges = mergeByKey(unmergedEdges, toEdgeKey, (a, b) => ({ from: a.from, to: a.to, ...addCallMetrics(a, b) }));
  return edges.toSorted((a, b) => b.calls - a.calls || (toEdgeKey(a) < toEdgeKey(b) ? -1 : 1));
}

/** Sets `otherCalls` to the number of calls that a service served beyond those on its incoming edges. */
function withOtherCalls(node: MapNode, allSeries: readonly CallSeries[], edges: readonly MapEdge[]): MapNode {
  if (node.kind !== 'service') return node;
  const serverSeries = allSeries.filter(({ name, kind }) => name === node.name && kind === 'server');
  const incomingEdges = edges.filter(({ to }) => to === node.name);
  const otherCalls =
    sumCounts(serverSeries.flatMap(({ calls }) => calls)) - sumCounts(incomingEdges.map(({ calls }) => calls));
  return otherCalls > 0 ? { ...node, otherCalls } : node;
}
