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
  /** In a cycle, lighter calls are reversed first. */
  readonly weight: number;
}

/**
 * Greedy feedback arc set heuristic (Eades, Lin and Smyth, 1993): returns an order in which few calls point backward.
 */
function orderCallersFirst(members: readonly LayeredService[]): LayeredService[] {
  const remaining = new Set(members);
  const first: LayeredService[] = [];
  const last: LayeredService[] = [];
  const sumWeights = (member: LayeredService, end: 'from' | 'to'): number =>
    member.calls.reduce(
      (sum, call) =>
        call[end] === member && remaining.has(call.from) && remaining.has(call.to) ? sum + call.weight : sum,
      0,
    );
  const moveTo = (member: LayeredService, target: LayeredService[]): void => {
    target.push(member);
    remaining.delete(member);
  };
  while (remaining.size > 0) {
    const sizeBefore = remaining.size;
    for (const member of remaining)
      if (sumWeights(member, 'from') === 0) moveTo(member, last);
      else if (sumWeights(member, 'to') === 0) moveTo(member, first);
    if (remaining.size < sizeBefore) continue;
    const netWeights = new Map(
      Array.from(remaining, (member) => [member, sumWeights(member, 'from') - sumWeights(member, 'to')]),
    );
    const [source] = [...netWeights].reduce((best, entry) => (entry[1] > best[1] ? entry : best));
    moveTo(source, first);
  }
  return [...first, ...last.toReversed()];
}

interface DagNode {
  readonly member: LayeredService;
  readonly predecessors: DagNode[];
  readonly successors: DagNode[];
  /** Length of the longest path to a sink. */
  depth: number;
  /** Number of predecessors that have no layer yet. */
  pendingCount: number;
}

/** Sets the `layer` of each member, starting at 0. */
export function assignLayers(members: readonly LayeredService[], maxLayerSize: number): void {
  const dag = orderCallersFirst(members).map((member): DagNode => ({
    member,
    predecessors: [],
    successors: [],
    depth: 0,
    pendingCount: 0,
  }));
  const rankByMember = new Map(dag.map(({ member }, rank) => [member, rank]));
  for (const { from, to } of members.flatMap((member) => member.calls.filter((call) => call.from === member))) {
    const ends = [rankByMember.get(from) ?? 0, rankByMember.get(to) ?? 0].toSorted((a, b) => a - b);
    const [upper, lower] = ends.map((rank) => dag[rank]) as [DagNode, DagNode];
    upper.successors.push(lower);
    lower.predecessors.push(upper);
    lower.pendingCount += 1;
  }
  for (const dagNode of dag.toReversed())
    dagNode.depth = dagNode.successors.reduce(
      (depth, { depth: successorDepth }) => Math.max(depth, successorDepth + 1),
      0,
    );
  const sizes: number[] = [];
  const ready = dag.filter(({ pendingCount }) => pendingCount === 0);
  for (let layer = 0; ready.length > 0; layer += 1) {
    const batch = ready.sort((a, b) => b.depth - a.depth).splice(0, maxLayerSize);
    sizes.push(batch.length);
    for (const { member, successors } of batch) {
      member.layer = layer;
      for (const lower of successors) {
        lower.pendingCount -= 1;
        if (lower.pendingCount === 0) ready.push(lower);
      }
    }
  }
  for (const dagNode of dag.toReversed()) moveTowardCallees(dagNode, sizes, maxLayerSize);
  const usedLayers = [...sizes.keys()].filter((layer) => sizes[layer] !== 0);
  for (const { member } of dag) member.layer = usedLayers.indexOf(member.layer);
}

/** Moves a service with more callees than callers next to its callees, which shortens the edges overall. */
function moveTowardCallees({ member, predecessors, successors }: DagNode, sizes: number[], maxLayerSize: number): void {
  if (successors.length <= predecessors.length) return;
  const isFull = (layer: number): boolean => (sizes[layer] ?? 0) >= maxLayerSize;
  let layer = Math.min(...successors.map((lower) => lower.member.layer)) - 1;
  while (layer > member.layer && isFull(layer)) layer -= 1;
  sizes[member.layer] = (sizes[member.layer] ?? 0) - 1;
  sizes[layer] = (sizes[layer] ?? 0) + 1;
  member.layer = layer;
}
