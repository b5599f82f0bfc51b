/**
 * Builds the service map from call rows. An edge counts the caller's spans wherever it has some, so that it shows the
 * timeouts and failures that the callee never saw. Calls of a service to itself are omitted.
 */
import type { MapEdge, MapNode } from '../../common/api-types.ts';
import { toCoarseBucket } from '../../common/duration-buckets.ts';
import { mergeDurations } from '../../common/duration-histogram.ts';
import { limits } from '../../common/limits.ts';
import { addToBucket, addToCount, sumCounts } from '../counts.ts';
import { compareStrings, type RollupCoverage, toMoreFlag } from '../merge.ts';
import type { CallLabels } from './call-labels.ts';
import type { CallRow, CallRows } from './call-rows.ts';
import { type EdgePart, EdgeQueryWriter, type EdgeReason } from './edge-query.ts';
import { KnownPeers } from './known-peers.ts';
import { MapNodes, type PeerUse } from './map-nodes.ts';

/** The nodes within `hops` edges of the node `at`, in either direction. A null `at` selects the whole map. */
export interface Neighborhood {
  readonly at: string | null;
  readonly hops: number;
}

export interface ServiceMapResult extends Pick<CallRows, 'firstMs'>, RollupCoverage {
  readonly nodes: readonly MapNode[];
  readonly edges: readonly MapEdge[];
  /** Both are the number of spans in the time range. */
  readonly sample: { readonly spans: number; readonly of: number };
}

/** A service by its name, or a peer that is a node of its own. */
type EdgeEnd = string | PeerUse;

interface Attribution {
  readonly from: EdgeEnd;
  readonly to: EdgeEnd;
  readonly reason: EdgeReason;
}

export function buildServiceMap(
  { rows, firstMs, isTruncated = false }: CallRows,
  { at: center, hops }: Neighborhood,
): ServiceMapResult {
  const allLabels = rows.map(({ labels }) => labels);
  const attribute = createAttributor(allLabels);
  const attributed = rows.flatMap((row) => attribute(row.labels).map((attribution) => ({ ...attribution, row })));
  const ends = attributed.flatMap(({ from, to }) => [from, to]);
  const nodes = new MapNodes(
    new Set([...allLabels.map(({ service }) => service), ...ends.filter((end) => typeof end === 'string')]),
    ends.filter((end) => typeof end !== 'string'),
    allLabels.flatMap(({ service, peer }) => (peer === null ? [] : { service, peer })),
  );
  const getName = (end: EdgeEnd): string => (typeof end === 'string' ? end : nodes.getName(end));
  const parts = attributed
    .map(({ from, to, reason, row }) => ({ ...row, from: getName(from), to: getName(to), reason }))
    .filter(({ from, to }) => from !== to);

  const nearbyNames = center === null ? null : findNearbyNodes(center, hops, parts);
  const isNear = (name: string): boolean => nearbyNames?.has(name) ?? true;
  const nearbyNodes = nodes.list().filter(({ name }) => isNear(name));
  const nearbyParts = parts.filter(({ from, to }) => isNear(from) && isNear(to));
  const writer = new EdgeQueryWriter(allLabels);
  const edges = Array.from(Map.groupBy(nearbyParts, ({ from, to }) => JSON.stringify([from, to])).values(), (ofEdge) =>
    toEdge(ofEdge, writer),
  ).toSorted((a, b) => b.calls - a.calls || compareStrings(a.from, b.from) || compareStrings(a.to, b.to));

  const otherCalls = new Map<string, number>();
  for (const { labels, count } of rows)
    if (labels.isServer && (labels.origin === 'root' || labels.origin === 'orphan'))
      addToCount(otherCalls, labels.service, count);
  const spanCount = sumCounts(rows.map(({ count }) => count));
  const { statisticsSeriesMax: maxItems } = limits;
  return {
    nodes: nearbyNodes.slice(0, maxItems).map((node) => {
      const count = otherCalls.get(node.name);
      return count === undefined ? node : { ...node, otherCalls: count };
    }),
    edges: edges.slice(0, maxItems),
    sample: { spans: spanCount, of: spanCount },
    firstMs,
    summarisedFrom: null,
    ...toMoreFlag(isTruncated || Math.max(nearbyNodes.length, edges.length) > maxItems),
  };
}

/** Returns a function that lists the edges that count a row. It takes the labels of all rows of the time range. */
function createAttributor(rows: readonly CallLabels[]): (labels: CallLabels) => Attribution[] {
  const knownPeers = new KnownPeers();
  const sentQueues = new Set<string>();
  for (const labels of rows) {
    const { tenant, service, peer, callees } = labels;
    knownPeers.addService(tenant, service);
    for (const callee of callees) knownPeers.addAnswer(labels, callee);
    if (peer?.kind === 'to-queue' && peer.name !== null) sentQueues.add(JSON.stringify([tenant, service, peer.name]));
  }
  return (labels) => {
    const { tenant, service, peer, callees, origin, parentService } = labels;
    if (peer?.kind === 'from-queue') {
      const queue = { service, peer };
      const received: Attribution = { from: queue, to: service, reason: 'queue' };
      // A broker can route a message to a queue of another name, as from an exchange or a topic.
      return parentService === null || sentQueues.has(JSON.stringify([tenant, parentService, peer.name]))
        ? [received]
        : [received, { from: parentService, to: queue, reason: 'delivered' }];
    }
    const attributions = callees.map((to): Attribution => ({ from: service, to, reason: 'answered' }));
    if (origin === 'parent' && parentService !== null)
      attributions.push({ from: parentService, to: service, reason: 'child' });
    if (peer?.kind === 'to-queue') attributions.push({ from: service, to: { service, peer }, reason: 'queue' });
    else if (peer !== null && callees.length === 0)
      attributions.push({
        from: service,
        to: knownPeers.findCallee(labels) ?? { service, peer },
        reason: 'unanswered',
      });
    return attributions;
  };
}

function toEdge(parts: readonly (EdgePart & CallRow)[], writer: EdgeQueryWriter): MapEdge {
  const { from, to } = parts[0] as EdgePart;
  const query = writer.format(parts);
  const fineDurations = mergeDurations(parts.map((part) => part.durations));
  const durations: number[] = [];
  for (let index = 0; index < fineDurations.buckets.length; index += 1)
    addToBucket(
      durations,
      toCoarseBucket(fineDurations.buckets[index] as number),
      fineDurations.counts[index] as number,
    );
  return {
    from,
    to,
    ...(query.length < limits.suggestedQueryCharactersMax ? { query } : {}),
    calls: sumCounts(parts.map(({ count }) => count)),
    errors: sumCounts(parts.map(({ labels, count }) => (labels.isError ? count : 0))),
    durations,
    fineDurations,
  };
}

/** Returns the names of the nodes within `hops` edges of `center`. */
function findNearbyNodes(
  center: string,
  hops: number,
  edges: readonly Pick<MapEdge, 'from' | 'to'>[],
): ReadonlySet<string> {
  const nearbyNodes = new Set([center]);
  for (let hop = 0; hop < hops; hop += 1) {
    const reachedNodes = new Set(nearbyNodes);
    for (const { from, to } of edges) {
      if (reachedNodes.has(from)) nearbyNodes.add(to);
      if (reachedNodes.has(to)) nearbyNodes.add(from);
    }
  }
  return nearbyNodes;
}
