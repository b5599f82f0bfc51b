/**
 * A configuration file that is reloaded while the process runs, by polling once a second. If the file is invalid or
 * unreadable, the last valid version stays in effect.
 */
import { readFile } from 'node:fs/promises';
import { describeFileError, createInvalidFileError, type Warn } from '../config/settings.ts';
import type { Logger } from '../common/logger.ts';
import type { Clock } from '../platform/clock.ts';
import { sha256Hex } from '../platform/digest.ts';
import { decodeTextFile } from '../platform/text-file.ts';
import type { ServerMetrics } from './metrics/server-metrics.ts';

export const watchedFileFlags = [
  'auth',
  'oidc',
  'cells',
  'prices',
  'team-settings',
  'change-webhook',
  'alert-rules',
  'alertmanager',
  'alert-webhook',
  'alert-gateway-token',
] as const;
export type WatchedFileFlag = (typeof watchedFileFlags)[number];

export const describeFileMetric = (flag: WatchedFileFlag): { readonly name: string; readonly help: string } => ({
  name: `quorate_${flag.replaceAll('-', '_')}_file_refused`,
  help: `1 while the --${flag} file is invalid or unreadable. The last valid version stays in effect, and the cause is logged.`,
});

const pollIntervalMs = 1_000;
const maxLoggedWarnings = 50;

export interface WatchedFileOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Pick<ServerMetrics, 'registerGauge'>;
  /** The flag that names the file, such as `auth`. */
  readonly flag: WatchedFileFlag;
  /** Parses and applies the content. If it is invalid, changes nothing and throws an error that gives the reason. */
  readonly load: (content: string, warn: Warn) => void;
  /** Returns true if a file that this one refers to has changed since the last `load`. */
  readonly hasChanged?: () => Promise<boolean>;
}

export class WatchedFile {
  readonly #path: string;
  readonly #options: WatchedFileOptions;
  /** The content currently in effect. */
  #content: string;
  #digest = '';
  /** Why the last reload failed, or an empty string if it succeeded. */
  #lastError = '';
  #isClosed = false;
  #cancelTimer: () => void = () => undefined;

  private constructor(path: string, content: string, options: WatchedFileOptions) {
    const { flag, metrics } = options;
    this.#path = path;
    this.#content = content;
    this.#options = options;
    this.#load(content);
    const { name, help } = describeFileMetric(flag);
    metrics.registerGauge(name, help, () => (this.#lastError === '' ? 0 : 1));
  }

  /** Reads and loads the file. Rejects with a one-line error if it is invalid. */
  static async open(path: string, options: WatchedFileOptions): Promise<WatchedFile> {
    try {
      return new WatchedFile(path, decodeTextFile(await readFile(path)), options);
    } catch (error) {
      throw createInvalidFileError(options.flag, path, error);
    }
  }

  get flag(): WatchedFileFlag {
    return this.#options.flag;
  }

  /** Identifies the content in effect. It must not reach clients, who could use it to guess a secret in the file. */
  get digest(): string {
    return this.#digest;
  }

  /** Why the file's current content is not in effect, such as `is invalid (…)`, or null if it is. */
  get problem(): string | null {
    return this.#lastError || null;
  }

  /** Polls the file until `close` is called. */
  startWatching(): void {
    if (this.#isClosed) return;
    this.#cancelTimer = this.#options.clock.after(
      pollIntervalMs,
      () => void this.reload().then(() => this.startWatching()),
    );
  }

  /** Checks the file now, and reloads it if it has changed. */
  async reload(): Promise<void> {
    const { flag, hasChanged, logger } = this.#options;
    try {
      const content = decodeTextFile(await readFile(this.#path));
      const needsReload = content !== this.#content || (await hasChanged?.()) === true;
      if (needsReload) this.#load(content);
      if (needsReload || this.#lastError !== '') logger.info({}, `reloaded the --${flag} file`);
      this.#content = content;
      this.#lastError = '';
    } catch (error) {
      const problem = describeFileError(error);
      if (problem !== this.#lastError)
        logger.error({ file: this.#path }, `the --${flag} file ${problem}: keeping the last valid version`);
      this.#lastError = problem;
    }
  }

  /** Logs warnings only for a version that takes effect, because an invalid one is parsed again on every poll. */
  #load(content: string): void {
    const { flag, logger, load } = this.#options;
    const problems: string[] = [];
    load(content, (problem) => void problems.push(problem));
    this.#digest = sha256Hex(Buffer.from(content.trim()));
    for (const problem of problems.slice(0, maxLoggedWarnings))
      logger.warn({ file: this.#path, problems: problems.length }, `check the --${flag} file: ${problem}`);
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelTimer();
  }
}
