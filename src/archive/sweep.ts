/**
 * Deletes orphans: archive files that the log does not list. They appear when a writer crashes before the log records
 * its files, or is paused and finishes an upload after another leader has taken over. A DuckDB query would find
 * duplicate spans and deleted traces in them.
 *
 * The leader runs the sweep. It may itself be the node that was paused, so it deletes only files that no later entry
 * can list (rule J4 in docs/protocol.md): a new file for an already archived range has a revision at or above the index
 * of the latest `archive` entry.
 *
 * Files of other clusters are swept only if they are obsolete revisions or copies of a file that this cluster has
 * adopted.
 */
import type { LogIndex } from '../raft/types.ts';
import { computeFingerprint } from '../store/blocks/fingerprint.ts';
import {
  toFilterKey,
  hasAdoptedPrefix,
  hasRange,
  type FileNameRange,
  parseFileRange,
  parquetPrefixes,
  parseRevision,
  toParquetKey,
  toStem,
  parseHeldTraceId,
  withoutHeldTrace,
} from './file-name.ts';
import { FilterReader } from './filter-file.ts';

export interface SweepTask {
  readonly epoch: string;
  /** The log is archived up to this entry. */
  readonly archivedThrough: LogIndex;
  /** The log index of the latest `archive` entry. */
  readonly latestEntryIndex: LogIndex;
  /** The names of all live files. */
  readonly liveNames: ReadonlySet<string>;
  /**
   * The log index of the deletion that completes after this sweep, if there is one. Even recent temporary files must
   * then be removed, because their writer may have crashed.
   */
  readonly deletionIndex?: LogIndex | null;
  readonly adoptedFiles?: AdoptedFiles;
}

export interface SweepResult {
  /**
   * The last log index covered by a file that was written before the deletion, but cannot be swept because its range is
   * not archived yet. Null if there is no such file.
   */
  readonly unsweptThrough: LogIndex | null;
}

/** The files that this cluster has inherited or adopted, by stem (the file name without its revision). */
export interface AdoptedFiles {
  /** The live name for each stem, or null if the file has expired or all its traces were deleted. */
  readonly liveNameByStem: ReadonlyMap<string, string | null>;
  /** Stems that are never swept: their files were missing or unreadable, and a later take-over can adopt them. */
  readonly exemptStems: ReadonlySet<string>;
}

/** The operations of an `ObjectStore` that a sweep needs. */
export interface SweepStore {
  list(prefix: string): AsyncIterable<{ readonly key: string }>;
  read(key: string, start: number, end: number): Promise<Uint8Array | null>;
  remove(key: string): Promise<void>;
  removeStaleTempFiles(includeRecent: boolean): Promise<void>;
  removeVersions?(matches: (key: string) => Promise<boolean>, recentKey: string | null): Promise<void>;
}

/** Larger than any filter file. */
const maxFilterBytes = 2 ** 30;

/**
 * Deletes the files that the log will never list, including filters without a Parquet file. Throws `CorruptionError`.
 */
export async function sweepOrphans(store: SweepStore, task: SweepTask): Promise<SweepResult> {
  await store.removeStaleTempFiles(task.deletionIndex != null);
  let unsweptThrough: LogIndex | null = null;
  await removeMatchingFiles(store, async (name) => {
    if (await isOrphan(store, name, task)) return true;
    const range = task.liveNames.has(name) ? null : parseFileRange(name);
    if (range !== null && isWrittenBeforeDeletion(range, task) && range.last > (unsweptThrough ?? task.archivedThrough))
      unsweptThrough = range.last;
    return false;
  });
  const newestName = [...task.liveNames].at(-1);
  const isOrphanKey = async (key: string): Promise<boolean> => {
    const name = parseObjectKey(key);
    return name !== null && isOrphan(store, name, task);
  };
  await store.removeVersions?.(isOrphanKey, newestName === undefined ? null : toParquetKey(newestName));
  return { unsweptThrough };
}

function isWrittenBeforeDeletion(
  range: FileNameRange & { readonly cleanTo: LogIndex },
  { epoch, deletionIndex }: SweepTask,
): boolean {
  return deletionIndex != null && range.epoch === epoch && Math.max(range.last, range.cleanTo) < deletionIndex;
}

