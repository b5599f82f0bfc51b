/**
 * Deletes archive files that the log does not name. They appear when a writer dies before the log records its files, or
 * is paused and finishes an upload after another leader has taken over. A DuckDB query would find duplicate spans in
 * them, and deleted traces.
 *
 * The leader sweeps. It may itself be the node that was paused, so it deletes only what no later entry can name (rule
 * J4): a file of an already archived range gets its name from an entry applied after the newest `archive` entry.
 *
 * Files of other clusters are swept only if they are obsolete revisions or copies of a file that this cluster has adopted.
 */
import type { LogIndex } from '../raft/types.ts';
import { computeFingerprint } from '../store/blocks/fingerprint.ts';
import {
  filterKey,
  isRenamed,
  type RangeInName,
  rangeInName,
  revisionOf,
  spansKey,
  stemOf,
  traceInName,
} from './file-name.ts';
import { FilterReader } from './filter-file.ts';

export interface SweepTask {
  readonly epoch: string;
  /** The log is archived up to here. */
  readonly to: LogIndex;
  /** The newest `archive` entry. */
  readonly newest: LogIndex;
  /** All files that the log names. */
  readonly names: ReadonlySet<string>;
  /** The archive counts as clean afterwards, so even recent temporary files must go: their writer may be dead. */
  readonly endsDeletion?: boolean;
  readonly adopted?: AdoptedFiles;
}

/** The files that this cluster has inherited or adopted, by stem. */
export interface AdoptedFiles {
  /** The name that the log has for each stem, or null if the file has expired or lost all its traces. */
  readonly current: ReadonlyMap<string, string | null>;
  /** Stems that are never swept: their files were missing or unreadable, and a later take-over can adopt them. */
  readonly spared: ReadonlySet<string>;
}

/** The operations of an `ArchivePlace` that a sweep needs. */
export interface SweepStore {
  list(prefix: string): AsyncIterable<{ readonly key: string }>;
  read(key: string, start: number, end: number): Promise<Uint8Array | null>;
  remove(key: string): Promise<void>;
  removeLeftDrafts(isAll: boolean): Promise<void>;
  removeVersions?(isMeant: (key: string) => Promise<boolean>, newest: string | null): Promise<void>;
}

/** Larger than any filter file. */
const filterBytesMax = 2 ** 30;

/** Deletes the files that the log will never name, including filters without a Parquet file. Throws `DamagedError`. */
export async function sweep(store: SweepStore, task: SweepTask): Promise<void> {
  await store.removeLeftDrafts(task.endsDeletion ?? false);
  await removeMatching(store, (name) => isOrphan(store, name, task));
  const newest = [...task.names].at(-1);
  const isOrphanKey = async (key: string): Promise<boolean> => {
    const name = parseKey(key);
    return name !== null && isOrphan(store, name, task);
  };
  await store.removeVersions?.(isOrphanKey, newest === undefined ? null : spansKey(newest));
}

/** Deletes every file that covers exactly one of these ranges. */
export function removeRanges(store: SweepStore, ranges: readonly RangeInName[]): Promise<void> {
  return removeMatching(store, (name) => {
    const { epoch, first, last } = rangeInName(name) ?? {};
    return ranges.some((range) => range.epoch === epoch && range.first === first && range.last === last);
  });
}

async function isOrphan(store: SweepStore, name: string, task: SweepTask): Promise<boolean> {
  const { epoch, to, newest, names, adopted } = task;
  const range = rangeInName(name);
  if (adopted !== undefined && range !== null && !names.has(name)) {
    if (adopted.spared.has(stemOf(name))) return false;
    if (range.epoch !== epoch || adopted.current.has(stemOf(name)))
      return isAdoptedOrphan(store, name, adopted, newest);
  }
  const isOld = range?.epoch === epoch && range.last <= to && range.cleanTo < newest;
  if (!isOld || names.has(name)) return false;
  const traceId = traceInName(name);
  if (traceId === null) return true;
  // A copy of a held trace is named by the entry that expires its source file, so it must stay while a possible source
  // has the trace. Its name matches the files of every retention rule with that range.
  const suffix = name.slice(name.indexOf('/'), -traceId.length - 1);
  for (const source of names) if (source.endsWith(suffix) && (await mayHaveTrace(store, source, traceId))) return false;
  return true;
}

/** `name` is not in the log. A later entry can name only a revision above both the current one and `newest`. */
async function isAdoptedOrphan(
  store: SweepStore,
  name: string,
  { current }: AdoptedFiles,
  newest: LogIndex,
): Promise<boolean> {
  const stem = stemOf(name);
  const traceId = traceInName(name);
  if (traceId === null) {
    const named = current.get(stem);
    if (named == null) return named === null;
    return (isRenamed(named) && !isRenamed(name)) || revisionOf(name) < Math.max(newest, revisionOf(named));
  }
  const suffix = stem.slice(stem.indexOf('/'), -traceId.length - 1);
  const sources = [...current].filter(([other]) => other.endsWith(suffix));
  for (const [, source] of sources) if (source !== null && (await mayHaveTrace(store, source, traceId))) return false;
  return sources.length > 0 || current.has(stem);
}

/** A file without a filter may have the trace: a later leader has expired that file and named the copy. */
async function mayHaveTrace(store: SweepStore, name: string, traceId: string): Promise<boolean> {
  const filter = await store.read(filterKey(name), 0, filterBytesMax);
  const trace = computeFingerprint(Buffer.from(traceId, 'hex'));
  return filter === null || new FilterReader(filter, `the filter ${name}`).groupsWithTrace(trace).length > 0;
}

async function removeMatching(store: SweepStore, matches: (name: string) => boolean | Promise<boolean>): Promise<void> {
  const keys: string[] = [];
  for (const folder of ['spans/', 'filters/'])
    for await (const { key } of store.list(folder)) {
      const name = parseKey(key);
      if (name !== null && (await matches(name))) keys.push(key);
    }
  for (const key of keys) await store.remove(key);
}

/** Returns the name of the file that a spans or filter key belongs to, or null for any other key. */
export function parseKey(key: string): string | null {
  const [, spans, filter] = /^(?:spans\/(.+)\.parquet|filters\/(.+)\.filter)$/.exec(key) ?? [];
  return spans ?? filter ?? null;
}
