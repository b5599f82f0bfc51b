/**
 * A file that an operator may change while the program runs. It is read again every second. A file that is wrong or cannot be
 * read changes nothing: the last good one stays in force.
 */
import { readFile } from 'node:fs/promises';
import { describeFileFault, invalidFileError } from '../config/settings.ts';
import type { Logger } from '../common/logger.ts';
import type { Clock } from '../platform/clock.ts';
import { textOf } from '../platform/file-text.ts';
import type { Meters } from './metrics/meters.ts';

const everyMs = 1_000;

export interface FollowedFileOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly meters: Pick<Meters, 'gauge'>;
  /** The flag that names the file, such as `auth`. */
  readonly flag: string;
  /** Takes the content. Throws an error with the end of a sentence about the file, and then has changed nothing. */
  readonly use: (text: string) => void;
  /** Whether another file that this one names has changed since `use`. */
  readonly hasChanged?: () => Promise<boolean>;
}

export class FollowedFile {
  readonly #path: string;
  readonly #options: FollowedFileOptions;
  /** The content that is in force. */
  #text: string;
  /** What is wrong with the file now; '' when nothing is. */
  #fault = '';
  #isClosed = false;
  #cancel: () => void = () => undefined;

  private constructor(path: string, text: string, options: FollowedFileOptions) {
    const { flag, meters, use } = options;
    this.#path = path;
    this.#text = text;
    this.#options = options;
    use(text);
    meters.gauge(
      `quorate_${flag.replaceAll('-', '_')}_file_refused`,
      `1 while the file of --${flag} is wrong or cannot be read. The one before then stays in force; the log says what is wrong.`,
      () => (this.#fault === '' ? 0 : 1),
    );
  }

  /** Reads the file for the first time. Rejects with one sentence when it is wrong. */
  static async open(path: string, options: FollowedFileOptions): Promise<FollowedFile> {
    try {
      return new FollowedFile(path, textOf(await readFile(path)), options);
    } catch (error) {
      throw invalidFileError(options.flag, path, error);
    }
  }

  /** Looks at the file every second from now on, until `close`. */
  begin(): void {
    if (this.#isClosed) return;
    this.#cancel = this.#options.clock.after(everyMs, () => void this.look().then(() => this.begin()));
  }

  /** Looks at the file now. */
  async look(): Promise<void> {
    const { flag, hasChanged, logger, use } = this.#options;
    try {
      const text = textOf(await readFile(this.#path));
      const isNew = text !== this.#text || (await hasChanged?.()) === true;
      if (isNew) use(text);
      if (isNew || this.#fault !== '') logger.info({}, `the file of --${flag} was read again, and is in force`);
      this.#text = text;
      this.#fault = '';
    } catch (error) {
      const fault = describeFileFault(error);
      if (fault !== this.#fault)
        logger.error(
          { file: this.#path },
          `the file of --${flag} ${fault}: the one before stays in force until you correct it`,
        );
      this.#fault = fault;
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#cancel();
  }
}
