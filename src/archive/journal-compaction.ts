/**
 * Selects what a snapshot of the archive journal keeps (rule J12 in docs/protocol.md). Performs no I/O.
 *
 * The result is a shorter list of ordinary entries, from which all state is derived as before. A file name is kept
 * either in every entry that adds or removes it, or in none. Code that derives new state from old entries must make
 * sure that they are kept here.
 */
import type { LogIndex } from '../raft/types.ts';
import type { JournalEntry } from '../store/log/archive-journal.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { countIndexesBelow } from '../store/log/sorted-indexes.ts';
import { mapRemovedFiles } from './coverage.ts';
import { parseFileRange, parseHeldTraceId, toStem } from './file-name.ts';
import { computeExpiryMs, getAddedFiles, listLiveFiles, listRecentRemovals } from './live-files.ts';

export interface CompactionOptions {
  /** The oldest log entry that the log or its trace index still covers. */
  readonly firstIndex: number;
  /** The log indexes of all tombstone entries, in ascending order. */
  readonly deletionIndexes: readonly LogIndex[];
  /** The number of newest entries that stay unchanged. At least `skipLookbackEntries`. */
  readonly recentCount: number;
}

export interface CompactedEntry {
  /** The position of the original in the input. */
  readonly offset: number;
  readonly entry: JournalEntry;
  /** Whether a proof may have to include the original. */
  readonly isProvable: boolean;
}

type Job<Result> = Generator<void, Result, void>;

const getNames = (entry: JournalEntry): readonly string[] => ('names' in entry ? entry.names : []);

/** All other entries result from an operator's actions, and are kept. */
const isRoutine = ({ what }: JournalEntry): boolean => what === 'files' || what === 'clean' || what === 'expire';

function toRangeKey(name: string): string {
  const { epoch, first, last } = parseFileRange(name) ?? {};
  return `${epoch} ${first} ${last}`;
}

export function* compactJournal(entries: readonly JournalEntry[], options: CompactionOptions): Job<CompactedEntry[]> {
  const origins = yield* findProofOrigins(entries);
  const keptNames = yield* selectNames(entries, options);
  for (const { name } of origins) keptNames.add(name);
  const milestones = yield* selectMilestones(entries, options);
  const result: CompactedEntry[] = [];
  let omittedNames = 0;
  for (const [offset, original] of entries.entries()) {
    yield;
    const files = getAddedFiles(original).filter(({ name }) => keptNames.has(name));
    const names = getNames(original).filter((name) => keptNames.has(name));
    if (original.what === 'clean') omittedNames += (original.omittedNames ?? 0) + original.names.length - names.length;
    if (files.length + names.length === 0 && !milestones.has(original)) continue;
    let entry = original;
    if (original.what === 'files') entry = { ...original, files };
    if (original.what === 'expire') entry = { ...original, names, held: files };
    if (original.what === 'clean') {
      entry = { ...original, names, files, ...(omittedNames > 0 && { omittedNames }) };
      omittedNames = 0;
    }
    result.push({ offset, entry, isProvable: files.some((file) => origins.has(file)) });
  }
  return result;
}

/** Returns the first record of each Merkle tree in which a trace can still be proved. */
function* findProofOrigins(entries: readonly JournalEntry[]): Job<ReadonlySet<ArchivedFile>> {
  const liveFiles = listLiveFiles(entries);
  const newestMs = liveFiles.reduce((max, { lastMs }) => Math.max(max, lastMs), 0);
  // A file that a take-over dropped as missing can be restored and adopted again.
  const missingFiles = entries
    .flatMap((entry) => (entry.what === 'adopt' ? entry.names : []))
    .flatMap((name) => mapRemovedFiles(entries).get(name)?.file ?? [])
    .filter((file) => computeExpiryMs(file) > newestMs);
  const [neededRoots, heldRanges] = [new Set<string | undefined>(), new Set<string>()];
  for (const { name, tree } of [...liveFiles, ...missingFiles]) {
    yield;
    neededRoots.add(tree?.root);
    // The copy of a held trace is proved in the tree of an expired file with the same range.
    if (parseHeldTraceId(name) !== null) heldRanges.add(toRangeKey(name));
  }
  const originsByRoot = new Map<string, ArchivedFile>();
  for (const entry of entries)
    for (const file of getAddedFiles(entry)) {
      yield;
      const root = file.tree?.root;
      if (root === undefined || originsByRoot.has(root)) continue;
      const isHeldSource = parseHeldTraceId(file.name) === null && heldRanges.has(toRangeKey(file.name));
      if (neededRoots.has(root) || isHeldSource) originsByRoot.set(root, file);
    }
  return new Set(originsByRoot.values());
}

