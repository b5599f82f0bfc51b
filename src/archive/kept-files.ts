/** Which files the archive has by its journal, and which of them have been kept for long enough (--archive-keep). */
import { dayMs } from '../common/units.ts';
import { asIndex, type LogIndex } from '../raft/types.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import type { ArchiveJournal, JournalEntry } from '../store/log/archive-journal.ts';
import { type RangeInName, traceInName } from './file-name.ts';

/** The files that an entry adds. */
export function filesOf(entry: JournalEntry): readonly ArchivedFile[] {
  if (entry.what === 'expire') return entry.held;
  return 'files' in entry ? entry.files : [];
}

/** The names of files that an entry takes out: they have expired, or were written again without deleted traces. */
const namesEnded = (entry: JournalEntry): readonly string[] =>
  entry.what === 'expire' || entry.what === 'clean' ? entry.names : [];

/** All files that there are, the oldest first. */
export function keptFiles(entries: readonly JournalEntry[]): readonly ArchivedFile[] {
  // In the order of the journal: a name that has ended can be added again.
  const kept = new Map<string, ArchivedFile>();
  for (const entry of entries) {
    for (const name of 'names' in entry ? entry.names : []) kept.delete(name);
    for (const file of filesOf(entry)) kept.set(file.name, file);
  }
  return [...kept.values()].toSorted((a, b) => a.first - b.first);
}

export interface UncleanFile {
  readonly file: ArchivedFile;
  /** It respects the deletions up to this entry. */
  readonly cleanTo: LogIndex;
}

/** The deletions that the journal says all its files up to then respect. */
export const cleanToOf = (entries: readonly JournalEntry[]): LogIndex =>
  asIndex(entries.reduce((newest, entry) => (entry.what === 'clean' ? Math.max(newest, entry.cleanTo) : newest), 0));

/** The files that may still have traces that were deleted up to `erasedTo`. */
export function uncleanFiles(entries: readonly JournalEntry[], erasedTo: LogIndex): readonly UncleanFile[] {
  const kept = new Set(keptFiles(entries));
  const found: UncleanFile[] = [];
  // What a later entry says of all files counts for those before it.
  let said = asIndex(0);
  for (const entry of entries.toReversed()) {
    if (entry.what === 'clean') said = asIndex(Math.max(said, entry.cleanTo));
    if (said >= erasedTo) break;
    for (const file of filesOf(entry)) {
      const cleanTo = asIndex(Math.max(said, file.cleanTo));
      if (cleanTo < erasedTo && kept.has(file)) found.push({ file, cleanTo });
    }
  }
  return found;
}

/** How far a deletion has come in the archive. */
export interface CleanedArchive {
  /** Files that were written again, or deleted, for it. */
  readonly files: number;
  /** Files that may still have the traces. */
  readonly left: number;
  /** Since when no file has them; null: one may. */
  readonly sinceMs: number | null;
}

/** `erasedTo`: the last `erase` entry of the deletion. Null: there are no files. */
export function cleanedFor(entries: readonly JournalEntry[], erasedTo: LogIndex): CleanedArchive | null {
  const left = uncleanFiles(entries, erasedTo).length;
  const cleaned = entries.filter((entry) => entry.what === 'clean').filter(({ index }) => index > erasedTo);
  const done = cleaned.findIndex(({ cleanTo }) => cleanTo >= erasedTo);
  const own = done < 0 ? cleaned : cleaned.slice(0, done + 1);
  const files = own.reduce((sum, { names }) => sum + names.length, 0);
  if (files === 0 && done < 0 && left === 0) return null;
  return { files, left, sinceMs: left > 0 ? null : (cleaned[done]?.atMs ?? null) };
}

/** When the file expires; Infinity: never. Its folder says for how long it is kept. */
export function expiresAtMs({ name, lastMs }: ArchivedFile): number {
  const [, days] = /^keep=(\d+)d\//.exec(name) ?? [];
  return days === undefined ? Infinity : lastMs + Number(days) * dayMs;
}

/** The files that expire by this time. That of a held trace does once the trace is released. */
export function expiredFiles(
  { entries, holds }: Pick<ArchiveJournal, 'entries' | 'holds'>,
  timeMs: number,
): readonly ArchivedFile[] {
  const held = new Set(holds.map(({ traceId }) => traceId));
  return keptFiles(entries).filter((file) => {
    const traceId = traceInName(file.name);
    return traceId === null ? expiresAtMs(file) <= timeMs : !held.has(traceId);
  });
}

/** The names of all copies of held traces; null: no trace was ever held. */
export const copiesIn = ({
  entries,
  holdsEntries,
}: Pick<ArchiveJournal, 'entries' | 'holdsEntries'>): string[] | null =>
  holdsEntries.length === 0
    ? null
    : keptFiles(entries).flatMap(({ name }) => (traceInName(name) === null ? [] : [name]));

/** Entries of the journal after a `skip` for which its range is looked at again: an upload may end late. */
const skipsRepeated = 32;

/**
 * What operators gave up lately. A writer may have stored a part of the files of such a range, and no entry will ever name them: the next
 * file begins after it (rule J2).
 */
export function skippedRanges(entries: readonly JournalEntry[]): readonly RangeInName[] {
  return entries.slice(-skipsRepeated).flatMap((entry) => {
    if (entry.what !== 'skip') return [];
    const { epoch, first, to: last } = entry;
    const isNamed = keptFiles(entries).some((file) => file.first <= last && first <= file.last);
    return isNamed ? [] : [{ epoch, first, last }];
  });
}

/** Entries that end files, and are looked at again: a leader may have died before it deleted them. */
const endingsRepeated = 32;

/** The files that ended after the entry `after`; null: those that a former leader may have left. */
export function filesToDelete(entries: readonly JournalEntry[], after: LogIndex | null): readonly ArchivedFile[] {
  const names = new Set(
    entries
      .filter((entry) => namesEnded(entry).length > 0)
      .slice(-endingsRepeated)
      .filter(({ index }) => index > (after ?? 0))
      .flatMap(namesEnded),
  );
  if (names.size > 0) for (const { name } of keptFiles(entries)) names.delete(name);
  return entries.flatMap((entry) => filesOf(entry).filter(({ name }) => names.has(name)));
}
