/** Clock faults: jumps and drift. */
import type { SimNode } from '../sim-node.ts';
import { pickNode, type FaultContext, findLeader } from './context.ts';

const dayMs = 86_400_000;

/** Prefers the leader, because its clock drives retention by age. */
export function jumpClock(ctx: FaultContext): void {
  const node = ctx.random.chance(0.6) ? (findLeader(ctx) ?? pickNode(ctx)) : pickNode(ctx);
  if (!ctx.atlas.canSkew(node)) return;
  ctx.record('clock jumps', node);
  ctx.atlas.skewed.add(node.id);
  node.skew.offsetMs += ctx.random.between(-8 * dayMs, 8 * dayMs);
  resyncLater(ctx, node);
}

export function driftClock(ctx: FaultContext): void {
  const node = pickNode(ctx);
  if (!ctx.atlas.canSkew(node)) return;
  const rate = ctx.random.between(0.9, 1.1);
  ctx.record('clock drifts', node);
  ctx.atlas.skewed.add(node.id);
  node.skew.drift(rate, ctx.scheduler.nowMs);
  resyncLater(ctx, node);
}

/** Corrects the clock after a while, as NTP would. */
function resyncLater(ctx: FaultContext, node: SimNode): void {
  ctx.schedule(ctx.random.between(3_000, 30_000), () => {
    ctx.record('clock set right', node);
    node.skew.resync(ctx.scheduler.nowMs);
    ctx.atlas.skewed.delete(node.id);
  });
}
