/** Disk faults that lose no data: slowness, hangs, write errors and lack of space. */
import type { SimNode } from '../sim-node.ts';
import { pickNode, findLeader, type FaultContext } from './context.ts';

export function stallDisk(ctx: FaultContext, node: SimNode, durationMs: number): void {
  ctx.record(durationMs === Infinity ? 'disk hangs' : 'disk stalls', node);
  node.disk.stall(ctx.scheduler.nowMs + durationMs);
  if (durationMs === Infinity) ctx.schedule(ctx.random.between(5_000, 20_000), () => node.disk.heal());
}

export function stallOrSlowDown(ctx: FaultContext): void {
  const node = pickNode(ctx);
  const durationMs = ctx.random.between(100, 2_500);
  if (ctx.random.chance(0.4)) slowDownDisk(ctx);
  else stallDisk(ctx, node, durationMs);
}

/** After a failed write, the node must stop without retrying, and recover on restart (rule A5 in docs/protocol.md). */
export function failWrites(ctx: FaultContext): void {
  const node = pickNode(ctx);
  const store = ctx.random.pick(['log', 'hard-state', '*']);
  ctx.record(`writes of ${store} fail`, node);
  node.disk.failWrites(store, 'io');
  ctx.schedule(ctx.random.between(100, 1_500), () => {
    node.disk.heal();
    ctx.startNode(node);
  });
}

const KiB = 1024;
const MiB = 1024 * KiB;
/**
 * Amounts of free space to leave: none; too little to open a store; just below the 32 MiB at which a node stops storing
 * blocks; and two amounts at which it keeps replicating, but rejects clients (rule A5).
 */
const freeSpaceLevels = [0, 8 * KiB, 31 * MiB, 33 * MiB, 60 * MiB];

/** Either fails every write with a full disk, or grows an external file until little or no space is free. */
export function fillDisk(ctx: FaultContext): void {
  const node = ctx.random.chance(0.5) ? pickNode(ctx) : (findLeader(ctx) ?? pickNode(ctx));
  const freeBytes = ctx.random.pick([null, ...freeSpaceLevels]);
  ctx.record(freeBytes === null ? 'disk full' : `disk filled but for ${freeBytes} bytes`, node);
  if (freeBytes === null) node.disk.failWrites('*', 'full');
  else node.disk.space.fillTo(freeBytes);
  ctx.schedule(ctx.random.between(50, 1_000), () => ctx.startNode(node));
  ctx.schedule(ctx.random.between(1_000, 10_000), () => {
    node.disk.heal();
    ctx.startNode(node);
  });
}

/** Makes every sync tens of times slower, for long enough that a leader must transfer leadership (rule G3). */
function slowDownDisk(ctx: FaultContext): void {
  const node = ctx.random.chance(0.7) ? (findLeader(ctx) ?? pickNode(ctx)) : pickNode(ctx);
  ctx.record('slow disk', node);
  const minSyncMs = ctx.random.between(40, 120);
  // No outliers: at this latency, one would last so long that the node is still stalled after all faults have ended.
  node.disk.latency = { ...node.disk.latency, syncMs: [minSyncMs, 2 * minSyncMs], slowChance: 0 };
  ctx.schedule(ctx.random.between(10_000, 20_000), () => node.disk.heal());
}

/** The node must keep running, because it keeps unwritten index data in memory and can rebuild it (rule A5). */
export function failIndexWrites(ctx: FaultContext): void {
  const node = pickNode(ctx);
  ctx.record('index not writable', node);
  node.disk.failWrites('index', ctx.random.pick(['io', 'full']));
  ctx.schedule(ctx.random.between(500, 8_000), () => node.disk.heal());
}
