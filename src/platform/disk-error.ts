/**
 * A failure in the data directory, with a message that tells the operator what to do. Implementations of `Disk`,
 * `KeyValueStore` and `SlotFile` reject only with this error.
 */
export type DiskErrorCode =
  /** Another process, or another handle in this process, holds the lock. */
  | 'locked'
  /** Write permission is denied. */
  | 'permission'
  /** A file exists where a directory is expected, or vice versa. */
  | 'not-a-directory'
  /** No space left (ENOSPC, EDQUOT). */
  | 'full'
  /** The operating system ran out of a resource, such as file descriptors. */
  | 'resources'
  /** LevelDB reports corruption. */
  | 'damaged'
  /** A device failure or any other error, including every call after a failed write (rule A5 in docs/protocol.md). */
  | 'io';

export class DiskError extends Error {
  readonly code: DiskErrorCode;

  constructor(code: DiskErrorCode, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = 'DiskError';
    this.code = code;
  }
}

/** A full disk has postponed optional work (see `BatchOptions`). The store remains usable. */
export class DeferredWriteError extends DiskError {
  constructor(cause: DiskError) {
    super('full', cause.message, cause);
  }
}
