/** What can bring a deleted trace back to a disk. Chance alone hardly ever puts these steps in the right order. */
import { asIndex, type LogIndex } from '../../../src/raft/types.ts';
import { decodeEntry, encodeEntry } from '../../../src/store/log/entry.ts';
import { entryKey } from '../../../src/store/log/log-keys.ts';
import type { DeletionClients } from '../deletion-clients.ts';
import type { EntryOnDisk } from '../disk-view.ts';
import { toByteKey } from '../platform/ordered-bytes.ts';
import { type SimNode, verifiedTailBytes } from '../sim-node.ts';
import { type FaultContext, leaderOf } from './context.ts';
import { damageEntry } from './damage.ts';
import { cleanStop } from './process.ts';

/** For a deletion, the next look of the cleaner, a start and a repair. */
const behindMs = 4_000;
const pollIntervalMs = 100;
const looksMax = 25;

/**
 * One follower does not hear of a deletion. Another one cleans its blocks, loses them, and may get them back from the first (rule A4). The
 * first one also takes more spans of these traces.
 */
export function deleteWithOneBehind(f: FaultContext, deletions: DeletionClients): void {
  const leader = leaderOf(f);
  const [behind, node] = f.random.shuffle(f.voters().filter((one) => one !== leader && one.store?.ready === true));
  if (f.isQuiet() || leader === undefined || behind === undefined || node === undefined) return;
  // An open must not look there: a fault of the tail may end the log.
  const newest = Math.min(f.committed() - 20, node.view.newestBelow(3 * verifiedTailBytes));
  const old = entriesOf(node, newest).slice(-40);
  const traceIds = deletions.lastingIn(old.map(({ payload }) => payload));
  if (traceIds.length === 0) return;
  f.note('a deletion that does not reach', behind);
  f.quiet(behindMs);
  f.links.cut(leader.id, behind.id);
  f.later(behindMs, () => f.links.heal());
  f.later(behindMs - f.random.between(0, 500), () => deletions.sendAgain(behind.id, traceIds));
  deletions.deleteNow(leader.id, traceIds);
  const loseRewritten = (): boolean => {
    const rewritten = old.filter(({ index, payload }) => {
      const now = node.view.entry(index);
      return now !== null && now.payload.length < payload.length && f.atlas.mayLoseEntry(node, index);
    });
    if (rewritten.length === 0 || !node.saysClean) return false;
    f.note(`rewritten entries ${rewritten.map(({ index }) => index).join(' ')} damaged`, node);
    for (const { index } of rewritten) damageEntry(f, node, index);
    // Otherwise it repairs them from its memory.
    node.crash('process');
    f.later(f.random.between(20, 200), () => f.start(node));
    return true;
  };
  const look = (left: number): void => {
    if (left > 0 && !loseRewritten()) f.later(pollIntervalMs, () => look(left - 1));
  };
  look(looksMax);
}

/** A node stops before it has cleaned a block that came after the deletion. It flushes its index, so it does not apply the block again. */
export function stopBeforeCleaning(f: FaultContext): void {
  const node = f.random.pick(f.voters());
  f.later(f.random.between(20, 200), () => {
    if (!f.isQuiet() && !node.stopping) cleanStop(f, node);
  });
}

/**
 * A rewritten entry of a node that runs has its former payload under the new mark, and the checksum of the record is right. So only the hash in
 * the mark shows the damage, and only the scrub looks at that (invariant X7).
 */
export function mixUpPayload(f: FaultContext, original: (index: LogIndex) => Uint8Array | undefined): void {
  const node = f.random.pick(f.voters());
  const rewritten = entriesOf(node, f.committed()).filter(
    ({ index, isRewritten }) => isRewritten && f.atlas.mayLoseEntry(node, index),
  );
  if (rewritten.length === 0) return;
  const { index } = f.random.pick(rewritten);
  const [log, key] = [node.disk.keyValue('log'), toByteKey(entryKey(index))];
  const [record, payload] = [log.contents.get(key), original(index)];
  if (record === undefined || payload === undefined) return;
  f.note(`entry ${index} has its former payload`, node);
  f.atlas.holes.add(`${node.id} ${index}`);
  log.corruptValue(key, encodeEntry({ ...decodeEntry(record, index), payload }));
}

/** The whole entries on the disk of `node`, up to `last`. */
function entriesOf({ view }: SimNode, last: number): readonly EntryOnDisk[] {
  const { base } = view;
  return Array.from({ length: Math.max(0, last - base) }, (_, n) => view.entry(asIndex(base + 1 + n)) ?? []).flat();
}
