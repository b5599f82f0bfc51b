/**
 * The files of a backup. Each holds a contiguous range of the log (src/store/log/log-segment.ts). Its name gives that
 * range and the hash of the last entry: `000000000001-000000004711.3f2a....log`. The names alone therefore show that no
 * file is missing, and where the next one starts.
 */
import { asHash, asIndex, type Entry, type EntryHash, type LogIndex } from '../../raft/types.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import { entryPrefixBytes } from '../../store/log/entry.ts';
import { type LogSegment, readSegment } from '../../store/log/log-segment.ts';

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

/** Sorts the files into log order. Throws if there is a gap between two of them. */
export function sortBackupFiles<File extends BackupFileRange & { readonly name: string }>(
  files: readonly File[],
): File[] {
  const sortedFiles = files.toSorted((a, b) => a.first - b.first || a.last - b.last);
  for (const [index, file] of sortedFiles.entries()) {
    const previousFile = sortedFiles[index - 1];
    if (previousFile !== undefined && file.first !== previousFile.last + 1)
      throw new Error(
        `the backup is incomplete: ${file.name} does not follow ${previousFile.name}; restore the missing file, or start a new backup in an empty directory`,
      );
  }
  return sortedFiles;
}

/** Opens a file, and verifies it as it is read. Throws `CorruptionError`, which names the file and the entry. */
export async function openBackupFile(file: BackupFile, previousFile: BackupFileRange | null): Promise<LogSegment> {
  const { base, entries } = await readSegment(file.read()).catch((error: unknown) => {
    throw error instanceof CorruptionError ? new CorruptionError(`the beginning of ${file.name}`, error.reason) : error;
  });
  const { index, hash } = base.position;
  if (index + 1 !== file.first || (previousFile !== null && hash !== previousFile.hash))
    throw new CorruptionError(`the beginning of ${file.name}`, 'it does not follow the previous file');
  return { base, entries: readFileEntries(file, entries) };
}

async function* readFileEntries(file: BackupFile, entries: LogSegment['entries']): LogSegment['entries'] {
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
