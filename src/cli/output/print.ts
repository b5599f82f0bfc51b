/** Streams long or incremental output to stdout. */
import { once } from 'node:events';

let writeError: Error | null = null;

/** Stays registered, because a write can fail after `printAll` has returned. */
const recordWriteError = (error: Error): void => void (writeError ??= error);

/**
 * Prints each chunk as it arrives, with backpressure. Returns false without an error if the reader closes the pipe, as
 * `head` does. It avoids `pipeline`, which leaves listeners on stdout after every call.
 */
export async function printAll(chunks: Iterable<string | Uint8Array> | AsyncIterable<string>): Promise<boolean> {
  const { stdout } = process;
  stdout.off('error', recordWriteError).on('error', recordWriteError);
  for await (const chunk of chunks) {
    if (writeError === null && !stdout.write(chunk)) await once(stdout, 'drain').catch(recordWriteError);
    if (writeError === null) continue;
    if ('code' in writeError && writeError.code === 'EPIPE') return false;
    throw writeError;
  }
  return true;
}