/** Deletes every file that covers exactly one of these ranges. */
export const removeRanges = (store: SweepStore, ranges: readonly FileNameRange[]): Promise<void> =>
  removeMatchingFiles(store, (name) => hasRange(name, ranges));

async function isOrphan(store: SweepStore, name: string, task: SweepTask): Promise<boolean> {
  const { epoch, archivedThrough, latestEntryIndex, liveNames, adoptedFiles } = task;
  const range = parseFileRange(name);
  if (adoptedFiles !== undefined && range !== null && !liveNames.has(name)) {
    if (adoptedFiles.exemptStems.has(toStem(name))) return false;
    if (range.epoch !== epoch || adoptedFiles.liveNameByStem.has(toStem(name)))
      return isAdoptedOrphan(store, name, adoptedFiles, latestEntryIndex);
  }
  const isSweepable = range?.epoch === epoch && range.last <= archivedThrough && range.cleanTo < latestEntryIndex;
  if (!isSweepable || liveNames.has(name)) return false;
  const traceId = parseHeldTraceId(name);
  if (traceId === null) return true;
  // A copy of a held trace is listed by the entry that expires its source file, so it must stay while a possible source
  // contains the trace. The copy's name lacks the retention period, so any file of that range may be its source.
  const dateAndRange = withoutHeldTrace(name).slice(name.indexOf('/'));
  for (const sourceName of liveNames)
    if (sourceName.endsWith(dateAndRange) && (await mayHaveTrace(store, sourceName, traceId))) return false;
  return true;
}

/**
 * Whether `name`, which is not a live file, is an obsolete revision or copy of an adopted file. A later entry can list
 * only a revision above both the live revision and `latestEntryIndex`.
 */
async function isAdoptedOrphan(
  store: SweepStore,
  name: string,
  { liveNameByStem }: AdoptedFiles,
  latestEntryIndex: LogIndex,
): Promise<boolean> {
  const stem = toStem(name);
  const traceId = parseHeldTraceId(name);
  if (traceId === null) {
    const liveName = liveNameByStem.get(stem);
    // Keep a file that was never adopted (undefined), and delete every revision of one that is no longer live (null).
    if (liveName == null) return liveName === null;
    return (
      (hasAdoptedPrefix(liveName) && !hasAdoptedPrefix(name)) ||
      parseRevision(name) < Math.max(latestEntryIndex, parseRevision(liveName))
    );
  }
  const dateAndRange = withoutHeldTrace(stem).slice(stem.indexOf('/'));
  const sources = [...liveNameByStem].filter(([otherStem]) => otherStem.endsWith(dateAndRange));
  for (const [, source] of sources) if (source !== null && (await mayHaveTrace(store, source, traceId))) return false;
  return sources.length > 0 || liveNameByStem.has(stem);
}

/**
 * Whether the file's filter may list the trace. Returns true if the filter is missing, because a later leader may have
 * expired that file and listed the copy of the held trace.
 */
async function mayHaveTrace(store: SweepStore, name: string, traceId: string): Promise<boolean> {
  const filter = await store.read(toFilterKey(name), 0, maxFilterBytes);
  const fingerprint = computeFingerprint(Buffer.from(traceId, 'hex'));
  return filter === null || new FilterReader(filter, `filter file ${name}`).findGroupsWithTrace(fingerprint).length > 0;
}

async function removeMatchingFiles(
  store: SweepStore,
  matches: (name: string) => boolean | Promise<boolean>,
): Promise<void> {
  const keys: string[] = [];
  for (const prefix of [...parquetPrefixes, 'filters/'])
    for await (const { key } of store.list(prefix)) {
      const name = parseObjectKey(key);
      if (name !== null && (await matches(name))) keys.push(key);
    }
  for (const key of keys) await store.remove(key);
}

/** Returns the name of the file that a Parquet or filter key belongs to, or null for any other key. */
export function parseObjectKey(key: string): string | null {
  // In a shared bucket, other applications may also write to `logs/`, even under names that start with `logs-`.
  if (key.startsWith('logs/') && !key.startsWith('logs/keep=')) return null;
  const [, parquetName, filterName] = /^(?:(?:spans|logs)\/(.+)\.parquet|filters\/(.+)\.filter)$/.exec(key) ?? [];
  return parquetName !== undefined && toParquetKey(parquetName) === key ? parquetName : (filterName ?? null);
}
