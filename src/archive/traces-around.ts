/**
 * The spans beside a file, which also say how long its traces are kept (--archive-keep): so a trace across the edge of two files is whole
 * in the archive for as long as one of its services needs. They are those of the minute before and after the edge. If no spans came in the
 * minute after an edge, the file does not look back. All this depends only on the log, and retention leaves these spans (rule J1).
 */
import { asIndex, type Entry, type LogIndex } from '../raft/types.ts';
import type { WindowSeen } from '../store/index/window-list.ts';
import { spansFollow } from '../replication/maintenance/spans-follow.ts';
import type { FileRange } from './next-files.ts';

export interface AroundOptions {
  readonly aroundMs: number;
  /** The archive begins after this entry. */
  readonly begins: LogIndex;
  /** The log begins after this entry. */
  readonly base: LogIndex;
  readonly windows: readonly WindowSeen[];
  /** Some entries from the first one on. */
  readonly read: (first: LogIndex, last: LogIndex) => Promise<readonly Entry[]>;
  /** Entries with spans, up to `last`. */
  readonly blocks: (from: LogIndex, last: LogIndex) => AsyncIterable<readonly Entry[]>;
}

export async function* blocksAround(
  { first, last, seenTo, settings }: Omit<FileRange, 'dueMs'>,
  { aroundMs, begins, base, windows, read, blocks }: AroundOptions,
): AsyncGenerator<readonly Entry[], void, undefined> {
  if (settings.keep.length === 0) return;
  if (await spansFollow(first, last, aroundMs, read)) {
    const fromMs = ((await read(first, first))[0]?.timeMs ?? 0) - aroundMs;
    // Windows differ between nodes, so they only save reading.
    const older = windows.findLast((window) => window.last < first && window.timeMs <= fromMs)?.last ?? 0;
    for await (const some of blocks(asIndex(Math.max(begins, base, older) + 1), asIndex(first - 1)))
      yield some.filter(({ timeMs }) => timeMs > fromMs);
  }
  yield* blocks(asIndex(last + 1), seenTo);
}
