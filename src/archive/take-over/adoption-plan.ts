/**
 * Compares the archive journal with the files in the object store, and decides what a take-over does with each file.
 * Performs no I/O.
 *
 * The previous cluster may have run long after the restored log ends. It may have added files, purged deleted traces
 * from files, expired files, and copied held traces out of them. If a file has several revisions, the highest one is
 * adopted.
 */
import { dayMs, nsPerMs } from '../../common/units.ts';
import { emptyLog } from '../../raft/types.ts';
import type { ArchivedFile, SkippedFile } from '../../store/log/archive-record.ts';
import type { JournalEntry } from '../../store/log/archive-journal.ts';
import {
  hasAdoptedPrefix,
  hasRange,
  toAdoptedName,
  parseFileDateMs,
  parseFileRange,
  parseRevision,
  toStem,
  parseHeldTraceId,
} from '../file-name.ts';
import { computeExpiryMs, getAddedFiles, listLiveFiles, listSkippedRanges } from '../live-files.ts';
import type { FileContents, LocationSurvey } from '../location-control.ts';

export interface Adoption {
  /** The file's current name in the object store. */
  readonly name: string;
  /** The file's new name, or null if it is not renamed. */
  readonly renameTo: string | null;
  /** The revision that the journal lists, or null if the file is new to the journal. */
  readonly replaces: ArchivedFile | null;
  /** The known record (size, hashes and times) of exactly this revision, or null if the file must be inspected. */
  readonly record: ArchivedFile | null;
}

export interface AdoptionPlan {
  readonly adoptions: readonly Adoption[];
  /** Files in the journal that the previous cluster removed, because they expired or all their traces were deleted. */
  readonly removedFiles: readonly ArchivedFile[];
  /** Files in the journal that are absent for no known reason. */
  readonly missingFiles: readonly ArchivedFile[];
  /** Files that are not in the journal, and that are absent although the previous cluster still listed them. */
  readonly missingNewFiles: readonly ArchivedFile[];
  readonly skippedFiles: readonly SkippedFile[];
}

export interface AdoptionInput {
  readonly entries: readonly JournalEntry[];
  readonly survey: LocationSurvey;
  /** File records from an abandoned archive journal. */
  readonly abandonedRecords: readonly ArchivedFile[];
  /** The cluster epoch of this cluster. */
  readonly epoch: string;
  /** Whether another cluster owned the location before the take-over. */
  readonly hadOtherOwner: boolean;
  /** Whether files must be renamed so that the previous cluster can no longer find them. */
  readonly shouldRename: boolean;
  readonly nowMs: number;
}

const toRevisionKey = (name: string): string => `${toStem(name)} ${parseRevision(name)}`;

