/**
 * Faults that lose or corrupt stored data. `FaultAtlas` limits them, so that every committed entry stays recoverable.
 */
import { asIndex } from '../../../src/raft/types.ts';
import { hardStateSlots } from '../../../src/store/log/hard-state.ts';
import { entriesEndKey, entryKey } from '../../../src/store/log/log-keys.ts';
import { packKey } from '../../../src/store/packs/pack-catalog.ts';
import { describePack, type EntryRange } from '../../../src/store/packs/pack-format.ts';
import { packStoreName } from '../../../src/store/packs/pack-store.ts';
import { listIndexes } from '../pack-view.ts';
import { toByteKey } from '../platform/sorted-byte-map.ts';
import type { SimNode } from '../sim-node.ts';
import { verifiedTailBytes } from '../sim-node.ts';
import { pickNode, type FaultContext } from './context.ts';
import { crash } from './process.ts';

const entryRange = { gte: entryKey(0), lt: entriesEndKey };

/** Maximum time for the peers to reject a node whose hard state was rolled back. */
const rejectionTimeoutMs = 3_000;

/**
 * Undoes the writes with which `node` has just replaced conflicting entries. The old entries return, intact and
 * correctly chained, under a hard state that may already mark their replacements as committed.
 */
export function restoreReplacedEntries(ctx: FaultContext, node: SimNode): void {
  if (!ctx.random.chance(0.8)) return;
  ctx.schedule(ctx.random.between(5, 60), () =>
    damageIfAllowed(ctx, 'replaced entries back', node, () => node.disk.truncateWal('log', 1 + ctx.random.below(6))),
  );
}

/** Crashes a node, damages its disk and restarts it, if the fault atlas allows that. */
export function damageIfAllowed(ctx: FaultContext, description: string, node: SimNode, damage: () => void): void {
  if (ctx.isSuppressed() || !ctx.atlas.canDamage([node])) return;
  ctx.record(description, node);
  node.crash(ctx.random.chance(0.5) ? 'power' : 'process');
  (ctx.atlas.isPotentialVoter(node) ? ctx.atlas.damaged : ctx.atlas.damagedNonVoters).add(node.id);
  ctx.atlas.everDamaged.add(node.id);
  damage();
  ctx.schedule(ctx.random.between(20, 1_500), () => ctx.startNode(node));
}

export function damageLog(ctx: FaultContext): void {
  const node = pickNode(ctx);
  const [description, damage] = ctx.random.pick<[string, () => void]>([
    ['log cut', () => node.disk.truncateWal('log')],
    ['batch of the log vanished', () => node.disk.dropBatch('log')],
    ['bit of the log flipped', () => node.disk.flipBit('log')],
    ['table of the log lost', () => node.disk.loseTable('log', entryRange)],
    ['value of the log garbled', () => node.disk.garble('log', entryRange)],
  ]);
  damageIfAllowed(ctx, description, node, damage);
}

/**
 * Corrupts an old committed entry, below the tail that is verified at startup. The damage is found when the entry is
 * read, and repaired from a peer (rule A4 in docs/protocol.md).
 */
export function damageOldEntry(ctx: FaultContext): void {
  const node = pickNode(ctx);
  // Stay well below the verified tail: damage there may truncate the log, which is a different fault.
  const maxIndex = Math.min(ctx.getCommitIndex() - 20, node.view.findIndexBeforeTail(3 * verifiedTailBytes));
  const { base } = node.view;
  if (maxIndex <= base) return;
  if (ctx.random.chance(0.3)) return damageExpiringEntries(ctx, node, maxIndex);
  const index = base + 1 + ctx.random.below(maxIndex - base);
  if (!ctx.atlas.canLoseEntry(node, index)) return;
  ctx.record(`entry ${index} damaged`, node);
  damageEntry(ctx, node, index);
  // The damage is found either by the running process or after a restart.
  if (ctx.random.chance(0.5)) crash(ctx, node, 'process');
}

/**
 * Corrupts several entries that are about to expire, and slows the disk, so that trims race with their repair (rule
 * E1).
 */
