/**
 * Compares the journal with the files in the archive's location, and decides what a take-over does with each. Pure.
 *
 * The previous cluster may have run long after the restored log ends. It may have added files, rewritten files without deleted traces,
 * expired files, and copied held traces out of them. Of the revisions of a file, the highest is adopted.
 */
import { dayMs, nsPerMs } from '../common/units.ts';
import { emptyLog } from '../raft/types.ts';
import type { ArchivedFile, SkippedFile } from '../store/log/archive-record.ts';
import type { JournalEntry } from '../store/log/archive-journal.ts';
import { isRenamed, nameOfRenamed, rangeInName, revisionOf, stemOf, traceInName } from './file-name.ts';
import { expiresAtMs, filesOf, keptFiles, skippedRanges } from './kept-files.ts';
import type { FileContents, LocationSurvey } from './location-control.ts';

export interface Adoption {
  /** The name in the location. */
  readonly name: string;
  /** The name to move it to, or null if it stays. */
  readonly renameTo: string | null;
  /** The revision that the journal names, or null for a file that is new to it. */
  readonly replaces: ArchivedFile | null;
  /** The record of exactly this revision, or null if the file must be inspected. */
  readonly record: ArchivedFile | null;
}

export interface AdoptionPlan {
  readonly adoptions: readonly Adoption[];
  /** Files in the journal that the previous cluster has removed, because they expired or lost all their traces. */
  readonly removed: readonly ArchivedFile[];
  /** Files in the journal that are absent for no known reason. */
  readonly missing: readonly ArchivedFile[];
  readonly skipped: readonly SkippedFile[];
}

export interface AdoptionInput {
  readonly entries: readonly JournalEntry[];
  readonly survey: LocationSurvey;
  /** File records from a journal that this cluster does not continue. */
  readonly otherRecords: readonly ArchivedFile[];
  readonly epoch: string;
  /** Whether another cluster owned the location before the take-over. */
  readonly isFromOther: boolean;
  /** Whether files must be moved out of the previous cluster's reach. */
  readonly renames: boolean;
  readonly nowMs: number;
}

const revisionKey = (name: string): string => `${stemOf(name)} ${revisionOf(name)}`;

export function planAdoption(input: AdoptionInput): AdoptionPlan {
  const { entries, survey, epoch, renames, nowMs } = input;
  const kept = keptFiles(entries);
  const keptNames = new Set(kept.map(({ name }) => name));
  const keptStems = new Set([...keptNames].map(stemOf));
  const published = survey.published.flatMap((state) => (state.kind === 'files' ? state.files : []));
  const publishedStems = new Set(published.map(({ name }) => stemOf(name)));
  const records = new Map(
    [...input.otherRecords, ...published, ...entries.flatMap(filesOf)].map((file) => [revisionKey(file.name), file]),
  );
  const revisions = Map.groupBy(
    survey.names.filter((name) => rangeInName(name) !== null),
    stemOf,
  );
  const isOwn = (name: string): boolean => rangeInName(name)?.epoch === epoch;
  const adopt = (names: readonly string[], replaces: ArchivedFile | null): Adoption => {
    // If a rename was interrupted, both names exist. Repeat it, so that the original is removed.
    const isPreferred = (name: string): number => Number(isRenamed(name) !== renames);
    const [name = ''] = names.toSorted((a, b) => revisionOf(b) - revisionOf(a) || isPreferred(b) - isPreferred(a));
    const renameTo = renames && !isOwn(name) && !isRenamed(name) ? nameOfRenamed(name) : null;
    return { name, renameTo, replaces, record: records.get(revisionKey(name)) ?? null };
  };

  const adoptions: Adoption[] = [];
  const removed: ArchivedFile[] = [];
  const missing: ArchivedFile[] = [];
  const withoutFilter = new Set(survey.namesWithoutFilter);
  for (const file of kept) {
    const found = (revisions.get(stemOf(file.name)) ?? []).filter((name) => name === file.name || !keptNames.has(name));
    if (found.length > 0) {
      // Other revisions of this cluster's own file are uploads that its log never recorded.
      if (isOwn(file.name) && found.includes(file.name)) continue;
      const adoption = adopt(found, file);
      if (adoption.name !== file.name || adoption.renameTo !== null) adoptions.push(adoption);
    } else if (!withoutFilter.has(file.name)) {
      const wasDropped = survey.published.length > 0 && !publishedStems.has(stemOf(file.name));
      (survey.owner !== null && (wasDropped || expiresAtMs(file) <= nowMs) ? removed : missing).push(file);
    }
  }

  const isCandidate = createCandidateFilter(input, keptStems);
  for (const [stem, names] of revisions) if (isCandidate(stem)) adoptions.push(adopt(names, null));
  const skipped = [
    ...survey.namesWithoutFilter
      .filter((name) => !revisions.has(stemOf(name)) && isCandidate(stemOf(name)))
      .map((name) => ({ name, reason: 'its filter is missing' })),
    ...survey.names
      .filter((name) => rangeInName(name) === null)
      .map((name) => ({ name, reason: 'its name is not that of an archive file' })),
  ];
  return { adoptions, removed, missing, skipped };
}

/** Returns a predicate for the stems that are new to the journal, and that this cluster has not left behind or given up itself. */
function createCandidateFilter(
  { entries, epoch, isFromOther }: AdoptionInput,
  keptStems: ReadonlySet<string>,
): (stem: string) => boolean {
  const endings = new Map<string, JournalEntry['what']>();
  for (const entry of entries)
    for (const name of 'names' in entry ? entry.names : []) endings.set(stemOf(name), entry.what);
  const givenUp = skippedRanges(entries);
  return (stem) => {
    if (keptStems.has(stem)) return false;
    // A file that was missing at an earlier take-over has come back.
    if (endings.has(stem)) return endings.get(stem) === 'adopt';
    const range = rangeInName(stem);
    if (givenUp.some((one) => one.epoch === range?.epoch && one.first === range.first && one.last === range.last))
      return false;
    // A copy of a held trace has the epoch of its source, whichever cluster made it.
    return range?.epoch !== epoch || (isFromOther && traceInName(stem) !== null);
  };
}

/**
 * Builds the record of an adopted file. It respects no deletion of this log, so the cleaner examines it. If no record has its times, they
 * are estimated from the date in its name, such that the file never expires early.
 */
export function buildAdoptedFile(
  { replaces, record }: Adoption,
  { name, contents, everyMs, nowMs }: { name: string; contents: FileContents; everyMs: number; nowMs: number },
): ArchivedFile {
  const dateMs = Date.parse(/\/date=([\d-]+)\//.exec(name)?.[1] ?? '') || 0;
  const latestMs = Number(BigInt(contents.latestNanos) / nsPerMs);
  const estimate = { firstMs: dateMs, lastMs: Math.min(nowMs, Math.max(dateMs + dayMs + everyMs, latestMs)) };
  const { firstMs, lastMs } = record ?? replaces ?? estimate;
  const { first, last } = replaces ?? { first: emptyLog.index, last: emptyLog.index };
  return { ...contents, name, first, last, firstMs, lastMs, cleanTo: emptyLog.index };
}
