/**
 * Copies the committed log of a running node, for `quorate backup` and `quorate archive write`. It pins no entries,
 * takes no locks and blocks no writes. Deleted traces are omitted, even if they are still on disk.
 */
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { asIndex, emptyLog, type Entry, type LogIndex } from '../raft/types.ts';
import type { MarkerSnapshot } from '../store/index/marker-snapshot.ts';
import { postingBucketCount } from '../store/index/postings.ts';
import { toStoredMetadata } from '../store/log/log-metadata.ts';
import { NotInLogError } from '../store/log/block-log.ts';
import { encodeEntry } from '../store/log/entry.ts';
import { encodeLogStreamHeader } from '../store/log/log-stream.ts';
import { buildBase } from './maintenance/build-base.ts';
import type { RaftNode } from './raft-node.ts';
import { selectCopyLevel } from './upgrade/copy-level.ts';

export interface LogCopy {
  /** This node's commit index when the copy started. The copy may end before it. */
  readonly commit: LogIndex;
  /** The encoded log stream: a base record followed by consecutive entries (see log-stream.ts). */
  readonly segment: AsyncGenerator<Uint8Array, void, undefined>;
}

/**
 * Copies the committed entries after `afterIndex`, or from the oldest entry if it is null. The copy ends after about
 * `logSegmentBytesTarget`, and the caller continues from there. Rejects with `expired` if retention has deleted one of the
 * entries, and with `not-ready` if this node's log has not reached `afterIndex` yet.
 */
export async function copyLog(
  node: RaftNode,
  afterIndex: LogIndex | null,
  clientFormatLevel = Infinity,
): Promise<LogCopy> {
  const { replica, metadata } = node.requireGroup();
  const { log, filteredLog, platform } = node.context;
  const { commit, configuration, formatLevel } = replica.status;
  const { base } = log;
  if (base === null) throw new QuorateError('not-ready', 'this node has no log yet: try another node');
  const baseIndex = afterIndex ?? base.position.index;
  if (baseIndex > commit)
    throw new QuorateError(
      'not-ready',
      `this node has not committed entry ${baseIndex} yet (commit index is ${commit}): retry later or try another node`,
    );
  const readRange = (first: LogIndex, last: LogIndex): Promise<Entry[]> =>
    filteredLog.readRange(first, last, limits.appendBytesMax, platform.clock.monotonicMs() + limits.readDeadlineMs);
  const { clusterId } = base;
  const segmentBase =
    baseIndex === base.position.index
      ? base
      : await buildBase(baseIndex, { readRange, base, configuration, formatLevel }).catch((error: unknown) => {
          if (!(error instanceof NotInLogError)) throw error;
          throw new QuorateError(
            'expired',
            `entries after ${baseIndex} have expired: this node's log now starts after entry ${log.base?.position.index}`,
          );
        });
  const headerLevel = selectCopyLevel(segmentBase.formatLevel, clientFormatLevel);
  async function* generateSegment(): LogCopy['segment'] {
    const facts = toStoredMetadata(metadata.current);
    yield encodeLogStreamHeader({ ...segmentBase, clusterId, formatLevel: headerLevel, facts });
    let sentBytes = 0;
    for (let nextIndex = asIndex(baseIndex + 1); nextIndex <= commit && sentBytes < limits.logSegmentBytesTarget;) {
      const entries = await readRange(nextIndex, commit).catch((error: unknown) => {
        // These entries have expired in the meantime. The part of the segment that was already sent is valid, and the
        // next request fails with `expired`.
        if (error instanceof NotInLogError) return [];
        throw error;
      });
      if (entries.length === 0) return;
      for (const entry of entries) {
        const encodedEntry = encodeEntry(entry);
        sentBytes += encodedEntry.length;
        yield encodedEntry;
      }
      nextIndex = asIndex(nextIndex + entries.length);
    }
  }
  return { commit, segment: generateSegment() };
}

/** Returns the markers of the traces that have lost spans to retention. Rejects with `not-ready` during a rebuild. */
export async function copyExpiryMarkers(node: RaftNode): Promise<MarkerSnapshot> {
  const { index } = node.requireGroup();
  const through = node.context.log.base?.position.index ?? emptyLog.index;
  const [buckets, isComplete] = [[] as Uint8Array[], !index.lacksMarkers];
  while (buckets.length < postingBucketCount) buckets.push(...(await index.exportMarkers(through, buckets.length)));
  return { through, isComplete, buckets };
}