function damageExpiringEntries(ctx: FaultContext, node: SimNode, maxIndex: number): void {
  const { base } = node.view;
  const count = Math.min(4 + ctx.random.below(8), maxIndex - base);
  const indices = Array.from({ length: count }, (_, n) => base + 1 + n).filter((index) =>
    ctx.atlas.canLoseEntry(node, index),
  );
  if (indices.length === 0) return;
  ctx.record(`entries ${indices.join(' ')} damaged`, node);
  for (const index of indices) damageEntry(ctx, node, index);
  const minSyncMs = ctx.random.between(100, 300);
  node.disk.latency = { ...node.disk.latency, syncMs: [minSyncMs, 2 * minSyncMs], slowChance: 0 };
  ctx.schedule(ctx.random.between(3_000, 8_000), () => node.disk.heal());
}

/**
 * Corrupts one entry of a running node, which only the scrub will read again (invariant X7 in test/sim/invariants.ts).
 */
export function damageUnreadEntry(ctx: FaultContext): void {
  const node = ctx.random.pick(ctx.getVoters());
  const { base } = node.view;
  if (ctx.getCommitIndex() <= base) return;
  const index = base + 1 + ctx.random.below(ctx.getCommitIndex() - base);
  if (!ctx.atlas.canLoseEntry(node, index)) return;
  ctx.record(`entry ${index} damaged`, node);
  damageEntry(ctx, node, index);
}

/** Corrupts the record of an entry, or the pack that holds it. */
export function damageEntry(ctx: FaultContext, node: SimNode, index: number): void {
  const pack = node.view.packs.find(asIndex(index));
  if (pack !== null) {
    for (const packed of listIndexes(pack)) ctx.atlas.holes.add(`${node.id} ${packed}`);
    ctx.record(`${describePack(pack)} damaged`, node);
    corruptPack(ctx, node, pack);
    return;
  }
  ctx.atlas.holes.add(`${node.id} ${index}`);
  node.disk.flipBit('log', { gte: entryKey(asIndex(index)), lt: entryKey(asIndex(index + 1)) });
}

/** Flips a bit of a stored pack, truncates it, or removes it. */
export function corruptPack({ random }: FaultContext, node: SimNode, range: EntryRange): void {
  const [packStore, key] = [node.disk.keyValues.get(packStoreName), toByteKey(packKey(range))];
  const stored = packStore?.contents.get(key);
  if (packStore === undefined || stored === undefined || stored.length === 0) return;
  const kind = random.pick(['flip', 'flip', 'truncate', 'remove']);
  const bytes = new Uint8Array(kind === 'truncate' ? stored.subarray(0, random.below(stored.length)) : stored);
  if (kind === 'flip') random.flipBit(bytes);
  if (kind === 'remove') packStore.dropNewestWrites(new Map([[key, Infinity]]));
  else packStore.corruptValue(key, bytes);
}

/**
 * Corrupts one copy of the hard state; the other copy must suffice. If earlier damage has left no other copy, the slot
 * is restored.
 */
export function damageHardState(ctx: FaultContext): void {
  const node = pickNode(ctx);
  damageIfAllowed(ctx, 'copy of the hard state damaged', node, () => {
    const counter = node.view.hardStateCounter;
    const wasDamaged = node.disk.isDamaged('hard-state');
    const slot = ctx.random.below(hardStateSlots.slotCount);
    const original = node.disk.readSlot('hard-state', slot, hardStateSlots.slotBytes);
    destroySlot(ctx, node, slot);
    if (original !== null && wasDamaged && node.view.hardStateCounter !== counter)
      node.disk.overwriteSlot('hard-state', slot, original);
  });
}

/** Overwrites the whole slot: a single flipped bit would usually hit padding. */
function destroySlot({ random }: FaultContext, node: SimNode, slot: number): void {
  const { slotBytes } = hardStateSlots;
  node.disk.overwriteSlot('hard-state', slot, random.pick([new Uint8Array(slotBytes), random.bytes(slotBytes)]));
}

