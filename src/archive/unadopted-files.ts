/**
 * Finds the files in the archive's location that have spans from after the end of a restored log, and that no take-over
 * has adopted. Reads cannot cover them, so they report them like faulty files (rule D7 in docs/protocol.md).
 */
import type { FileFault } from '../common/archive-faults.ts';
import { limits } from '../common/limits.ts';
import { dayMs, minuteMs } from '../common/units.ts';
import { withTimeout } from '../platform/timers.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { getClusterEpoch } from '../store/epoch.ts';
import type { JournalEntry } from '../store/log/archive-journal.ts';
import { parseFileDateMs, parseFileRange, toParquetKey, toStem } from './file-name.ts';
import { memoizeByJournal } from './journal-memo.ts';
import { listLiveFiles } from './live-files.ts';
import type { LocationControl } from './location-control.ts';
import { getOwnership } from './ownership.ts';

export interface UnadoptedFile {
  readonly name: string;
  /** An upper bound on the time of the file's last entry. */
  readonly lastMs: number;
  readonly fault: FileFault;
}

/** The previous owner may still be writing files. */
const maxListingAgeMs = minuteMs;

/** A file starts on the day in its name, and covers at most one archiving period. */
const describeFile = (entries: readonly JournalEntry[], name: string, reason: string): UnadoptedFile => ({
  name,
  lastMs: (parseFileDateMs(name) ?? Infinity) + dayMs + (entries.at(-1)?.settings.everyMs ?? 0),
  fault: { name: toParquetKey(name), problem: 'unreadable', reason },
});

/** Returns the archive files that the last take-over could not adopt. */
export const listUnadoptableFiles = memoizeByJournal((entries): readonly UnadoptedFile[] =>
  (entries.findLast((entry) => entry.what === 'taken-over')?.skipped ?? [])
    .filter(({ name }) => parseFileRange(name) !== null)
    .map(({ name }) =>
      describeFile(entries, name, 'it was not adopted: repair or remove it, and repeat `quorate archive take-over`'),
    ),
);

export class PendingFiles {
  readonly #node: RaftNode;
  readonly #control: LocationControl | null;
  #listing: { readonly atMs: number; readonly files: Promise<readonly UnadoptedFile[]> } | null = null;

  /** `control` is null without --archive. */
  constructor(node: RaftNode, control: LocationControl | null) {
    this.#node = node;
    this.#control = control;
  }

  /** Returns the files that await a take-over. Rejects if one is due and the location cannot be listed. */
  async list(): Promise<readonly UnadoptedFile[]> {
    const { archiveJournal, platform } = this.#node.context;
    if (this.#control === null || getOwnership(archiveJournal.entries) === 'owned') {
      this.#listing = null;
      return [];
    }
    const nowMs = platform.clock.monotonicMs();
    if (this.#listing === null || nowMs - this.#listing.atMs > maxListingAgeMs) {
      this.#listing = { atMs: nowMs, files: this.#find(this.#control) };
      this.#listing.files.catch(() => (this.#listing = null));
    }
    return withTimeout(platform.clock, this.#listing.files, {
      timeoutMs: limits.archiveReadMs,
      createError: () => new Error('timed out listing the archive'),
    });
  }

  async #find(control: LocationControl): Promise<readonly UnadoptedFile[]> {
    const { archiveJournal, log } = this.#node.context;
    const { names } = await control.survey({ epoch: getClusterEpoch(log.clusterId ?? '') });
    const { entries } = archiveJournal;
    // The log and the previous owner's log are identical at least up to this index.
    const sharedThrough = Math.min(
      ...entries
        .slice(entries.findLastIndex(({ what }) => what === 'taken-over') + 1)
        .flatMap((entry) => (entry.what === 'inherit' ? [entry.holdsAsOf?.index ?? entry.to] : [])),
    );
    const liveStems = new Set(listLiveFiles(entries).map(({ name }) => toStem(name)));
    return names
      .filter((name) => !liveStems.has(toStem(name)) && (parseFileRange(name)?.last ?? 0) > sharedThrough)
      .map((name) =>
        describeFile(entries, name, "it is newer than this cluster's log: run `quorate archive take-over`"),
      );
  }
}
