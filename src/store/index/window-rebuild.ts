/**
 * Rebuilds an index window after deleted traces have been purged from its entries. A window depends only on its
 * entries, so nothing of those traces remains. Expired entries cannot be read from the log, so their postings are
 * carried over from the old window. That includes the fingerprints of deleted traces: another tenant may have a trace
 * with the same ID, and a lookup needs the posting to find it in the archive.
 */
import { limits } from '../../common/limits.ts';
import type { Platform } from '../../platform/platform.ts';
import { asIndex, type LogIndex, zeroHash } from '../../raft/types.ts';
import { BlockReader } from '../blocks/block-reader.ts';
import { nonBlockEntry } from '../blocks/indexed-block.ts';
import { Summarizer } from '../blocks/summarizer.ts';
import { getEntryStats } from '../log/entry.ts';
import type { LogReader } from '../log/log-reader.ts';
import { loadBlockAggregates } from './rollup-source.ts';
import { IndexWindow } from './index-window.ts';
import type { Posting } from './postings.ts';
import type { WindowInfo } from './window-list.ts';

export interface WindowRebuildOptions {
  readonly platform: Pick<Platform, 'clock' | 'codec' | 'executor'>;
  readonly entries: Pick<LogReader, 'readRange'>;
  /** The log's base index. All entries through this index have expired. */
  readonly base: LogIndex;
  /** The postings of the existing window. */
  readonly postings: readonly Posting[];
}

export async function rebuildWindow(
  { first, last, timeMs }: WindowInfo,
  { platform, entries, base, postings }: WindowRebuildOptions,
): Promise<IndexWindow> {
  const rebuiltWindow = new IndexWindow(asIndex(first - 1), zeroHash);
  const summarizer = new Summarizer();
  const expiredReferences = postings.flatMap(({ fingerprint, indices }) =>
    indices.filter((index) => index <= base).map((index) => ({ fingerprint, index })),
  );
  const expiredByEntry = Map.groupBy(expiredReferences, ({ index }) => index);
  for (let index = first; index <= last; index = asIndex(index + 1)) {
    if (index <= base) {
      const fingerprints = expiredByEntry.get(index)?.map(({ fingerprint }) => fingerprint) ?? [];
      rebuiltWindow.add(index, zeroHash, { fingerprints, summary: null }, { bytes: 0, timeMs });
      continue;
    }
    // A corrupt entry may have no intact copy anywhere. The read then times out, and the node retries later.
    const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
    const [entry] = await entries.readRange(index, index, 1, deadlineMs);
    if (entry === undefined) throw new Error(`failed to read entry ${index}`);
    if (entry.kind === 'block') {
      const { summary, rollups } = await loadBlockAggregates(entry, summarizer, platform);
      const fingerprints = new BlockReader(entry.payload, platform.codec).fingerprints();
      rebuiltWindow.add(index, entry.hash, { fingerprints, summary, rollups }, getEntryStats(entry));
    } else rebuiltWindow.add(index, entry.hash, nonBlockEntry, getEntryStats(entry));
    await platform.executor.nextTurn();
  }
  return rebuiltWindow;
}