/** An index that does not match its log must never be used (invariant X2). */
export function damageIndex(ctx: FaultContext): void {
  const node = pickNode(ctx);
  const [description, damage] = ctx.random.pick<[string, () => void]>([
    ['index cut', () => node.disk.truncateWal('index')],
    ['batch of the index vanished', () => node.disk.dropBatch('index')],
    ['bit of the index flipped', () => node.disk.flipBit('index')],
    ['table of the index lost', () => node.disk.loseTable('index')],
    ['value of the index garbled', () => node.disk.garble('index')],
    ['value of the index misplaced', () => node.disk.misplace('index')],
    ['part of the index hidden', () => node.disk.hideKeys('index')],
    ['part of the index unreadable', () => node.disk.failReads('index')],
    ['index refuses to open', () => node.disk.failOpen('index')],
    ['index lost', () => node.disk.loseStore('index')],
  ]);
  // The index can be rebuilt, so any number of nodes may lose theirs.
  damageWhileDown(ctx, description, node, damage);
}

/** Crashes a node, damages its disk and restarts it, without consulting the fault atlas. */
export function damageWhileDown(ctx: FaultContext, description: string, node: SimNode, damage: () => void): void {
  ctx.record(description, node);
  node.crash(ctx.random.chance(0.5) ? 'power' : 'process');
  damage();
  ctx.schedule(ctx.random.between(20, 1_500), () => ctx.startNode(node));
}

export function loseLog(ctx: FaultContext): void {
  const node = pickNode(ctx);
  damageIfAllowed(ctx, 'log lost', node, () => node.disk.loseStore('log'));
}

/**
 * Without its hard state, the node becomes a new replica, which is not a voter. It must join as a learner and replace
 * its old replica (rules A3, B2).
 */
export function loseHardState(ctx: FaultContext): void {
  const node = pickNode(ctx);
  damageIfAllowed(ctx, 'hard state lost', node, () => {
    ctx.atlas.markVoterLost(node);
    if (ctx.random.chance(0.5)) node.disk.slotFiles.delete('hard-state');
    else for (let slot = 0; slot < hardStateSlots.slotCount; slot += 1) destroySlot(ctx, node, slot);
  });
}

/**
 * Rolls the hard state back, so that its write counter is lower than the one that the peers have seen. The peers must
 * reject the node, which must then stop (rule A3). They keep the counter only in memory, so other faults are suppressed
 * until the node has been rejected.
 */
export function rollBackHardState(ctx: FaultContext): void {
  const node = pickNode(ctx);
  const others = ctx.getVoters().filter((other) => other !== node);
  if (
    !ctx.getVoters().includes(node) ||
    !others.every(({ store, disk }) => store?.ready === true && disk.writeErrors.size === 0)
  )
    return;
  const observedCounter = ctx.getObservedCounter(node);
  // Skip a disk with too few writes to roll back, and one that was replaced after the peers received its counter.
  if (observedCounter < 4 || node.view.hardStateCounter < observedCounter || !ctx.atlas.canDamage([node])) return;
  node.crash('process');
  node.disk.revertSlotWrites('hard-state', Math.max(1, node.view.hardStateCounter - observedCounter + 1));
  if (node.view.hardStateCounter >= observedCounter) {
    // A write that was in flight has survived in the other half of the file, so the hard state was not rolled back.
    ctx.startNode(node);
    return;
  }
  ctx.record('hard state rolled back', node);
  ctx.suppressFaults(rejectionTimeoutMs);
  // Cancel any crash that an earlier fault has armed on the peers.
  for (const { boot } of others) boot?.process.armCrashPoint(Infinity, () => undefined);
  ctx.atlas.damaged.add(node.id);
  ctx.atlas.lostVoters.add(node.id);
  node.start();
  ctx.atlas.banned.add(node.id);
  ctx.schedule(rejectionTimeoutMs, () => {
    if (node.store?.cluster.replicaStatus?.leader != null)
      ctx.reportViolation(`W4: ${node.id} restarted with a rolled-back hard state, but was not rejected`);
    node.crash('process');
  });
}

export function replaceDisk(ctx: FaultContext): void {
  const node = pickNode(ctx);
  damageIfAllowed(ctx, 'disk replaced', node, () => {
    ctx.atlas.markVoterLost(node);
    ctx.onLocalLogLost(node);
    node.disk.wipe();
  });
}
