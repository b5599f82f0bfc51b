/** Process faults: crashes (at a random time or at a side effect), clean stops and pauses. */
import type { CrashKind } from '../platform/disk-io.ts';
import type { SimNode } from '../sim-node.ts';
import { pickNode, type FaultContext } from './context.ts';

/** Crashes `node` just after it has started to bootstrap the cluster, or to join the bootstrap. */
export function crashDuringBootstrap(ctx: FaultContext, node: SimNode): void {
  if (!ctx.random.chance(0.3)) return;
  ctx.schedule(ctx.random.between(0, 12), () => crash(ctx, node, ctx.random.pick(['process', 'power'])));
}

export function crash(ctx: FaultContext, node: SimNode, kind: CrashKind): void {
  ctx.record(`${kind} crash`, node);
  node.crash(kind);
  ctx.schedule(ctx.random.between(20, ctx.random.chance(0.3) ? 5_000 : 800), () => ctx.startNode(node));
}

/**
 * Crashes the node at one of its next few crash points: just before or after a write, a message or an applied entry.
 */
export function crashAtEffect(ctx: FaultContext, node: SimNode): void {
  const kind = ctx.random.pick(['process', 'power'] as const);
  const restartMs = ctx.random.between(20, 800);
  node.boot?.process.armCrashPoint(1 + ctx.random.below(60), (location) => {
    ctx.record(`${kind} crash ${location}`, node);
    node.crash(kind);
    ctx.schedule(restartMs, () => ctx.startNode(node));
  });
}

/** Sends SIGTERM, followed by SIGKILL if the node does not stop in time. */
export function stopCleanly(ctx: FaultContext, node = pickNode(ctx)): void {
  const { boot } = node;
  if (boot?.store == null) return;
  ctx.record('stop', node);
  const restartMs = ctx.random.between(20, 800);
  let hasStopped = false;
  void node.stop().then(() => {
    hasStopped = true;
    ctx.schedule(restartMs, () => ctx.startNode(node));
  });
  ctx.schedule(ctx.random.between(50, 4_000), () => {
    if (hasStopped) return;
    ctx.record('process crash while stopping', node);
    if (node.boot === boot) node.crash('process');
    ctx.schedule(restartMs, () => ctx.startNode(node));
  });
}

export function pause(ctx: FaultContext, node: SimNode): void {
  ctx.record('pause', node);
  node.boot?.process.pauseFor(ctx.random.between(100, 2_500));
}
