/** Streams long or incremental output to stdout. */

/** The callback of `write` gets the same error. */
const ignoreError = (): void => undefined;

/**
 * Prints each chunk as it arrives, with backpressure. Returns false without an error if the reader closes the pipe, as
 * `head` does.
 */
export async function printAll(chunks: Iterable<string> | AsyncIterable<string>): Promise<boolean> {
  try {
    if (!process.stdout.listeners('error').includes(ignoreError)) process.stdout.on('error', ignoreError);
    for await (const chunk of chunks)
      await new Promise<void>((resolve, reject) => {
        process.stdout.write(chunk, (error) => (error ? reject(error) : resolve()));
      });
    return true;
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'EPIPE') return false;
    throw error;
  }
}
