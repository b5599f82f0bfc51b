/**
 * Writes log lines to stdout asynchronously, and drops those that cannot be written, for example because the disk is
 * full or the reader of a pipe has stalled. Pino's destination would raise an uncaught exception instead, and then
 * block the exit by retrying forever.
 */
import { write, writeSync } from 'node:fs';
import { MiB } from '../common/units.ts';

const stdoutFd = 1;
const stderrFd = 2;
const retryDelayMs = 10;
const maxQueuedBytes = 16 * MiB;
/** How long an exiting process waits for a reader that accepts no data. */
const maxExitStallMs = 3_000;
const gapLine = Buffer.from('{"level":50,"msg":"dropped log lines, because the reader of stdout fell behind"}\n');

/** Whether a write failed only because a non-blocking pipe or terminal is full. */
const isWouldBlockError = (error: unknown): boolean =>
  error instanceof Error && 'code' in error && (error.code === 'EAGAIN' || error.code === 'EBUSY');

export class StdoutWriter {
  readonly #queue: Buffer[] = [];
  /** The size of the lines that were queued since the current write started. */
  #queuedBytes = 0;
  #isWriting = false;
  #isDropping = false;

  write(line: string): void {
    if (this.#queuedBytes >= maxQueuedBytes) {
      // stderr can be the same stalled pipe, so the log itself also records the gap.
      if (this.#queue.at(-1) !== gapLine) this.#queue.push(gapLine);
      this.#reportDrop('its reader is not keeping up');
      return;
    }
    const bytes = Buffer.from(line);
    this.#queue.push(bytes);
    this.#queuedBytes += bytes.length;
    if (!this.#isWriting) this.#flush();
  }

  /** Writes the queued lines. Call this when the process exits. */
  flushSync(): void {
    let stalledMs = 0;
    for (let bytes = Buffer.concat(this.#queue.splice(0)); bytes.length > 0;)
      try {
        bytes = bytes.subarray(writeSync(stdoutFd, bytes));
        stalledMs = 0;
      } catch (error) {
        if (!isWouldBlockError(error)) return;
        if (stalledMs >= maxExitStallMs) {
          this.#reportDrop('its reader has stalled', true);
          return;
        }
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, retryDelayMs);
        stalledMs += retryDelayMs;
      }
  }

  #flush(): void {
    this.#isWriting = this.#queue.length > 0;
    this.#queuedBytes = 0;
    if (this.#isWriting) this.#writeBytes(Buffer.concat(this.#queue.splice(0)));
  }

  #writeBytes(bytes: Buffer): void {
    write(stdoutFd, bytes, (error, writtenBytes) => {
      if (isWouldBlockError(error)) {
        // Queue the bytes during the delay, so that `flushSync` includes them. The timer must not prevent the exit.
        this.#queue.unshift(bytes);
        setTimeout(() => this.#writeBytes(this.#queue.shift() ?? Buffer.alloc(0)), retryDelayMs).unref();
      } else if (error === null && writtenBytes < bytes.length) this.#writeBytes(bytes.subarray(writtenBytes));
      else {
        if (error === null) this.#isDropping = false;
        else this.#reportDrop(error.message);
        this.#flush();
      }
    });
  }

  /** Reports each outage once. stderr may be unwritable too, so errors are ignored. */
  #reportDrop(reason: string, isExiting = false): void {
    if (this.#isDropping) return;
    this.#isDropping = true;
    const message = `quorate: dropping log lines, because stdout is not writable: ${reason}\n`;
    try {
      // A synchronous write could block the event loop, but an asynchronous one would be lost at exit.
      if (isExiting) writeSync(stderrFd, message);
      else write(stderrFd, message, () => undefined);
    } catch {
      // There is nowhere left to report the failure.
    }
  }
}
