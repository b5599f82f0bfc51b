/**
 * The interface to the place that holds a backup: a directory or a bucket. A backup consists of log files, the list of
 * deletions, the archive journal, which lists the archived files and the legal holds, and a manifest of all these.
 */
import type { BackupFile } from '../recovery/backup-file.ts';
import { BackupError } from './backup-error.ts';
import type { BackupLayout, ListedObject } from './manifest.ts';

export interface StoredManifest {
  readonly bytes: Uint8Array;
  /** The argument for the next `replaceManifest`. Only the store interprets it. */
  readonly revision: unknown;
}

export interface BackupStore {
  readonly location: string;
  /** The layout that this store writes. It can read a copy of a backup with the other one. */
  readonly layout: BackupLayout;
  readManifest(): Promise<StoredManifest | null>;
  /** Streams an object. `sizeHint` is its expected size. Throws `MissingObjectError`. */
  read(key: string, sizeHint?: number): AsyncIterable<Uint8Array>;
  /** Returns the sizes of those of the objects that exist. A bucket adds all other objects below `prefix`. */
  readSizes(keys: readonly string[], prefix: string): Promise<ReadonlyMap<string, number>>;
  /** `prefix` is empty or ends with a slash. With `isRecursive` unset, only the objects directly below it matter. */
  listKeys(prefix: string, isRecursive?: boolean): AsyncIterable<string>;
  /** Explains why there is no manifest, if the store has traces of one. */
  describeMissingManifest(): Promise<string | null>;

  /** Excludes other writers as far as the store can, and runs `body`, which may call the methods below. */
  withWriteAccess<Result>(body: () => Promise<Result>): Promise<Result>;
  /** Rejects a place that is unfit for a backup. */
  checkWritable(hasManifest: boolean): Promise<void>;
  /** Writes a temporary file, and stores it under the key that `inspect` returns. Null discards it. */
  writeFile(
    chunks: AsyncIterable<Uint8Array>,
    inspect: (read: BackupFile['read']) => Promise<string | null>,
  ): Promise<ListedObject | null>;
  writeBytes(key: string, bytes: Uint8Array): Promise<void>;
  /** Returns the new revision. Rejects if another writer has replaced `revision`, which is null for a new backup. */
  replaceManifest(bytes: Uint8Array, revision: unknown): Promise<unknown>;
  /** Succeeds even if the object does not exist. A versioned bucket keeps its content until `removeVersions`. */
  remove(key: string): Promise<void>;
  /** Removes the old versions of an object and of its filter. Rejects with `ObjectStoreError` if some remain. */
  removeVersions(key: string): Promise<void>;
  /** Returns the keys below `files/` that have versions, and that `isSelected` accepts. */
  findVersionedKeys(isSelected: (key: string) => boolean): Promise<ReadonlySet<string>>;
}

export class MissingObjectError extends Error {}

/** The backup lacks entries, or the cluster's log does not continue it. */
export class BackupGapError extends BackupError {}

/** A file was pruned or rewritten while it was being read. */
export class BackupChangedError extends BackupError {
  constructor(name: string) {
    super(`${name} was pruned or rewritten while it was being read: retry, or stop \`quorate backup\` first`);
  }
}

export const isBucket = (location: string): boolean => location.startsWith('s3://');

export const formatNewBackupHint = (location: string): string =>
  `start a new backup in an empty ${isBucket(location) ? 'prefix' : 'directory'}`;

/** Hides the latency of a bucket. After a failure, starts no more items, and waits for those in progress. */
export async function forEachConcurrently<Item>(
  items: Iterable<Item>,
  visit: (item: Item) => Promise<void>,
): Promise<void> {
  const queue = (function* () {
    yield* items;
  })();
  const workers = Array.from({ length: 32 }, async () => {
    for (const item of queue) await visit(item);
  });
  await Promise.allSettled(workers);
  await Promise.all(workers);
}
