/**
 * Makes a window of the index again, after deleted traces were taken out of its entries. A window depends only on its entries, so nothing
 * of these traces is left. Entries that have expired are no longer in the log: there, the index keeps what it knew of all other traces.
 */
import { limits } from '../../common/limits.ts';
import type { Platform } from '../../platform/platform.ts';
import { asIndex, type LogIndex, zeroHash } from '../../raft/types.ts';
import { BlockReader } from '../blocks/block-reader.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import { Summarizer } from '../blocks/summarizer.ts';
import { getEntryStats } from '../log/entry.ts';
import type { LogReader } from '../log/log-reader.ts';
import { countedBlock } from './counted-blocks.ts';
import { IndexWindow } from './index-window.ts';
import type { Posting } from './postings.ts';
import type { WindowSeen } from './window-list.ts';

export interface RemakingOptions {
  readonly platform: Pick<Platform, 'clock' | 'codec' | 'executor'>;
  readonly entries: Pick<LogReader, 'readRange'>;
  /** All entries up to this one have expired. */
  readonly base: LogIndex;
  /** What the window says of its traces now. */
  readonly postings: readonly Posting[];
  readonly isDeleted: (fingerprint: Fingerprint) => boolean;
}

export async function remadeWindow(
  { first, last, timeMs }: WindowSeen,
  { platform, entries, base, postings, isDeleted }: RemakingOptions,
): Promise<IndexWindow> {
  const remade = new IndexWindow(asIndex(first - 1), zeroHash);
  const summariser = new Summarizer();
  const expired = tracesByEntry(postings, base, isDeleted);
  for (let index = first; index <= last; index = asIndex(index + 1)) {
    if (index <= base) {
      remade.add(index, zeroHash, { fingerprints: expired.get(index) ?? [], summary: null }, { bytes: 0, timeMs });
      continue;
    }
    // A damaged entry may have no other copy. Then this fails, and the node tries again later.
    const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
    const [entry] = await entries.readRange(index, index, 1, deadlineMs);
    if (entry === undefined) throw new Error(`entry ${index} was not read`);
    if (entry.kind === 'block') {
      const { summary, rows } = await countedBlock(entry, summariser, platform);
      const fingerprints = new BlockReader(entry.payload, platform.codec).fingerprints();
      remade.add(index, entry.hash, { fingerprints, summary }, getEntryStats(entry));
      remade.addRows(index, rows);
    } else remade.add(index, entry.hash, { fingerprints: [], summary: null }, getEntryStats(entry));
    await platform.executor.nextTurn();
  }
  return remade;
}

function tracesByEntry(
  postings: readonly Posting[],
  base: LogIndex,
  isDeleted: (fingerprint: Fingerprint) => boolean,
): ReadonlyMap<LogIndex, readonly Fingerprint[]> {
  const traces = new Map<LogIndex, Fingerprint[]>();
  for (const { fingerprint, indices } of postings) {
    if (isDeleted(fingerprint)) continue;
    for (const index of indices) {
      if (index > base) break;
      const known = traces.get(index);
      if (known === undefined) traces.set(index, [fingerprint]);
      else known.push(fingerprint);
    }
  }
  return traces;
}
