/**
 * The error that stops a node after a failed write, which is never retried (rule A5 in docs/protocol.md). Requests in
 * flight fail with the same error. It is retryable, because another node can serve them.
 */
import { QuorateError } from '../../common/errors.ts';
import { DiskError } from '../../platform/disk-error.ts';

/** @param target what could not be written: `the log` or `the hard state` */
export function createWriteError(target: string, cause: unknown): QuorateError {
  const isFull = cause instanceof DiskError && cause.code === 'full';
  const error = new QuorateError(
    'unavailable',
    isFull
      ? `failed to write ${target}: the disk is full. Restart the node: it will delete its ballast file to make room, and accept exports again once space is freed`
      : `failed to write ${target} (${getRootMessage(cause)}): check the disk, then restart the node`,
  );
  error.cause = cause;
  return error;
}

/**
 * Returns the innermost cause's message, which comes from the operating system or LevelDB and includes the file name.
 */
function getRootMessage(cause: unknown): string {
  if (!(cause instanceof Error)) return String(cause);
  return cause.cause instanceof Error ? getRootMessage(cause.cause) : cause.message;
}
