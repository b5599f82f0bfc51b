/**
 * Periodically checks that every live archive file and filter exists and has its recorded size (rule J14 in
 * docs/protocol.md). A pass lists the object store, and downloads only the files that differ.
 */
import { toError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import type { Logger } from '../common/logger.ts';
import { minuteMs } from '../common/units.ts';
import type { Clock } from '../platform/clock.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import type { ArchiveReader } from './archive-reader.ts';
import { toFilterKey, toParquetKey } from './file-name.ts';

export interface ArchiveScrubberOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly reader: Pick<ArchiveReader, 'listSizes' | 'verify'>;
  readonly loadFiles: () => Promise<readonly ArchivedFile[]>;
  /** Whether the object with this key is already known to be faulty. */
  readonly hasFault: (key: string) => boolean;
}

/** The delay before the first pass, and after an incomplete one. */
const retryDelayMs = 10 * minuteMs;
/** A lifecycle rule can remove thousands of files at once. */
const maxVerificationsPerPass = 100;

export class ArchiveScrubber {
  readonly #options: ArchiveScrubberOptions;
  #lagStartMs: number;
  /** Null once the scrubber is stopped. */
  #cancelTimer: (() => void) | null = null;

  constructor(options: ArchiveScrubberOptions) {
    this.#options = options;
    this.#lagStartMs = options.clock.monotonicMs();
    this.#schedule(retryDelayMs);
  }

  /** The time since the last complete pass, or since startup. */
  get lagMs(): number {
    return this.#options.clock.monotonicMs() - this.#lagStartMs;
  }

  stop(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  #schedule(delayMs: number): void {
    this.#cancelTimer = this.#options.clock.after(delayMs, () => void this.#run());
  }

  async #run(): Promise<void> {
    const { clock, logger } = this.#options;
    const result = await this.#runPass().catch(toError);
    if (this.#cancelTimer === null) return;
    if (result instanceof Error) logger.warn({ error: result.message }, 'archive scrub failed; will retry');
    if (result === true) this.#lagStartMs = clock.monotonicMs();
    this.#schedule(result === true ? limits.archiveScrubEveryMs : retryDelayMs);
  }

  /** Resolves with whether the pass is complete. */
  async #runPass(): Promise<boolean> {
    const { reader, loadFiles, hasFault } = this.#options;
    // A file is stored before the journal lists it, so the journal must be read first.
    const files = await loadFiles();
    if (files.length === 0) return true;
    const sizes = await reader.listSizes();
    const isSuspect = (key: string, bytes: number): boolean => sizes.get(key) !== bytes && !hasFault(key);
    const suspects = files.filter(
      ({ name, bytes, filterBytes }) =>
        isSuspect(toParquetKey(name), bytes) || isSuspect(toFilterKey(name), filterBytes),
    );
    // The reader reports each fault to `ArchiveIntegrity`, which ignores files that have expired in the meantime.
    for (const file of suspects.slice(0, maxVerificationsPerPass)) await reader.verify(file);
    return suspects.length <= maxVerificationsPerPass;
  }
}
