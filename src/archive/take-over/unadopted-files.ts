/**
 * Finds the files in the archive's location that have spans which a restored log does not cover, and that no take-over
 * has adopted. Reads cannot cover them, so they report them like faulty files (rule D7 in docs/protocol.md).
 */
import type { FileFault } from '../../common/archive-faults.ts';
import { limits } from '../../common/limits.ts';
import { dayMs, minuteMs } from '../../common/units.ts';
import { withTimeout } from '../../platform/timers.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import { getClusterEpoch } from '../../store/epoch.ts';
import type { JournalEntry } from '../../store/log/archive-journal.ts';
import { parseFileDateMs, parseFileRange, toParquetKey, toStem } from '../file-name.ts';
import { memoizeByJournal } from '../journal-memo.ts';
import { listLiveFiles } from '../live-files.ts';
import type { LocationControl, LocationSurvey } from '../location-control.ts';
import { getOwnership } from '../ownership.ts';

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
    const survey = await control.survey({ epoch: getClusterEpoch(log.clusterId ?? '') });
    const { entries } = archiveJournal;
    return selectPendingNames(entries, survey).map((name) =>
      describeFile(entries, name, "this cluster's log does not list it: run `quorate archive take-over`"),
    );
  }
}

/** Returns the stored files that may have spans which are in neither the log nor a live file. */
export function selectPendingNames(
  entries: readonly JournalEntry[],
  { names, namesWithoutFilter }: Pick<LocationSurvey, 'names' | 'namesWithoutFilter'>,
): string[] {
  const inheritances = entries
    .slice(entries.findLastIndex(({ what }) => what === 'taken-over') + 1)
    .filter((entry) => entry.what === 'inherit');
  if (inheritances.length === 0) return [];
  // The log and the previous owner's log are identical at least up to this index.
  const sharedThrough = Math.min(...inheritances.map(({ holdsAsOf, to }) => holdsAsOf?.index ?? to));
  const liveStems = new Set(listLiveFiles(entries).map(({ name }) => toStem(name)));
  const removedStems = new Set(entries.flatMap((entry) => ('names' in entry ? entry.names.map(toStem) : [])));
  const journalEpochs = new Set(entries.map(({ epoch }) => epoch));
  return [...names, ...namesWithoutFilter].filter((name) => {
    const [range, stem] = [parseFileRange(name), toStem(name)];
    if (range === null || liveStems.has(stem)) return false;
    // A low index proves nothing if the writer's journal was lost, or if the writer was restored separately.
    return range.last > sharedThrough || !(journalEpochs.has(range.epoch) || removedStems.has(stem));
  });
}
