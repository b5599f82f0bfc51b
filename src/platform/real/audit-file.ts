/**
 * The file of `--audit`: JSON lines. Each write opens the file by its name and appends. So logrotate can move the file away
 * at any time, and no signal is needed. While the file cannot be written, lines wait in memory; when there are too many, the
 * file later says how many are missing. No request waits for it.
 */
import { open, stat } from 'node:fs/promises';
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { KiB } from '../../common/units.ts';
import type { Clock } from '../clock.ts';

export interface AuditFileOptions {
  readonly node: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Lines are gathered for this long, or up to this size, so that many requests cost few writes. */
const gatherMs = 100;
const gatherBytesMax = 64 * KiB;
const retryMs = 1_000;
const closeMs = 1_000;

export class AuditFile implements Pick<Logger, 'info'> {
  readonly #path: string;
  readonly #options: AuditFileOptions;
  #waiting: Uint8Array[] = [];
  #waitingBytes = 0;
  /** Lines that are missing at the end of those that wait. */
  #missing = 0;
  /** Why the last write failed; '' if it did not. */
  #fault = '';
  /** Writes what waits, until nothing does; null when nothing waits. */
  #writing: Promise<void> | null = null;
  /** Ends the pause before a write. */
  #hurry: () => void = () => undefined;
  #isClosing = false;
  /** Lines that were never written. */
  lost = 0;

  private constructor(path: string, options: AuditFileOptions) {
    this.#path = path;
    this.#options = options;
  }

  /** Rejects with one sentence if the file cannot be written. */
  static async open(path: string, options: AuditFileOptions): Promise<AuditFile> {
    const file = new AuditFile(path, options);
    await file.#append(new Uint8Array(0)).catch((error: unknown) => {
      throw new Error(`--audit: ${path} cannot be written (${codeOf(error)}). Correct that, or choose another file.`);
    });
    // A crash can cut the last line short. Without a line break, the next record would be unreadable too.
    if (await endsInsideLine(path).catch(() => false)) file.#enqueue(Buffer.from('\n'));
    return file;
  }

  get isFailing(): boolean {
    return this.#fault !== '';
  }

  /** Adds a line. It has no sentence: its fields say everything. */
  info(fields: object): void {
    if (this.#waitingBytes >= limits.auditWaitingBytesMax) {
      this.#missing += 1;
      this.lost += 1;
      return;
    }
    this.#add(fields);
    this.#writing ??= this.#writeAll();
    if (this.#waitingBytes > gatherBytesMax && !this.isFailing) this.#hurry();
  }

  /** Writes what waits, if that is possible soon. */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.#hurry();
    const { promise: isLate, resolve } = Promise.withResolvers<void>();
    const cancel = this.#options.clock.after(closeMs, resolve);
    await Promise.race([isLate, this.#writing]);
    cancel();
  }

  async #writeAll(): Promise<void> {
    while (this.#waiting.length > 0) {
      if (!this.#isClosing) await this.#pause(this.isFailing ? retryMs : gatherMs);
      await this.#write();
      if (this.#isClosing && this.isFailing) break;
    }
    this.#writing = null;
  }

  #pause(ms: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancel = this.#options.clock.after(ms, resolve);
    this.#hurry = resolve;
    return promise.finally(cancel);
  }

  #add(fields: object): void {
    const { clock, node } = this.#options;
    this.#enqueue(Buffer.from(`${JSON.stringify({ time: new Date(clock.nowMs()).toISOString(), node, ...fields })}\n`));
  }

  #enqueue(line: Buffer): void {
    this.#waiting.push(line);
    this.#waitingBytes += line.length;
  }

  async #write(): Promise<void> {
    const { logger } = this.#options;
    const bytes = Buffer.concat(this.#waiting);
    let left: Uint8Array = bytes;
    this.#waiting = [];
    try {
      await this.#append(bytes, (written) => (left = left.subarray(written)));
      if (this.#fault !== '') logger.info({ file: this.#path }, 'the audit is written again');
      this.#fault = '';
    } catch (error) {
      const fault = codeOf(error);
      if (fault !== this.#fault)
        logger.error(
          { file: this.#path, error: fault },
          'the audit cannot be written: free disk space, or correct the file of --audit. Requests go on, and lines will be missing once too many wait',
        );
      this.#fault = fault;
    }
    this.#waitingBytes -= bytes.length - left.length;
    if (left.length > 0) this.#waiting.unshift(left);
    else if (this.#missing > 0) {
      this.#add({ audit: 'missing', lines: this.#missing });
      this.#missing = 0;
    }
  }

  /** A full disk may take a part of the bytes: `wrote` hears of it. */
  async #append(bytes: Uint8Array, wrote: (written: number) => void = () => undefined): Promise<void> {
    const file = await open(this.#path, 'a', 0o600);
    try {
      for (let at = 0; at < bytes.length;) {
        const { bytesWritten } = await file.write(bytes, at);
        at += bytesWritten;
        wrote(bytesWritten);
      }
    } finally {
      await file.close();
    }
  }
}

/** Returns false for pipes and devices, which must not be read. */
async function endsInsideLine(path: string): Promise<boolean> {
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

const codeOf = (thrown: unknown): string => {
  const error = toError(thrown) as NodeJS.ErrnoException;
  return error.code ?? error.message;
};
