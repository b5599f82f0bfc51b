/**
 * Errors for stored data that cannot be used. Corruption, a newer format and missing data are always reported as
 * distinct errors.
 */
import { DiskError } from '../platform/disk-error.ts';
import type { LogIndex } from '../raft/types.ts';

/** Stored bytes differ from what was written: a checksum, length or hash does not match, or a record is malformed. */
export class CorruptionError extends Error {
  override readonly name = 'CorruptionError';
  /** Identifies the record, for example `log entry 17`. */
  readonly location: string;
  /** Describes the corruption, for example `checksum mismatch`. */
  readonly reason: string;

  constructor(location: string, reason: string, options?: ErrorOptions) {
    super(`${location} is corrupt: ${reason}`, options);
    this.location = location;
    this.reason = reason;
  }
}

/** A corrupt or missing log entry. Another node may have an intact copy (rule A4 in docs/protocol.md). */
export class CorruptEntryError extends CorruptionError {
  readonly index: LogIndex;

  constructor(index: LogIndex, reason: string, options?: ErrorOptions) {
    super(`log entry ${index}`, reason, options);
    this.index = index;
  }
}

/** Whether the error means that stored bytes are wrong, rather than that a read failed. */
export const isCorruption = (error: unknown): error is Error =>
  error instanceof CorruptionError || (error instanceof DiskError && error.code === 'damaged');

/** Returns an error handler that gives `fallback` for corruption, and rethrows any other error. */
export const ignoreCorruption =
  <Fallback>(fallback: Fallback) =>
  (error: unknown): Fallback => {
    if (isCorruption(error)) return fallback;
    throw error;
  };

/** Intact data in a newer format. An older binary must reject such data, and never repair or truncate it (rule B4). */
export class UnsupportedFormatError extends Error {
  override readonly name = 'UnsupportedFormatError';
  /** For example `format level 17`. */
  readonly format: string;

  /** @param release the first release that can read the data, if known */
  constructor(location: string, format: string, release?: string) {
    const requiredVersion =
      release === undefined ? 'the version of Quorate that wrote it' : `Quorate ${release} or newer`;
    super(`${location} was written by a newer version (${format}): start ${requiredVersion}`);
    this.format = format;
  }
}

/** Receives corruption that shows only after a record has been read, because parts of it are decoded on first use. */
export type CorruptionHandler = (error: CorruptionError) => never;

export const throwCorruption: CorruptionHandler = (error) => {
  throw error;
};
