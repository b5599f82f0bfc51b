/**
 * Reads the whole log from disk, slowly and without end (rule F3). So this node finds damage while other nodes still
 * have intact copies. Each block must be found through every trace in it (rule F2). Damage is repaired as for any read:
 * entries by `LogReader`, the index by `TraceIndexer`.
 *
 * The scrub delays nothing: it reads a limited number of bytes a tick, lets other work run after each entry, and pauses
 * while writes wait. After a restart it begins with the oldest entry; opening has verified the end of the log.
 */
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { DiskError } from '../../platform/disk-error.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { Platform } from '../../platform/platform.ts';
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import { type BlockLog, NotInLogError } from '../../store/log/block-log.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import { Summarizer } from '../../store/blocks/summarizer.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import type { Fingerprint } from '../../store/blocks/fingerprint.ts';

export interface ScrubOptions {
  readonly platform: Pick<Platform, 'clock' | 'codec' | 'executor'>;
  readonly log: Pick<BlockLog, 'base'>;
  readonly entries: Pick<LogReader, 'readStored'>;
  /** Whether the trace index has this block for every trace in it. If not, the index repairs itself. */
  readonly index: { finds(block: LogIndex, traces: Iterable<Fingerprint>): Promise<boolean> };
  readonly logger: Logger;
  /** The last entry that is known to be committed and is in the index. */
  readonly applied: () => LogIndex;
  /** Whether writes wait; the scrub pauses then. */
  readonly isBusy: () => boolean;
  /** 0: no scrub. */
  readonly bytesPerSecond: number;
  readonly restMs: number;
}

export interface ScrubStatus {
  readonly entries: number;
  readonly bytes: number;
  readonly findings: number;
  /** Wall-clock time when the end of the log was last reached; null before. */
  readonly lastPassMs: number | null;
}

export class Scrub {
  readonly #options: ScrubOptions;
  readonly #pause: Sleeper;
  readonly #summariser = new Summarizer();
  #entries = 0;
  #bytes = 0;
  #findings = 0;
  #lastPassMs: number | null = null;
  #stopped = false;
  #working: Promise<void> = Promise.resolve();

  private constructor(options: ScrubOptions) {
    this.#options = options;
    this.#pause = new Sleeper(options.platform.clock);
  }

  static start(options: ScrubOptions): Scrub {
    const scrub = new Scrub(options);
    if (options.bytesPerSecond > 0) scrub.#working = scrub.#work();
    return scrub;
  }

  get status(): ScrubStatus {
    return {
      entries: this.#entries,
      bytes: this.#bytes,
      findings: this.#findings,
      lastPassMs: this.#lastPassMs,
    };
  }

  async #work(): Promise<void> {
    const { restMs, logger, platform } = this.#options;
    while (!this.#stopped) {
      try {
        await this.#pass();
        if (!this.#stopped) this.#lastPassMs = platform.clock.nowMs();
      } catch (error) {
        if (this.#stopped) return;
        logger.warn(
          { error: toError(error).message },
          'the scrub, which reads the log to find damage, met an error; it starts again by itself',
        );
      }
      if (!this.#stopped) await this.#pause.sleep(restMs);
    }
  }

  /** From the oldest entry to the last one applied when it begins. */
  async #pass(): Promise<void> {
    const { applied, bytesPerSecond, isBusy, log, platform } = this.#options;
    const bytesPerTick = (bytesPerSecond * limits.scrubTickMs) / 1_000;
    const last = applied();
    let credit = 0;
    for (let next = 1; next <= last && !this.#stopped;) {
      await this.#pause.sleep(limits.scrubTickMs);
      if (isBusy()) continue;
      // When a large entry exceeds its tick, the next ticks read less.
      for (credit = Math.min(0, credit) + bytesPerTick; credit > 0 && next <= last && !this.#stopped; next += 1) {
        next = Math.max(next, (log.base?.position.index ?? 0) + 1);
        credit -= await this.#check(asIndex(next));
        await platform.executor.nextTurn();
      }
    }
  }

  /** Resolves with the bytes that were read. */
  async #check(index: LogIndex): Promise<number> {
    const { entries, log, logger } = this.#options;
    try {
      const entry = await entries.readStored(index);
      if (entry === null || this.#stopped) return 0;
      this.#entries += 1;
      this.#bytes += entry.payload.length;
      if (!(await this.#isFound(entry))) this.#findings += 1;
      return entry.payload.length + entryCostBytes;
    } catch (error) {
      // The entry was trimmed meanwhile, and may be deleted already (rule D3).
      const isTrimmed = index <= (log.base?.position.index ?? 0);
      if (error instanceof NotInLogError || isTrimmed || this.#stopped) return entryCostBytes;
      if (!(error instanceof CorruptionError || error instanceof DiskError)) throw error;
      this.#findings += 1;
      logger.warn(
        { index, error: error.message },
        'the scrub found damage in the log; this node repairs it from another node by itself',
      );
      return entryCostBytes;
    }
  }

  async #isFound(entry: Entry): Promise<boolean> {
    if (entry.kind !== 'block') return true;
    const { index, platform, logger } = this.#options;
    const reader = new BlockReader(entry.payload, platform.codec);
    const isDue = entry.index % summaryCheckedEvery === 0;
    if (isDue && !(await platform.executor.run(reader.verifySummary(this.#summariser)))) {
      this.#findings += 1;
      logger.error(
        { index: entry.index },
        'a block says something else of itself than its spans do, so searches can miss some of them. This is a bug in Quorate: please report it',
      );
    }
    return index.finds(entry.index, reader.fingerprints());
  }

  stop(): void {
    this.#stopped = true;
    this.#pause.wake();
  }

  /** Resolves when it reads nothing any more; after `stop`. */
  async idle(): Promise<void> {
    await this.#working;
  }
}

/** One block in this many has its spans compared with its summary. */
const summaryCheckedEvery = 16;
/** The cost of reading an entry besides its payload, counted in bytes. */
const entryCostBytes = 1_024;
