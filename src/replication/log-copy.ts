/**
 * Copies the committed log of a running node, for `quorate backup` and `quorate archive write`. It holds nothing back: no entry, no lock,
 * no write. Deleted traces are not in the copy, even if they are still on the disk.
 */
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { asIndex, type Entry, type LogIndex } from '../raft/types.ts';
import { toStoredMetadata } from '../store/log/log-metadata.ts';
import { NotInLogError } from '../store/log/block-log.ts';
import { encodeEntry } from '../store/log/entry.ts';
import { encodeSegmentHeader } from '../store/log/log-segment.ts';
import { buildBase } from './maintenance/build-base.ts';
import type { RaftNode } from './raft-node.ts';

export interface LogCopy {
  /** The last entry that this node knew to be committed. The copy may end before it. */
  readonly commit: LogIndex;
  /** In the form of log-segment.ts. */
  readonly piece: AsyncGenerator<Uint8Array, void, undefined>;
}

/**
 * The log after entry `after`, as far as this node knows it to be committed; null: from the oldest entry. It ends after
 * about `bytesTarget`, so the caller asks again from there. Rejects with `expired` when retention has deleted an entry
 * after `after`, and with `not-ready` when this node does not have `after` yet.
 */
export async function copyLog(
  node: RaftNode,
  after: LogIndex | null,
  bytesTarget: number = limits.logPieceBytesTarget,
): Promise<LogCopy> {
  const { replica, facts } = node.requireGroup();
  const { log, shown, platform } = node.parts;
  const { commit, configuration, formatLevel } = replica.status;
  const { base } = log;
  if (base === null) throw new QuorateError('not-ready', 'this node has no log yet: ask another node');
  const first = after ?? base.position.index;
  if (first > commit)
    throw new QuorateError(
      'not-ready',
      `this node has the log only up to entry ${commit}, not yet to ${first}: retry later, or ask another node`,
    );
  const read = (from: LogIndex, to: LogIndex): Promise<Entry[]> =>
    shown.readRange(from, to, limits.appendBytesMax, platform.clock.monotonicMs() + limits.readDeadlineMs);
  const readOne = async (index: LogIndex): Promise<Entry> => {
    const [entry] = await read(index, index);
    if (entry === undefined) throw new NotInLogError(`entry ${index} is not in the log any more`);
    return entry;
  };
  const { clusterId } = base;
  const start =
    first === base.position.index
      ? base
      : await buildBase(first, { read: readOne, base, configuration, formatLevel }).catch((error: unknown) => {
          if (!(error instanceof NotInLogError)) throw error;
          throw new QuorateError(
            'expired',
            `the log of this node begins after entry ${log.base?.position.index}: what came after entry ${first} has expired`,
          );
        });
  async function* pieceOf(): LogCopy['piece'] {
    yield encodeSegmentHeader({ ...start, clusterId, facts: toStoredMetadata(facts.current) });
    let bytes = 0;
    for (let next = asIndex(first + 1); next <= commit && bytes < bytesTarget;) {
      const found = await read(next, commit).catch((error: unknown) => {
        // These entries expired meanwhile. What was sent is whole, and the next request is answered `expired`.
        if (error instanceof NotInLogError) return [];
        throw error;
      });
      if (found.length === 0) return;
      for (const entry of found) {
        const record = encodeEntry(entry);
        bytes += record.length;
        yield record;
      }
      next = asIndex(next + found.length);
    }
  }
  return { commit, piece: pieceOf() };
}
