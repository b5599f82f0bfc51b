/**
 * Rebuilds the index of a stopped node from its log, up to the commit index in the hard state. Later entries are not
 * known to be committed, and the next start applies them. The rebuild can be interrupted at any time: the flushed part
 * is a valid index, and the next start continues from there.
 */
import { PackedLogStore } from '../../store/packs/packed-log-store.ts';
import { localStoreNames } from '../../replication/ap/local-log.ts';
import { limits } from '../../common/limits.ts';
import type { Platform } from '../../platform/platform.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { BlockLog } from '../../store/log/block-log.ts';
import { Summarizer } from '../../store/blocks/summarizer.ts';
import { readIndexedBlock } from '../../store/blocks/indexed-block.ts';
import { CorruptEntryError } from '../../store/storage-errors.ts';
import { getEntryStats } from '../../store/log/entry.ts';
import type { HardState } from '../../store/log/hard-state.ts';
import { TraceIndex, type TraceIndexOptions } from '../../store/index/trace-index.ts';
import { openIndexStore } from '../../store/index/trace-indexer.ts';
import { readStoredHardState } from './stored-state.ts';

export interface ReindexOptions {
  readonly platform: Platform;
  readonly onProgress?: (index: LogIndex, last: LogIndex) => void;
  /** Checked between batches. */
  readonly shouldStop: () => boolean;
  /** The maximum number of entries in a batch. */
  readonly batchSize?: number;
  /** Overrides the default limits of the index. */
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
  const state = await readStoredHardState(disk);
  const durableTail = state && { tail: state.promised, commit: state.commit };
  let log: BlockLog;
  try {
    log = await BlockLog.open({ kvStore, packs: kvStore, durableTail });
  } catch (error) {
    await kvStore.close();
    throw error;
  }
  try {
    if (state === null || log.base === null || !(await log.contains(state.promised)))
      throw new Error(
        'the log is missing entries that this node acknowledged: start the node, which will fetch them from its peers and rebuild its index',
      );
    // The next start rebuilds the index of the local log from its remaining blocks.
    await disk.destroyKeyValue(localStoreNames.index);
    return await replayLog(log, state, options);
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
  { incarnation, commit }: HardState,
  { platform, onProgress, shouldStop, batchSize = Infinity, indexOptions }: ReindexOptions,
): Promise<ReindexResult> {
  const { disk, clock, executor, codec } = platform;
  if (log.base === null) throw new Error('this data directory has no log, so there is nothing to index');
  const { clusterId, position } = log.base;
  const traceIndex = await TraceIndex.open({
    ...indexOptions,
    openStore: () => openIndexStore(disk, 'index'),
    destroyStore: () => disk.destroyKeyValue('index'),
    clock,
    executor,
    codec,
    clusterId,
    incarnation,
  });
  const summarizer = new Summarizer();
  const last = asIndex(Math.max(position.index, Math.min(commit, log.last.index)));
  try {
    await traceIndex.reset({ applied: position.index, hash: position.hash });
    while (traceIndex.applied < last && !shouldStop()) {
      const batchEndIndex = asIndex(Math.min(last, traceIndex.applied + batchSize));
      for (const entry of await log.readRange(asIndex(traceIndex.applied + 1), batchEndIndex, limits.appendBytesMax)) {
        const block = readIndexedBlock(entry, { codec, summarizer, alwaysSummarize: true });
        traceIndex.apply(entry.index, entry.hash, block, getEntryStats(entry));
      }
      if (await traceIndex.maybeFlush()) await traceIndex.updater.writeDueSignatures();
      onProgress?.(traceIndex.applied, last);
      await executor.nextTurn();
    }
    return { indexedTo: traceIndex.applied, last };
  } finally {
    await traceIndex.close();
  }
}
