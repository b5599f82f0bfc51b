/**
 * Rebuilds the trace index of a stopped node from its log, up to the commit index in the hard state. Later entries are
 * not known to be committed, and the next start applies them. The rebuild can be interrupted at any time: the flushed
 * part is a valid trace index, and the next start continues from there. The node never reapplies the indexed entries,
 * so each flush must store their log metadata, which includes the archive's state and its legal holds (rule H3 in
 * docs/protocol.md).
 */
import { PackedLogStore } from '../store/packs/packed-log-store.ts';
import { localStoreNames } from '../replication/ap/local-log.ts';
import { computeWindowBounds } from '../replication/maintenance/retention.ts';
import { limits } from '../common/limits.ts';
import type { Platform } from '../platform/platform.ts';
import { asIndex, type Entry, type LogIndex } from '../raft/types.ts';
import { BlockLog } from '../store/log/block-log.ts';
import { Summarizer } from '../store/blocks/summarizer.ts';
import { readIndexedBlock } from '../store/blocks/indexed-block.ts';
import { CorruptEntryError } from '../store/storage-errors.ts';
import { getEntryStats } from '../store/log/entry.ts';
import type { HardState } from '../store/log/hard-state.ts';
import { LogMetadataTracker, toStoredMetadata } from '../store/log/log-metadata.ts';
import type { ExpiryMarkers } from '../store/index/expiry-markers.ts';
import { selectRollupFormat } from '../store/index/window-rollups.ts';
import { TraceIndex, type TraceIndexOptions } from '../store/index/trace-index.ts';
import { openIndexStore } from '../store/index/index-store.ts';
import { readStoredHardState } from './stored-state.ts';

export interface ReindexOptions {
  readonly platform: Platform;
  readonly onProgress?: (index: LogIndex, last: LogIndex) => void;
  /** Checked between batches. */
  readonly shouldStop: () => boolean;
  /** The maximum number of entries in a batch. */
  readonly batchSize?: number;
  /** All expiry markers of the log, which cannot be derived from it. */
  readonly markers?: ExpiryMarkers;
  /** Overrides the default limits of the trace index. */
  readonly indexOptions?: Pick<TraceIndexOptions, 'windowBytes' | 'maxFilterBytes'>;
}

export interface ReindexResult {
  readonly indexedTo: LogIndex;
  /** The last entry that a complete run indexes. */
  readonly last: LogIndex;
}

/** Rejects if the directory is in use, or if its log is missing, incomplete or corrupt. */
export async function reindexDirectory(options: ReindexOptions): Promise<ReindexResult> {
  const { disk } = options.platform;
  const kvStore = await PackedLogStore.open(options.platform);
  const hardState = await readStoredHardState(disk);
  const durableTail = hardState && { tail: hardState.promised, commit: hardState.commit };
  let log: BlockLog;
  try {
    log = await BlockLog.open({ kvStore, packs: kvStore, durableTail });
  } catch (error) {
    await kvStore.close();
    throw error;
  }
  try {
    if (hardState === null || log.base === null || !(await log.contains(hardState.promised)))
      throw new Error(
        'the log is missing entries that this node acknowledged: start the node, which will fetch them from its peers and rebuild its index',
      );
    // The next start rebuilds the index of the local log from its remaining blocks.
    await disk.destroyKeyValue(localStoreNames.index);
    return await replayLog(log, hardState, options);
  } catch (error) {
    if (!(error instanceof CorruptEntryError)) throw error;
    throw new Error(`${error.message}; start the node, which will fetch the entry from a peer and rebuild its index`, {
      cause: error,
    });
  } finally {
    await log.close();
  }
}

async function replayLog(
  log: BlockLog,
  { incarnation, commit, formatLevel }: HardState,
  { platform, onProgress, shouldStop, batchSize = Infinity, markers, indexOptions }: ReindexOptions,
): Promise<ReindexResult> {
  const { disk, clock, executor, codec } = platform;
  if (log.base === null) throw new Error('this data directory has no log, so there is nothing to index');
  const { clusterId, position, facts } = log.base;
  const metadata = new LogMetadataTracker();
  metadata.merge(facts);
  const traceIndex = await TraceIndex.open({
    ...indexOptions,
    openStore: () => openIndexStore(disk, 'index'),
    destroyStore: () => disk.destroyKeyValue('index'),
    clock,
    executor,
    codec,
    clusterId,
    incarnation,
    getRollupFormat: () => selectRollupFormat({ formatLevel }),
    metadata: (lastIndex) => toStoredMetadata(metadata.snapshotAt(lastIndex)),
  });
  const shouldCloseWindowBefore = createWindowSplitter();
  const summarizer = new Summarizer();
  const last = asIndex(Math.max(position.index, Math.min(commit, log.last.index)));
  try {
    await traceIndex.reset({ applied: position.index, hash: position.hash });
    if (markers !== undefined) traceIndex.importMarkers(markers, { isComplete: true });
    while (traceIndex.applied < last && !shouldStop()) {
      const previousFlushedIndex = traceIndex.flushed;
      const batchEndIndex = asIndex(Math.min(last, traceIndex.applied + batchSize));
      for (const entry of await log.readRange(asIndex(traceIndex.applied + 1), batchEndIndex, limits.appendBytesMax)) {
        if (shouldCloseWindowBefore(entry)) await traceIndex.flush();
        metadata.apply(entry);
        const block = readIndexedBlock(entry, { codec, summarizer });
        traceIndex.apply(entry.index, entry.hash, block, getEntryStats(entry));
      }
      await traceIndex.maybeFlush();
      if (traceIndex.flushed !== previousFlushedIndex) await traceIndex.updater.writeDueSignatures();
      onProgress?.(traceIndex.applied, last);
      await executor.nextTurn();
    }
    return { indexedTo: traceIndex.applied, last };
  } finally {
    await traceIndex.close();
  }
}

/**
 * Returns a function that takes each entry in order, and returns true if the entry must start a new window.
 *
 * Retention expires whole windows, so each window must be a small fraction of the retention limits. The limits are not
 * stored in the data directory. The log is normally within them, so the time span and size of the blocks read so far
 * are used as lower bounds. The number of extra windows grows only logarithmically with the log.
 */
function createWindowSplitter(): (entry: Entry) => boolean {
  let firstBlockMs: number | undefined;
  let totalBytes = 0;
  let windowStart = { timeMs: 0, totalBytes };
  return (entry) => {
    const { timeMs, bytes } = getEntryStats(entry);
    if (entry.kind === 'block') firstBlockMs ??= timeMs;
    if (firstBlockMs === undefined) return false;
    const { windowMs, windowBytes } = computeWindowBounds({ ageMs: timeMs - firstBlockMs, bytes: totalBytes });
    const isFull = timeMs - windowStart.timeMs > windowMs || totalBytes - windowStart.totalBytes >= windowBytes;
    if (isFull) windowStart = { timeMs, totalBytes };
    totalBytes += bytes;
    return isFull;
  };
}