/** Returns the names of the live files, and of the removed files that still affect a result. */
function* selectNames(
  entries: readonly JournalEntry[],
  { firstIndex, recentCount }: CompactionOptions,
): Job<Set<string>> {
  const [names, liveRanges, adoptedStems] = [new Set<string>(), new Set<string>(), new Set<string>()];
  for (const { name } of listLiveFiles(entries)) {
    yield;
    names.add(name);
    liveRanges.add(toRangeKey(name));
  }
  const adoptions = entries.filter(({ what }) => what === 'adopt');
  for (const entry of [...adoptions, ...entries.slice(-recentCount), ...listRecentRemovals(entries)])
    for (const name of [...getNames(entry), ...getAddedFiles(entry).map((file) => file.name)]) {
      yield;
      names.add(name);
      if (entry.what === 'adopt') adoptedStems.add(toStem(name));
    }

  // Reads report all lost files, and the time up to which files have expired.
  let newestExpired: ArchivedFile | null = null;
  for (const { file, reason } of mapRemovedFiles(entries).values())
    if (reason === 'lost') names.add(file.name);
    else if (file.lastMs >= (newestExpired?.lastMs ?? 0)) newestExpired = file;
  if (newestExpired !== null) names.add(newestExpired.name);

  // A removal shows lookups and legal holds that a range is incomplete, and lets the sweep delete inherited files.
  const ownEpoch = entries.at(-1)?.epoch;
  const lastRemovals = new Map<string, string>();
  for (const entry of entries)
    for (const name of getNames(entry)) {
      yield;
      const [range, stem] = [parseFileRange(name), toStem(name)];
      const isInherited = range?.epoch !== ownEpoch || adoptedStems.has(stem);
      if (isInherited || (range?.last ?? 0) >= firstIndex || liveRanges.has(toRangeKey(name)))
        lastRemovals.set(`${entry.what} ${stem}`, name);
    }
  for (const name of lastRemovals.values()) names.add(name);
  return names;
}

/** Returns the entries that are needed even if none of their files is. */
function* selectMilestones(
  entries: readonly JournalEntry[],
  { deletionIndexes, recentCount }: CompactionOptions,
): Job<ReadonlySet<JournalEntry>> {
  const milestones = entries.slice(-recentCount);
  const newestByGroup = new Map<string, JournalEntry>();
  let previousSettings = '';
  for (const [offset, entry] of entries.entries()) {
    yield;
    const settings = JSON.stringify(entry.settings);
    const completesPurge = entry.what === 'clean' && entry.cleanTo > 0;
    // The entry before a `begin` shows whether archiving resumed after a gap.
    if (!isRoutine(entry) || completesPurge || settings !== previousSettings || entries[offset + 1]?.what === 'begin')
      milestones.push(entry);
    previousSettings = settings;
    // Counts of purged files are merged only between two deletions, so that each deletion keeps its total.
    const group = entry.what === 'clean' ? countIndexesBelow(deletionIndexes, entry.index) : entry.epoch;
    newestByGroup.set(`${entry.what} ${group}`, entry);
  }
  return new Set([...milestones, ...newestByGroup.values()]);
}
