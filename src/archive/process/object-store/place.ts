/** Where the files of the archive are: a directory, or a bucket of an S3-compatible store. */

/** The object that records which cluster writes to an archive. */
export const markerKey = 'quorate-archive.json';

/** A file on this machine that is to be archived. */
export interface LocalFile {
  readonly path: string;
  readonly bytes: number;
  /** In hex. */
  readonly sha256: string;
  readonly md5: string;
}

export interface StoredFile {
  readonly key: string;
  readonly bytes: number;
}

export interface ObjectStore {
  /** As the operator gave it. */
  readonly name: string;
  /** A path on this machine for a new file, until `put` takes it. */
  draft(): Promise<string>;
  /** Deletes all drafts, at once: the process is about to end. */
  abandon(): void;
  /** Deletes the drafts of processes that were killed. `draft` does it, too. `isAll`: see `Drafts.removeLeft`. */
  removeLeftDrafts(isAll: boolean): Promise<void>;
  /** Stores the file under `key`, whole or not at all, and takes it away from its path. */
  put(key: string, file: LocalFile): Promise<void>;
  putBytes(key: string, bytes: Uint8Array): Promise<void>;
  /** Bytes [start, end) of a file; null: there is no such file. Fewer come back if it ends earlier. */
  read(key: string, start: number, end: number, signal?: AbortSignal): Promise<Uint8Array | null>;
  /** Rejects if the store as a whole is unavailable. This distinguishes an outage from a fault of one file. */
  checkAvailable(): Promise<void>;
  /** The files whose keys begin with `prefix`, which ends with a slash. */
  list(prefix: string): AsyncIterable<StoredFile>;
  /** A file that is not there is no error. */
  remove(key: string): Promise<void>;
  /**
   * A bucket with versioning keeps a file that was removed. This deletes all versions of the files that are meant. `newest`: the key of a
   * recent file, which shows whether the bucket keeps versions if it refuses to list them; null: there is none.
   */
  removeVersions?(isMeant: (key: string) => Promise<boolean>, newest: string | null): Promise<void>;
  /** Deletes all versions of one removed file. Rejects if some may remain. */
  removeVersionsOf?(key: string): Promise<void>;
}

/** One sentence that says what is wrong with the place, and what to do. */
export class ObjectStoreError extends Error {
  override readonly name = 'PlaceError';
}

/** The store sent no response, or there are no credentials for it. */
export class UnreachableError extends ObjectStoreError {}

/** The object must be restored from an archival storage class before it can be read. */
export class ColdStorageError extends ObjectStoreError {}