export function planAdoption(input: AdoptionInput): AdoptionPlan {
  const { entries, survey, epoch, shouldRename, nowMs } = input;
  const liveFiles = listLiveFiles(entries);
  const liveNames = new Set(liveFiles.map(({ name }) => name));
  const liveStems = new Set([...liveNames].map(toStem));
  const publishedFiles = survey.publishedStates.flatMap((state) => (state.kind === 'files' ? state.files : []));
  const publishedStems = new Set(publishedFiles.map(({ name }) => toStem(name)));
  // Whether the previous owner published its state. A list of deletions alone may be left over from an earlier owner.
  const hasOwnerState = survey.publishedStates.some(({ kind }) => kind !== 'deletions');
  const knownRecords = [...input.abandonedRecords, ...publishedFiles, ...entries.flatMap(getAddedFiles)];
  const recordsByRevision = new Map(knownRecords.map((file) => [toRevisionKey(file.name), file]));
  const namesByStem = Map.groupBy(
    survey.names.filter((name) => parseFileRange(name) !== null),
    toStem,
  );
  const isFromThisCluster = (name: string): boolean => parseFileRange(name)?.epoch === epoch;
  const createAdoption = (names: readonly string[], replaces: ArchivedFile | null): Adoption => {
    // If a rename was interrupted, both names exist. With `shouldRename`, prefer the original name, so that the
    // rename is repeated and removes it. Otherwise, prefer the adopted name.
    const getPreference = (name: string): number => Number(hasAdoptedPrefix(name) !== shouldRename);
    const [name = ''] = names.toSorted(
      (a, b) => parseRevision(b) - parseRevision(a) || getPreference(b) - getPreference(a),
    );
    const renameTo = shouldRename && !isFromThisCluster(name) && !hasAdoptedPrefix(name) ? toAdoptedName(name) : null;
    return { name, renameTo, replaces, record: recordsByRevision.get(toRevisionKey(name)) ?? null };
  };

  const adoptions: Adoption[] = [];
  const removedFiles: ArchivedFile[] = [];
  const missingFiles: ArchivedFile[] = [];
  const namesWithoutFilter = new Set(survey.namesWithoutFilter);
  for (const file of liveFiles) {
    const storedNames = (namesByStem.get(toStem(file.name)) ?? []).filter(
      (name) => name === file.name || !liveNames.has(name),
    );
    if (storedNames.length > 0) {
      // Any other revisions of a file that this cluster wrote are uploads that its log never recorded.
      if (isFromThisCluster(file.name) && storedNames.includes(file.name)) continue;
      const adoption = createAdoption(storedNames, file);
      if (adoption.name !== file.name || adoption.renameTo !== null) adoptions.push(adoption);
    } else if (!namesWithoutFilter.has(file.name)) {
      const wasDropped = hasOwnerState && !publishedStems.has(toStem(file.name));
      const wasRemoved = survey.owner !== null && (wasDropped || computeExpiryMs(file) <= nowMs);
      (wasRemoved ? removedFiles : missingFiles).push(file);
    }
  }

  const isCandidate = createCandidateFilter(input, liveStems);
  for (const [stem, names] of namesByStem) if (isCandidate(stem)) adoptions.push(createAdoption(names, null));
  const usableNamesByStem = Map.groupBy(
    [...survey.names, ...survey.namesWithoutFilter.filter((name) => liveNames.has(name))],
    toStem,
  );
  /** Whether the journal will list this file, or a revision that makes it obsolete. */
  const isListedOrSuperseded = (name: string): boolean =>
    (usableNamesByStem.get(toStem(name)) ?? []).some(
      (usableName) => isFromThisCluster(name) || parseRevision(usableName) >= parseRevision(name),
    );
  const skippedFiles = [
    ...survey.namesWithoutFilter
      .filter((name) => !isListedOrSuperseded(name) && (liveStems.has(toStem(name)) || isCandidate(toStem(name))))
      .map((name) => ({ name, reason: 'its filter is missing' })),
    ...survey.names
      .filter((name) => parseFileRange(name) === null)
      .map((name) => ({ name, reason: 'its name is not that of an archive file' })),
  ];
  const storedStems = new Set([...namesByStem.keys(), ...survey.namesWithoutFilter.map(toStem)]);
  // An interrupted update of the published state can list a file twice.
  const missingNewFiles = [...new Map(publishedFiles.map((file) => [toStem(file.name), file]))]
    .filter(([stem, file]) => isCandidate(stem) && !storedStems.has(stem) && computeExpiryMs(file) > nowMs)
    .map(([, file]) => file);
  return { adoptions, removedFiles, missingFiles, missingNewFiles, skippedFiles };
}

/**
 * Returns a predicate that matches the stems (file names without their revision) that are new to the journal, excluding
 * files that this cluster itself orphaned, removed or skipped.
 */
function createCandidateFilter(
  { entries, epoch, hadOtherOwner }: AdoptionInput,
  liveStems: ReadonlySet<string>,
): (stem: string) => boolean {
  const removalKinds = new Map<string, JournalEntry['what']>();
  for (const entry of entries)
    for (const name of 'names' in entry ? entry.names : []) removalKinds.set(toStem(name), entry.what);
  const skippedRanges = listSkippedRanges(entries);
  return (stem) => {
    if (liveStems.has(stem)) return false;
    // A removed file is a candidate again only if an earlier take-over (an `adopt` entry) dropped it as missing.
    if (removalKinds.has(stem)) return removalKinds.get(stem) === 'adopt';
    if (hasRange(stem, skippedRanges)) return false;
    // A copy of a held trace has the epoch of its source, whichever cluster made it.
    return parseFileRange(stem)?.epoch !== epoch || (hadOtherOwner && parseHeldTraceId(stem) !== null);
  };
}

/**
 * Builds the record of an adopted file. Its purge watermark (`cleanTo`) is 0, so the purger checks it against all
 * deletions in this log. If no record has the file's times, they are estimated from the date in its name. The estimate
 * errs late, so that the file never expires early.
 */
export function buildAdoptedFile(
  { replaces, record }: Adoption,
  { name, contents, periodMs, nowMs }: { name: string; contents: FileContents; periodMs: number; nowMs: number },
): ArchivedFile {
  const dateMs = parseFileDateMs(name) ?? 0;
  const latestMs = Number(BigInt(contents.latestNanos) / nsPerMs);
  const estimatedTimes = { firstMs: dateMs, lastMs: Math.min(nowMs, Math.max(dateMs + dayMs + periodMs, latestMs)) };
  const { firstMs, lastMs } = record ?? replaces ?? estimatedTimes;
  const { first, last } = replaces ?? { first: emptyLog.index, last: emptyLog.index };
  return { ...contents, name, first, last, firstMs, lastMs, cleanTo: emptyLog.index };
}
