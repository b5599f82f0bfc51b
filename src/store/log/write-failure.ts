/**
 * The error with which a node stops after a failed write: nothing is tried again (rule A5). Requests that are still in
 * flight fail with the same error, so it is retryable: another node can serve them.
 */
import { QuorateError } from '../../common/errors.ts';
import { DiskError } from '../../platform/disk-error.ts';

/** @param what could not be written: `the log`, `the hard state` */
export function writeFailure(what: string, cause: unknown): QuorateError {
  const isFull = cause instanceof DiskError && cause.code === 'full';
  const error = new QuorateError(
    'unavailable',
    isFull
      ? `${what} could not be written, because the disk is full: restart the node. It deletes its ballast file to have room, and takes exports again once disk space is free`
      : `${what} could not be written (${reasonOf(cause)}): check the disk, then restart the node`,
  );
  error.cause = cause;
  return error;
}

/** What the operating system or LevelDB said: it names the file. */
function reasonOf(cause: unknown): string {
  if (!(cause instanceof Error)) return String(cause);
  return cause.cause instanceof Error ? reasonOf(cause.cause) : cause.message;
}
