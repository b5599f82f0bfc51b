/**
 * The files of a backup. Each is a piece of the log (src/store/log/log-segment.ts), and its name says which entries it has
 * and what the hash of the last one is: `000000000001-000000004711.3f2a....log`. So the names alone show that no file is
 * missing, and where the next one begins.
 */
import { asHash, asIndex, type Entry, type EntryHash, type LogIndex } from '../../raft/types.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import type { BaseRecord } from '../../store/log/base-record.ts';
import { entryHeadBytes } from '../../store/log/entry.ts';
import { readSegment } from '../../store/log/log-segment.ts';

/** What the name of a file says. */
export interface FileRange {
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** Of the last entry. */
  readonly hash: EntryHash;
}

export interface BackupFile extends FileRange {
  readonly name: string;
  /** The bytes of the file. Each call begins anew. */
  readonly read: () => AsyncIterable<Uint8Array>;
}

const digits = (index: LogIndex): string => String(index).padStart(12, '0');

export const nameOfFile = ({ first, last, hash }: FileRange): string => `${digits(first)}-${digits(last)}.${hash}.log`;

/** null: this is no file of a backup. */
export function rangeOfFile(name: string): FileRange | null {
  const [, first, last, hash = ''] = /^(\d{12,16})-(\d{12,16})\.([\da-f]{32})\.log$/.exec(name) ?? [];
  return first === undefined
    ? null
    : { first: asIndex(Number(first)), last: asIndex(Number(last)), hash: asHash(hash) };
}

/** The files in the order of the log. Throws a sentence when one is missing between two others. */
export function inOrder<File extends FileRange & { readonly name: string }>(files: readonly File[]): File[] {
  const sorted = files.toSorted((left, right) => left.first - right.first || left.last - right.last);
  for (const [at, file] of sorted.entries()) {
    const before = sorted[at - 1];
    if (before !== undefined && file.first !== before.last + 1)
      throw new Error(
        `the backup is not whole: ${file.name} does not follow ${before.name}. Put the missing file back, or begin another backup in an empty directory`,
      );
  }
  return sorted;
}

export interface OpenedFile {
  readonly base: BaseRecord;
  readonly entries: AsyncGenerator<Entry, void, undefined>;
}

/** Opens a file and checks it while it is read. Throws `DamagedError` with the name of the file and the entry. */
export async function openFile(file: BackupFile, before: FileRange | null): Promise<OpenedFile> {
  const { base, entries } = await readSegment(file.read()).catch((error: unknown) => {
    throw error instanceof CorruptionError ? new CorruptionError(`the beginning of ${file.name}`, error.reason) : error;
  });
  const { index, hash } = base.position;
  if (index + 1 !== file.first || (before !== null && hash !== before.hash))
    throw new CorruptionError(`the beginning of ${file.name}`, 'it does not follow the file before it');
  return { base, entries: namingFile(file, entries) };
}

async function* namingFile(file: BackupFile, entries: OpenedFile['entries']): OpenedFile['entries'] {
  let end: Entry | null = null;
  try {
    for await (const entry of entries) {
      yield entry;
      end = entry;
    }
  } catch (error) {
    throw inFile(file, error);
  }
  if (end?.index !== file.last || end.hash !== file.hash)
    throw new CorruptionError(
      `entry ${file.last} of ${file.name}`,
      end !== null && end.index >= file.last ? 'it is not the one in the name of the file' : 'it is missing',
    );
}

function inFile({ name }: BackupFile, error: unknown): unknown {
  return error instanceof CorruptionError
    ? new CorruptionError(`${error.location} of ${name}`, error.reason, { cause: error })
    : error;
}

export interface CheckedFile {
  readonly entries: number;
  readonly bytes: number;
  /** When the last entry was written. */
  readonly endTimeMs: number;
}

/** Reads a whole file. Throws `DamagedError`. */
export async function checkFile(file: BackupFile, before: FileRange | null): Promise<CheckedFile> {
  let [entries, bytes, endTimeMs] = [0, 0, 0];
  for await (const entry of (await openFile(file, before)).entries) {
    entries += 1;
    bytes += entry.payload.length + entryHeadBytes;
    endTimeMs = entry.timeMs;
  }
  return { entries, bytes, endTimeMs };
}
