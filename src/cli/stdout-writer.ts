/**
 * Writes log lines to stdout asynchronously, and drops those that cannot be written, for example because the disk is
 * full. Pino's destination would raise an uncaught exception instead, and then block the exit by retrying forever.
 */
import { write, writeSync } from 'node:fs';

const stdoutFd = 1;
const stderrFd = 2;
const retryDelayMs = 10;

/** Whether a non-blocking pipe or terminal is waiting for its reader. */
const isWouldBlockError = (error: unknown): boolean =>
  error instanceof Error && 'code' in error && (error.code === 'EAGAIN' || error.code === 'EBUSY');

export class StdoutWriter {
  readonly #queue: Buffer[] = [];
  #isWriting = false;
  #isDropping = false;

  write(line: string): void {
    this.#queue.push(Buffer.from(line));
    if (!this.#isWriting) this.#flush();
  }

  /** Writes the queued lines. Call this when the process exits. */
  flushSync(): void {
    for (let bytes = Buffer.concat(this.#queue.splice(0)); bytes.length > 0;)
      try {
        bytes = bytes.subarray(writeSync(stdoutFd, bytes));
      } catch (error) {
        if (!isWouldBlockError(error)) return;
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, retryDelayMs);
      }
  }

  #flush(): void {
    this.#isWriting = this.#queue.length > 0;
    if (this.#isWriting) this.#writeBytes(Buffer.concat(this.#queue.splice(0)));
  }

  #writeBytes(bytes: Buffer): void {
    write(stdoutFd, bytes, (error, writtenBytes) => {
      if (isWouldBlockError(error)) {
        // Queue the bytes during the delay, so that `flushSync` includes them.
        this.#queue.unshift(bytes);
        setTimeout(() => this.#writeBytes(this.#queue.shift() ?? Buffer.alloc(0)), retryDelayMs);
      } else if (error === null && writtenBytes < bytes.length) this.#writeBytes(bytes.subarray(writtenBytes));
      else {
        // Report each outage once. stderr may be unwritable too.
        if (error !== null && !this.#isDropping)
          write(
            stderrFd,
            `quorate: dropping log lines, because stdout is not writable: ${error.message}\n`,
            () => undefined,
          );
        this.#isDropping = error !== null;
        this.#flush();
      }
    });
  }
}
