/** Streams long or incremental output to stdout. */
import { pipeline } from 'node:stream/promises';

/**
 * Prints each chunk as it arrives, with backpressure. Returns false without an error if the reader closes the pipe, as
 * `head` does.
 */
export async function printAll(chunks: Iterable<string> | AsyncIterable<string>): Promise<boolean> {
  try {
    await pipeline(chunks, process.stdout, { end: false });
    return true;
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'EPIPE') return false;
    throw error;
  }
}
