/** Network faults: partitions, one-way and per-channel cuts, loss, delay, low bandwidth and corruption. */
import type { NodeId } from '../../../src/raft/types.ts';
import type { CutKind, SimLinks } from '../links.ts';
import type { SimNode } from '../sim-node.ts';
import { pickNode, findLeader, type FaultContext } from './context.ts';

function healLater(ctx: FaultContext): void {
  ctx.schedule(ctx.random.between(200, 4_000), () => {
    ctx.record('heal');
    ctx.links.heal();
  });
}

export function disconnect(links: SimLinks, node: SimNode, nodes: readonly SimNode[]): void {
  for (const other of nodes) {
    links.cut(node.id, other.id);
    links.cut(other.id, node.id);
  }
}

export function isolate(ctx: FaultContext, node: SimNode): void {
  ctx.record('isolate', node);
  disconnect(ctx.links, node, ctx.nodes);
  healLater(ctx);
}

export function partition(ctx: FaultContext): void {
  const side = new Set(ctx.random.shuffle(ctx.nodes).slice(0, 1 + ctx.random.below(ctx.nodes.length - 1)));
  ctx.record('split', ...side);
  for (const left of ctx.nodes)
    for (const right of ctx.nodes) if (side.has(left) !== side.has(right)) ctx.links.cut(left.id, right.id);
  healLater(ctx);
}

export function cutOneWay(ctx: FaultContext): void {
  const [from, to] = ctx.random.shuffle(ctx.nodes);
  if (from === undefined || to === undefined) return;
  ctx.record('one-way cut', from, to);
  ctx.links.cut(from.id, to.id);
  healLater(ctx);
}

export function cutNodeLinks(ctx: FaultContext, description: string, cut: CutKind, direction: 'in' | 'out'): void {
  const node = ctx.random.chance(0.5) ? pickNode(ctx) : (findLeader(ctx) ?? pickNode(ctx));
  ctx.record(description, node);
  for (const other of ctx.nodes) {
    const [from, to]: [NodeId, NodeId] = direction === 'out' ? [node.id, other.id] : [other.id, node.id];
    ctx.links.cut(from, to, cut);
  }
  healLater(ctx);
}

export function degradeNetwork(ctx: FaultContext): void {
  ctx.record('bad network');
  ctx.links.setFaults({
    lossPpm: ctx.random.below(300_000),
    duplicatePpm: ctx.random.below(200_000),
    maxDelayMs: ctx.random.between(2, 120),
    bytesPerMs: ctx.random.fork('bandwidth').pick([Infinity, 10, 30, 100]),
  });
  ctx.schedule(ctx.random.between(500, 4_000), () => ctx.links.setFaults({}));
}

export function corruptMessages(ctx: FaultContext): void {
  ctx.record('garbled bytes');
  ctx.links.setFaults({ garblePpm: 1_000 + ctx.random.below(60_000) });
  ctx.schedule(ctx.random.between(500, 3_000), () => ctx.links.setFaults({}));
}
