/**
 * Layer assignment for the map: each service is placed after all its callers. Cycles are broken by reversing some
 * calls. Layers have a maximum size, and overflow into the next one.
 */

/** A service during layout. */
export interface LayeredService {
  /** Its incoming and outgoing calls. */
  readonly calls: WeightedCall[];
  layer: number;
}

export interface WeightedCall {
  readonly from: LayeredService;
  readonly to: LayeredService;
  /** To break a cycle, calls with a lower weight are reversed first. */
  readonly weight: number;
}

/**
 * Greedy feedback arc set heuristic (Eades, Lin and Smyth, 1993): returns an order in which few calls point backward.
 */
function orderCallersFirst(services: readonly LayeredService[]): LayeredService[] {
  const remainingServices = new Set(services);
  const head: LayeredService[] = [];
  const tail: LayeredService[] = [];
  const sumWeights = (service: LayeredService, endpoint: 'from' | 'to'): number =>
    service.calls.reduce(
      (sum, call) =>
        call[endpoint] === service && remainingServices.has(call.from) && remainingServices.has(call.to)
          ? sum + call.weight
          : sum,
      0,
    );
  const moveTo = (service: LayeredService, target: LayeredService[]): void => {
    target.push(service);
    remainingServices.delete(service);
  };
  while (remainingServices.size > 0) {
    const sizeBefore = remainingServices.size;
    for (const service of remainingServices)
      if (sumWeights(service, 'from') === 0) moveTo(service, tail);
      else if (sumWeights(service, 'to') === 0) moveTo(service, head);
    if (remainingServices.size < sizeBefore) continue;
    const netWeights = new Map(
      Array.from(remainingServices, (service) => [service, sumWeights(service, 'from') - sumWeights(service, 'to')]),
    );
    const [source] = [...netWeights].reduce((best, entry) => (entry[1] > best[1] ? entry : best));
    moveTo(source, head);
  }
  return [...head, ...tail.toReversed()];
}

interface DagNode {
  readonly service: LayeredService;
  readonly predecessors: DagNode[];
  readonly successors: DagNode[];
  /** Length of the longest path to a sink. */
  depth: number;
  /** Number of predecessors that have no layer yet. */
  pendingCount: number;
}

/** Sets the `layer` of each service, starting at 0. */
export function assignLayers(services: readonly LayeredService[], maxLayerSize: number): void {
  const dag = orderCallersFirst(services).map((service): DagNode => ({
    service,
    predecessors: [],
    successors: [],
    depth: 0,
    pendingCount: 0,
  }));
  const rankByService = new Map(dag.map(({ service }, rank) => [service, rank]));
  for (const { from, to } of services.flatMap((service) => service.calls.filter((call) => call.from === service))) {
    const endpointRanks = [rankByService.get(from) ?? 0, rankByService.get(to) ?? 0].toSorted((a, b) => a - b);
    const [upstreamNode, downstreamNode] = endpointRanks.map((rank) => dag[rank]) as [DagNode, DagNode];
    upstreamNode.successors.push(downstreamNode);
    downstreamNode.predecessors.push(upstreamNode);
    downstreamNode.pendingCount += 1;
  }
  for (const dagNode of dag.toReversed())
    dagNode.depth = dagNode.successors.reduce(
      (depth, { depth: successorDepth }) => Math.max(depth, successorDepth + 1),
      0,
    );
  const layerSizes: number[] = [];
  const readyNodes = dag.filter(({ pendingCount }) => pendingCount === 0);
  for (let layer = 0; readyNodes.length > 0; layer += 1) {
    const batch = readyNodes.sort((a, b) => b.depth - a.depth).splice(0, maxLayerSize);
    layerSizes.push(batch.length);
    for (const { service, successors } of batch) {
      service.layer = layer;
      for (const downstreamNode of successors) {
        downstreamNode.pendingCount -= 1;
        if (downstreamNode.pendingCount === 0) readyNodes.push(downstreamNode);
      }
    }
  }
  for (const dagNode of dag.toReversed()) moveTowardCallees(dagNode, layerSizes, maxLayerSize);
  const usedLayers = [...layerSizes.keys()].filter((layer) => layerSizes[layer] !== 0);
  for (const { service } of dag) service.layer = usedLayers.indexOf(service.layer);
}

/** Moves a service with more callees than callers next to its callees, which shortens the edges overall. */
function moveTowardCallees(
  { service, predecessors, successors }: DagNode,
  layerSizes: number[],
  maxLayerSize: number,
): void {
  if (successors.length <= predecessors.length) return;
  const isFull = (layer: number): boolean => (layerSizes[layer] ?? 0) >= maxLayerSize;
  let layer = Math.min(...successors.map((downstreamNode) => downstreamNode.service.layer)) - 1;
  while (layer > service.layer && isFull(layer)) layer -= 1;
  layerSizes[service.layer] = (layerSizes[service.layer] ?? 0) - 1;
  layerSizes[layer] = (layerSizes[layer] ?? 0) + 1;
  service.layer = layer;
}
