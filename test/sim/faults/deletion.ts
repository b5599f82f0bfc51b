/**
 * Scripted faults that could bring a deleted trace back onto a disk. Random faults almost never occur in the required
 * order.
 */
import { asIndex, type LogIndex } from '../../../src/raft/types.ts';
import { decodeEntry, encodeEntry } from '../../../src/store/log/entry.ts';
import { entryKey } from '../../../src/store/log/log-keys.ts';
import type { DeletionClients } from '../deletion-clients.ts';
import type { EntryOnDisk } from '../entry-on-disk.ts';
import { toByteKey } from '../platform/sorted-byte-map.ts';
import { type SimNode, verifiedTailBytes } from '../sim-node.ts';
import { type FaultContext, findLeader } from './context.ts';
import { damageEntry } from './damage.ts';
import { stopCleanly } from './process.ts';

/** Long enough for a deletion, the purger's next poll, a restart and a repair. */
const lagMs = 4_000;
const pollIntervalMs = 100;
const maxPolls = 25;

/**
 * Cuts one follower off from a deletion. Another follower purges its blocks, loses them, and may then repair them from
 * the lagging follower (rule A4 in docs/protocol.md). The lagging follower also receives more spans of the deleted
 * traces.
 */
export function deleteWithLaggingFollower(ctx: FaultContext, deletions: DeletionClients): void {
  const leader = findLeader(ctx);
  const [lagging, node] = ctx.random.shuffle(
    ctx.getVoters().filter((voter) => voter !== leader && voter.store?.ready === true),
  );
  if (ctx.isSuppressed() || leader === undefined || lagging === undefined || node === undefined) return;
  // Stay below the tail that is verified at startup: damage there may truncate the log.
  const maxIndex = Math.min(ctx.getCommitIndex() - 20, node.view.findIndexBeforeTail(3 * verifiedTailBytes));
  const oldEntries = listEntries(node, maxIndex).slice(-40);
  const traces = deletions.findLongLivedTraces(oldEntries.map(({ payload }) => payload));
  if (traces.length === 0) return;
  ctx.record('a deletion that does not reach', lagging);
  ctx.suppressFaults(lagMs);
  ctx.links.cut(leader.id, lagging.id);
  ctx.schedule(lagMs, () => ctx.links.heal());
  ctx.schedule(lagMs - ctx.random.between(0, 500), () => deletions.resend(lagging.id, traces));
  deletions.deleteNow(leader.id, traces);
  const damageRewrittenEntries = (): boolean => {
    const rewritten = oldEntries.filter(({ index, payload }) => {
      const current = node.view.entry(index);
      return current !== null && current.payload.length < payload.length && ctx.atlas.canLoseEntry(node, index);
    });
    if (rewritten.length === 0 || !node.reportsPurged) return false;
    ctx.record(`rewritten entries ${rewritten.map(({ index }) => index).join(' ')} damaged`, node);
    for (const { index } of rewritten) damageEntry(ctx, node, index);
    // Without a restart, the node would repair the entries from memory.
    node.crash('process');
    ctx.schedule(ctx.random.between(20, 200), () => ctx.startNode(node));
    return true;
  };
  const poll = (remaining: number): void => {
    if (remaining > 0 && !damageRewrittenEntries()) ctx.schedule(pollIntervalMs, () => poll(remaining - 1));
  };
  poll(maxPolls);
}

/**
 * Called when spans of an already deleted trace have been committed. Stops a node before it has purged their block. A
 * clean stop flushes the index, so the node will not encounter the block by applying it again.
 */
export function stopBeforePurge(ctx: FaultContext): void {
  const node = ctx.random.pick(ctx.getVoters());
  ctx.schedule(ctx.random.between(20, 200), () => {
    if (!ctx.isSuppressed() && !node.isStopping) stopCleanly(ctx, node);
  });
}

/**
 * Puts the original payload back into an entry that a purge has rewritten, with a valid record checksum. The entry
 * still has the hash of its purged payload. Only that hash reveals the damage, and only the scrub checks it
 * (invariant X7 in test/sim/invariants.ts).
 */
export function restoreOriginalPayload(
  ctx: FaultContext,
  getOriginalPayload: (index: LogIndex) => Uint8Array | undefined,
): void {
  const node = ctx.random.pick(ctx.getVoters());
  const rewritten = listEntries(node, ctx.getCommitIndex()).filter(
    ({ index, isRewritten }) => isRewritten && ctx.atlas.canLoseEntry(node, index),
  );
  if (rewritten.length === 0) return;
  const { index } = ctx.random.pick(rewritten);
  const [log, key] = [node.disk.keyValue('log'), toByteKey(entryKey(index))];
  const [record, payload] = [log.contents.get(key), getOriginalPayload(index)];
  if (record === undefined || payload === undefined) return;
  ctx.record(`entry ${index} has its former payload`, node);
  ctx.atlas.holes.add(`${node.id} ${index}`);
  log.corruptValue(key, encodeEntry({ ...decodeEntry(record, index), payload }));
}

/** Returns the intact entries on the node's disk, up to `last`. */
function listEntries({ view }: SimNode, last: number): readonly EntryOnDisk[] {
  const { base } = view;
  return Array.from({ length: Math.max(0, last - base) }, (_, n) => view.entry(asIndex(base + 1 + n)) ?? []).flat();
}
