/**
 * Faults for clusters that use AP mode: mode switches, a node that starts alone, and damaged local logs. The recorded
 * descriptions are part of the trace hash, and refer to the local log and its index as `own log` and `own index`.
 *
 * Violations are named after the invariants in test/sim/invariants.ts.
 */
import { toError, QuorateError } from '../../../src/common/errors.ts';
import { localStoreNames } from '../../../src/replication/ap/local-log.ts';
import { limits } from '../../../src/common/limits.ts';
import { modes } from '../../../src/raft/types.ts';
import { pickNode, type Fault, type FaultContext } from './context.ts';
import { damageWhileDown } from './damage.ts';

export const modeFaults: readonly Fault[] = [
  { name: 'mode switch', weight: 8, inject: switchMode },
  { name: 'one node restarts alone', weight: 4, inject: restartOneAlone },
  { name: 'damaged local log', weight: 2, inject: damageLocalLog },
  { name: 'damaged local index', weight: 2, inject: damageLocalIndex },
];

/** The request's deadline on a clock that runs 10% slow, plus a margin. */
const timeoutMs = limits.writeDeadlineMs * 1.1 + 1_000;

/** An operator requests a random mode, possibly the current one, through any node. */
function switchMode(ctx: FaultContext): void {
  const node = pickNode(ctx);
  const mode = ctx.random.pick(modes);
  const { boot } = node;
  if (boot?.store == null) return;
  const { store, process } = boot;
  const startMs = ctx.scheduler.nowMs;
  const expected = ctx.random.chance(0.3) ? store.cluster.mode.epoch : null;
  ctx.record(`asked for mode ${mode}`, node);
  const cancel = ctx.scheduler.after(timeoutMs, () => {
    if (process.hasRunSince(startMs))
      ctx.reportViolation(`L2: ${node.id} stayed up but did not respond to a request to switch to mode ${mode}`);
  });
  store.cluster.changeMode({ mode, expected }).then(
    ({ epoch }) => {
      if (!process.alive) return;
      cancel();
      ctx.record(`mode ${mode} in epoch ${epoch}`);
    },
    (error: unknown) => {
      if (!process.alive) return;
      cancel();
      if (!(error instanceof QuorateError))
        ctx.reportViolation(`L6: a switch to mode ${mode} on ${node.id} failed with ${toError(error).stack}`);
    },
  );
}

/**
 * All nodes lose power. One restarts before the others, and must return the spans that it acknowledged (rule H5 in
 * docs/protocol.md).
 */
function restartOneAlone(ctx: FaultContext): void {
  if (ctx.isSuppressed()) return;
  const node = pickNode(ctx);
  ctx.record('all lose power, and one starts alone', node);
  for (const other of ctx.nodes) {
    other.crash('power');
    if (other !== node) ctx.schedule(ctx.random.between(1_500, 5_000), () => ctx.startNode(other));
  }
  ctx.schedule(ctx.random.between(20, 200), () => {
    ctx.startNode(node);
    // Recording a fault wakes the clients, so that they read from the node while it is still alone.
    ctx.schedule(ctx.random.between(50, 400), () => ctx.record('clients come back', node));
  });
}

function damageLocalLog(ctx: FaultContext): void {
  const node = pickNode(ctx);
  const { log } = localStoreNames;
  if (!node.disk.keyValues.has(log) || ctx.isSuppressed()) return;
  const [description, damage] = ctx.random.pick<[string, () => void]>([
    ['own log cut', () => node.disk.truncateWal(log)],
    ['batch of the own log vanished', () => node.disk.dropBatch(log)],
    ['bit of the own log flipped', () => node.disk.flipBit(log)],
    ['table of the own log lost', () => node.disk.loseTable(log)],
    ['value of the own log garbled', () => node.disk.garble(log)],
    ['own log lost', () => node.disk.loseStore(log)],
  ]);
  damageWhileDown(ctx, description, node, () => {
    ctx.onLocalLogLost(node);
    damage();
  });
}

/** The index can be rebuilt, so no span may be lost. */
function damageLocalIndex(ctx: FaultContext): void {
  const node = pickNode(ctx);
  const { index } = localStoreNames;
  if (!node.disk.keyValues.has(index) || ctx.isSuppressed()) return;
  const [description, damage] = ctx.random.pick<[string, () => void]>([
    ['own index cut', () => node.disk.truncateWal(index)],
    ['bit of the own index flipped', () => node.disk.flipBit(index)],
    ['own index refuses to open', () => node.disk.failOpen(index)],
    ['own index lost', () => node.disk.loseStore(index)],
  ]);
  damageWhileDown(ctx, description, node, damage);
}
