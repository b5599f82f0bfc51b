/** Prints to standard output what may be long, or comes piece by piece. */
import { pipeline } from 'node:stream/promises';

/**
 * Prints each piece when it is there, and waits while the reader is slow. When the reader closes the pipe, as `head`
 * does, it stops without an error and returns false.
 */
export async function printAll(pieces: Iterable<string> | AsyncIterable<string>): Promise<boolean> {
  try {
    await pipeline(pieces, process.stdout, { end: false });
    return true;
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'EPIPE') return false;
    throw error;
  }
}
