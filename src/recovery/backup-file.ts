/**
 * The files of a backup. Each holds a contiguous range of the log (src/store/log/log-stream.ts). Its name gives that
 * range and the hash of the last entry: `000000000001-000000004711.3f2a....log`. The names alone therefore show where
 * the files have a gap, and where the next one starts.
 */
import { asHash, asIndex, type Entry, type EntryHash, type LogIndex } from '../raft/types.ts';
import { CorruptionError } from '../store/storage-errors.ts';
import type { Fingerprint } from '../store/blocks/fingerprint.ts';
import type { MarkerSnapshot } from '../store/index/marker-snapshot.ts';
import type { BaseRecord } from '../store/log/base-record.ts';
import { entryPrefixBytes } from '../store/log/entry.ts';
import { type LogStream, readLogStream } from '../store/log/log-stream.ts';

/** The fields of a backup file's name. */
export interface BackupFileRange {
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** The hash of the last entry. */
  readonly hash: EntryHash;
}

export interface BackupFile extends BackupFileRange {
  readonly name: string;
  /** Streams the file. Each call starts from the beginning. */
  readonly read: () => AsyncIterable<Uint8Array>;
  /** The following fields come from the manifest, and spare a restore the files that it does not need. */
  readonly bytes?: number;
  /** No entry was written later. */
  readonly endTimeMs?: number;
  /** Whether the file has a `trim` entry. Undefined if that is unknown. */
  readonly hasTrim?: boolean | undefined;
  /** Reads the file's traces from its filter. Throws `CorruptionError`. */
  readonly readFingerprints?: (() => Promise<Iterable<Fingerprint>>) | undefined;
  /** The node's expiry markers at the time when the file was copied. `read` throws `CorruptionError`. */
  readonly markers?: { readonly through: number; readonly read: () => Promise<MarkerSnapshot> } | undefined;
}

const padIndex = (index: LogIndex): string => String(index).padStart(12, '0');

export const formatBackupFileName = ({ first, last, hash }: BackupFileRange): string =>
  `${padIndex(first)}-${padIndex(last)}.${hash}.log`;

/** Returns null if the name is not that of a backup file. */
export function parseBackupFileName(name: string): BackupFileRange | null {
  const [, first, last, hash = ''] = /^(\d{12,16})-(\d{12,16})\.([\da-f]{32})\.log$/.exec(name) ?? [];
  return first === undefined
    ? null
    : { first: asIndex(Number(first)), last: asIndex(Number(last)), hash: asHash(hash) };
}

/** Returns the file before `files[index]`, or null if there is none, or a gap precedes that file. */
export function getPreviousFile<File extends BackupFileRange>(files: readonly File[], index: number): File | null {
  const previousFile = files[index - 1];
  return previousFile !== undefined && previousFile.last + 1 === files[index]?.first ? previousFile : null;
}

/** Reads only the beginning of a file. Throws `CorruptionError`. */
export async function readFileBase(file: BackupFile): Promise<BaseRecord> {
  const chunks = file.read()[Symbol.asyncIterator]();
  try {
    return (await openBackupFile({ ...file, read: () => ({ [Symbol.asyncIterator]: () => chunks }) }, null)).base;
  } finally {
    await chunks.return?.();
  }
}

/** Opens a file, and verifies it as it is read. Throws `CorruptionError`, which names the file and the entry. */
export async function openBackupFile(file: BackupFile, previousFile: BackupFileRange | null): Promise<LogStream> {
  const { base, entries } = await readLogStream(file.read()).catch((error: unknown) => {
    throw error instanceof CorruptionError ? new CorruptionError(`the beginning of ${file.name}`, error.reason) : error;
  });
  const { index, hash } = base.position;
  if (index + 1 !== file.first || (previousFile !== null && hash !== previousFile.hash))
    throw new CorruptionError(`the beginning of ${file.name}`, 'it does not follow the previous file');
  return { base, entries: readFileEntries(file, entries) };
}

async function* readFileEntries(file: BackupFile, entries: LogStream['entries']): LogStream['entries'] {
  let lastEntry: Entry | null = null;
  try {
    for await (const entry of entries) {
      yield entry;
      lastEntry = entry;
    }
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error;
    throw new CorruptionError(`${error.location} of ${file.name}`, error.reason, { cause: error });
  }
  if (lastEntry?.index !== file.last || lastEntry.hash !== file.hash)
    throw new CorruptionError(
      `entry ${file.last} of ${file.name}`,
      lastEntry !== null && lastEntry.index >= file.last ? 'it does not match the file name' : 'it is missing',
    );
}

export interface CheckedFile {
  /** The number of entries. */
  readonly entries: number;
  readonly bytes: number;
  /** When the last entry was written. */
  readonly endTimeMs: number;
}

/** Reads and verifies a whole file. Throws `CorruptionError`. */
export async function checkBackupFile(file: BackupFile, previousFile: BackupFileRange | null): Promise<CheckedFile> {
  let [entryCount, bytes, endTimeMs] = [0, 0, 0];
  for await (const entry of (await openBackupFile(file, previousFile)).entries) {
    entryCount += 1;
    bytes += entry.payload.length + entryPrefixBytes;
    endTimeMs = entry.timeMs;
  }
  return { entries: entryCount, bytes, endTimeMs };
}
