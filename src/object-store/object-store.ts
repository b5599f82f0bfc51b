/** The interface to the storage for archive files: a directory, or a bucket in an S3-compatible store. */

/** The key of the ownership marker: the object that records which cluster writes to an archive. */
export const markerKey = 'quorate-archive.json';

/** The key of the object that marks a prefix as the location of a backup. */
export const backupMarkerKey = 'quorate-backup.json';

/** A local file that is ready to be stored. */
export interface LocalFile {
  readonly path: string;
  readonly bytes: number;
  /** Both hashes are in hex. */
  readonly sha256: string;
  readonly md5: string;
}

export interface StoredFile {
  readonly key: string;
  readonly bytes: number;
}

export interface ObjectStore {
  /** The location, as the operator specified it. */
  readonly name: string;
  /** The mode with which to create a file at a path from `createTempPath`. */
  readonly tempFileMode: number;
  /** Returns a local path at which to write a new file before passing it to `putFile`. */
  createTempPath(): Promise<string>;
  /** Deletes all of this process's temporary files synchronously, because it is about to exit. */
  removeTempFilesSync(): void;
  /**
   * Deletes the temporary files left by killed processes. `createTempPath` runs this cleanup too. With `includeRecent`,
   * also deletes the files of other running processes: see `TempFileTracker.removeStaleFiles`.
   */
  removeStaleTempFiles(includeRecent: boolean): Promise<void>;
  /** Stores the file atomically under `key`, and removes it from its local path. */
  putFile(key: string, file: LocalFile): Promise<void>;
  putBytes(key: string, bytes: Uint8Array): Promise<void>;
  /**
   * Returns the bytes [start, end) of an object, or fewer if it is shorter. Returns null if the object does not exist.
   */
  read(key: string, start: number, end: number, signal?: AbortSignal): Promise<Uint8Array | null>;
  /** Rejects if the store as a whole is unavailable. This distinguishes an outage from a fault of one file. */
  checkAvailable(): Promise<void>;
  /** Lists the objects whose keys start with `prefix`, which must end with a slash. */
  list(prefix: string): AsyncIterable<StoredFile>;
  /** Succeeds even if the object does not exist. */
  remove(key: string): Promise<void>;
  /**
   * Deletes all versions of the matching objects, which a versioned bucket keeps after `remove`. `recentKey` names a
   * recent object, or is null to use the ownership marker. If the bucket does not allow listing versions, that object
   * is probed to determine whether the bucket is versioned.
   */
  removeVersions?(matches: (key: string) => Promise<boolean>, recentKey: string | null): Promise<void>;
  /** Deletes all versions of one removed file. Rejects if some may remain. */
  removeAllVersions?(key: string): Promise<void>;
}

/** The message describes the problem with the store, and how to fix it. */
export class ObjectStoreError extends Error {
  override readonly name = 'ObjectStoreError';
}

/** The store sent no response, or there are no credentials for it. */
export class StoreUnreachableError extends ObjectStoreError {}

/** The object must be restored from an archival storage class before it can be read. */
export class ColdStorageError extends ObjectStoreError {}
