/**
 * Reads the blocks in the minute before and after an archive range. A trace's retention period (--archive-keep) also
 * depends on its spans in these blocks, so that both halves of a trace that crosses a file boundary are kept as long as
 * any of its services requires.
 *
 * If no spans arrived in the first minute of a range, the minute before it is ignored. The result depends only on the
 * log, so it is the same on every node, and these blocks do not expire while they are needed (rule J1 in
 * docs/protocol.md).
 */
import { asIndex, type Entry, type LogIndex } from '../raft/types.ts';
import type { WindowInfo } from '../store/index/window-list.ts';
import { hasBlockWithin } from '../replication/maintenance/archive-lookback.ts';
import type { ArchiveRange } from './range-splitter.ts';

export interface AdjacentBlockOptions {
  readonly marginMs: number;
  /** The archive starts after this entry. */
  readonly archiveStartIndex: LogIndex;
  /** The log starts after this entry. */
  readonly baseIndex: LogIndex;
  readonly windows: readonly WindowInfo[];
  /** Returns a batch of entries that starts at `first`. */
  readonly readEntries: (first: LogIndex, last: LogIndex) => Promise<readonly Entry[]>;
  /** Streams the block entries in [fromIndex, last]. */
  readonly readBlocks: (fromIndex: LogIndex, last: LogIndex) => AsyncIterable<readonly Entry[]>;
}

export async function* readAdjacentBlocks(
  { first, last, seenTo, settings }: Omit<ArchiveRange, 'dueAtMs'>,
  { marginMs, archiveStartIndex, baseIndex, windows, readEntries, readBlocks }: AdjacentBlockOptions,
): AsyncGenerator<readonly Entry[], void, undefined> {
  if (settings.keep.length === 0) return;
  if (await hasBlockWithin(first, last, marginMs, readEntries)) {
    const fromMs = ((await readEntries(first, first))[0]?.timeMs ?? 0) - marginMs;
    // Trace index windows differ between nodes, so they are used only to skip reads and never affect the result.
    const lastSkippedIndex = windows.findLast((window) => window.last < first && window.timeMs <= fromMs)?.last ?? 0;
    for await (const batch of readBlocks(
      asIndex(Math.max(archiveStartIndex, baseIndex, lastSkippedIndex) + 1),
      asIndex(first - 1),
    ))
      yield batch.filter(({ timeMs }) => timeMs > fromMs);
  }
  yield* readBlocks(asIndex(last + 1), seenTo);
}
