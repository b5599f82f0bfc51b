/**
 * Writes the `--audit` file as JSON lines. Each write reopens the file by name, so logrotate can move it at any time
 * without sending a signal. While the file is unwritable, records are buffered in memory. If the buffer overflows, a
 * later record reports how many were dropped. Requests never wait for the file.
 */
import { open, stat } from 'node:fs/promises';
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { KiB } from '../../common/units.ts';
import type { Clock } from '../clock.ts';
import { Sleeper } from '../timers.ts';

export interface AuditFileOptions {
  readonly node: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Records are batched for this long or up to this size, to reduce the number of writes. */
const batchDelayMs = 100;
const maxBatchBytes = 64 * KiB;
const retryDelayMs = 1_000;
const closeTimeoutMs = 1_000;

export class AuditFile implements Pick<Logger, 'info'> {
  readonly #path: string;
  readonly #options: AuditFileOptions;
  readonly #sleeper: Sleeper;
  #buffer: Uint8Array[] = [];
  #bufferedBytes = 0;
  /** The number of records dropped after the last buffered one. */
  #unreportedDropCount = 0;
  /** The error of the last write, or '' if it succeeded. */
  #lastError = '';
  /** The running flush loop, or null if the buffer is empty. */
  #flushing: Promise<void> | null = null;
  #isClosing = false;
  /** The total number of dropped records. */
  totalDroppedCount = 0;

  private constructor(path: string, options: AuditFileOptions) {
    this.#path = path;
    this.#options = options;
    this.#sleeper = new Sleeper(options.clock);
  }

  /** Rejects with a message for the operator if the file is not writable. */
  static async open(path: string, options: AuditFileOptions): Promise<AuditFile> {
    const file = new AuditFile(path, options);
    await file.#append(new Uint8Array(0)).catch((error: unknown) => {
      throw new Error(
        `--audit: cannot write to ${path} (${getErrorCode(error)}). Check the path and its permissions, or choose another file.`,
      );
    });
    // A crash can cut the last line short. Without a line break, the next record would be unreadable too.
    if (await hasPartialLastLine(path).catch(() => false)) file.#enqueue(Buffer.from('\n'));
    return file;
  }

  get isFailing(): boolean {
    return this.#lastError !== '';
  }

  /** Appends a record. Audit records consist only of fields, without a message. */
  info(fields: object): void {
    if (this.#bufferedBytes >= limits.auditQueueBytesMax) {
      this.#unreportedDropCount += 1;
      this.totalDroppedCount += 1;
      return;
    }
    this.#enqueueRecord(fields);
    this.#flushing ??= this.#flush();
    if (this.#bufferedBytes > maxBatchBytes && !this.isFailing) this.#sleeper.wake();
  }

  /** Flushes the buffer, waiting at most `closeTimeoutMs`. */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.#sleeper.wake();
    const { promise: timeout, resolve } = Promise.withResolvers<void>();
    const cancelTimer = this.#options.clock.after(closeTimeoutMs, resolve);
    await Promise.race([timeout, this.#flushing]);
    cancelTimer();
  }

  async #flush(): Promise<void> {
    while (this.#buffer.length > 0) {
      if (!this.#isClosing) await this.#sleeper.sleep(this.isFailing ? retryDelayMs : batchDelayMs);
      await this.#write();
      if (this.#isClosing && this.isFailing) break;
    }
    this.#flushing = null;
  }

  #enqueueRecord(fields: object): void {
    const { clock, node } = this.#options;
    this.#enqueue(Buffer.from(`${JSON.stringify({ time: new Date(clock.nowMs()).toISOString(), node, ...fields })}\n`));
  }

  #enqueue(line: Buffer): void {
    this.#buffer.push(line);
    this.#bufferedBytes += line.length;
  }

  async #write(): Promise<void> {
    const { logger } = this.#options;
    const bytes = Buffer.concat(this.#buffer);
    let unwritten: Uint8Array = bytes;
    this.#buffer = [];
    try {
      await this.#append(bytes, (writtenBytes) => (unwritten = unwritten.subarray(writtenBytes)));
      if (this.#lastError !== '') logger.info({ file: this.#path }, 'audit log writes resumed');
      this.#lastError = '';
    } catch (error) {
      const code = getErrorCode(error);
      if (code !== this.#lastError)
        logger.error(
          { file: this.#path, error: code },
          'failed to write the audit log; requests are still served, but records will be dropped once the buffer is full. Check disk space and the --audit file',
        );
      this.#lastError = code;
    }
    this.#bufferedBytes -= bytes.length - unwritten.length;
    if (unwritten.length > 0) this.#buffer.unshift(unwritten);
    else if (this.#unreportedDropCount > 0) {
      this.#enqueueRecord({ audit: 'missing', lines: this.#unreportedDropCount });
      this.#unreportedDropCount = 0;
    }
  }

  /** Reports progress through `onWritten`, because a full disk may accept only some of the bytes. */
  async #append(bytes: Uint8Array, onWritten: (writtenBytes: number) => void = () => undefined): Promise<void> {
    const file = await open(this.#path, 'a', 0o600);
    try {
      for (let offset = 0; offset < bytes.length;) {
        const { bytesWritten } = await file.write(bytes, offset);
        offset += bytesWritten;
        onWritten(bytesWritten);
      }
    } finally {
      await file.close();
    }
  }
}

/** Returns false for pipes and devices, which must not be read. */
async function hasPartialLastLine(path: string): Promise<boolean> {
  const stats = await stat(path);
  if (!stats.isFile() || stats.size === 0) return false;
  const file = await open(path, 'r');
  try {
    const { buffer } = await file.read(Buffer.alloc(1), 0, 1, stats.size - 1);
    return buffer.toString() !== '\n';
  } finally {
    await file.close();
  }
}

const getErrorCode = (thrown: unknown): string => {
  const error = toError(thrown) as NodeJS.ErrnoException;
  return error.code ?? error.message;
};
