/**
 * Follows the log in the background and counts the calls in new blocks. The watcher runs only while clients request
 * changes. Its state is not persisted: on each start, it rereads the last three hours.
 */
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { minuteMs } from '../../common/units.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Codec } from '../../platform/codec.ts';
import { Sleeper } from '../../platform/timers.ts';
import { visitFrameSpans } from '../../query/scan/block-spans.ts';
import type { QueryThrottle } from '../../query/scan/throttle.ts';
import { emptyLog, type Entry, type LogIndex } from '../../raft/types.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import { CallCounter } from './call-counter.ts';
import { retainedMinutes } from './call-table.ts';
import { FrameSampler } from './frame-sampler.ts';
import { countingDelayMs, TraceAssembler } from './trace-assembler.ts';

/** The part of the log's interface that the watcher needs. */
export interface WatchedLog {
  /** Throws while the node has no log. */
  readonly appliedIndex: LogIndex;
  /** The time that the next entry would get. Throws while the node has no log. */
  readonly logTimeMs: number;
  /** Returns an index before all entries at or after this time. */
  readonly findIndexBefore: (timeMs: number) => Promise<LogIndex>;
  /** The log index of the newest deletion. Counts from before that deletion may include deleted traces. */
  readonly lastDeletionIndex: LogIndex;
  /**
   * Returns a batch of the entries after an index, which is empty if there are none yet. Rejects if they have expired.
   */
  readonly readAfter: (lastIndex: LogIndex) => Promise<readonly Entry[]>;
}

export interface WatcherOptions {
  readonly log: WatchedLog;
  readonly clock: Clock;
  readonly codec: Codec;
  readonly throttle: Pick<QueryThrottle, 'run'>;
  readonly logger: Logger;
}

/** The watcher keeps running for this long after the last request. */
const idleTimeoutMs = 10 * minuteMs;
const pollIntervalMs = 500;
const retryDelayMs = 5_000;
const maxLagMs = 15_000;
/** If the log's time moves back by more than this, the watcher restarts. */
const clockToleranceMs = minuteMs;

/** The state that one run of the watcher has accumulated. */
export class WatchState {
  readonly counter = new CallCounter();
  /** The time of the last entry read, or the start time if there is none. */
  timeMs: number;
  /** The log's time when this run started. Reading began a little over three hours earlier in the log. */
  readonly startedAtMs: number;
  readonly lastDeletionIndex: LogIndex;
  /** The last entry read. */
  lastIndex: LogIndex;
  /** The log entries of the changes that were published in the last three hours. */
  changeEntries: readonly Entry[] = [];
  /** The lowest sampling fraction in each minute that was sampled. */
  readonly #samplingFractions = new Map<number, number>();
  readonly #sampler = new FrameSampler();
  readonly #assembler = new TraceAssembler();

  constructor(nowMs: number, lastIndex: LogIndex, lastDeletionIndex = emptyLog.index) {
    this.timeMs = nowMs;
    this.startedAtMs = nowMs;
    this.lastDeletionIndex = lastDeletionIndex;
    this.lastIndex = lastIndex;
  }

  /** The lowest sampling fraction in the retained minutes. */
  get samplingFraction(): number {
    return Math.min(1, ...this.#samplingFractions.values());
  }

  /** Calls that started before this minute have been counted. */
  get endMinute(): number {
    return Math.floor((this.timeMs - countingDelayMs) / minuteMs);
  }

  /** Yields periodically. */
  *addEntry(entry: Entry, codec: Codec): Generator<void, void, void> {
    const { timeMs } = entry;
    this.timeMs = timeMs;
    this.lastIndex = entry.index;
    if (entry.kind === 'notice')
      this.changeEntries = [
        ...this.changeEntries.filter((earlierEntry) => earlierEntry.timeMs > timeMs - retainedMinutes * minuteMs),
        entry,
      ];
    if (entry.kind === 'block') {
      const block = new BlockReader(entry.payload, codec);
      const { samplingFraction, frames } = this.#sampler.sample(entry, {
        spanCount: block.header.spanCount,
        frames: block.frameCount,
      });
      this.#recordSamplingFraction(Math.floor(timeMs / minuteMs), samplingFraction);
      yield* visitFrameSpans(block, frames, (span) => this.#assembler.add(span, timeMs));
    }
    for (const trace of this.#assembler.takeCompleted(timeMs)) {
      this.counter.add(trace, timeMs);
      yield;
    }
  }

  #recordSamplingFraction(minute: number, samplingFraction: number): void {
    if (samplingFraction < (this.#samplingFractions.get(minute) ?? 1))
      this.#samplingFractions.set(minute, samplingFraction);
    for (const sampledMinute of this.#samplingFractions.keys())
      if (sampledMinute <= minute - retainedMinutes) this.#samplingFractions.delete(sampledMinute);
  }
}

export class ChangeWatcher {
  readonly #options: WatcherOptions;
  readonly #sleeper: Sleeper;
  #idleDeadlineMs = -Infinity;
  #task: Promise<void> | null = null;
  #isClosed = false;
  /** Null while the watcher is idle. */
  state: WatchState | null = null;
  #hasCaughtUp = false;

  constructor(options: WatcherOptions) {
    this.#options = options;
    this.#sleeper = new Sleeper(options.clock);
  }

  /** Whether the watcher has read the last three hours of the log. */
  get isUpToDate(): boolean {
    return this.#hasCaughtUp && !this.#mustRestart;
  }

  /**
   * True if traces have been deleted since this run started, or if the log's time has moved back. The clocks were then
   * ahead at the start, so the run skipped earlier change events.
   */
  get #mustRestart(): boolean {
    const { log } = this.#options;
    if (this.state === null) return false;
    return (
      this.state.lastDeletionIndex !== log.lastDeletionIndex ||
      log.logTimeMs < this.state.startedAtMs - clockToleranceMs
    );
  }

  /** Starts the watcher if it is idle, and resets the idle timeout. */
  wake(): void {
    this.#idleDeadlineMs = this.#options.clock.monotonicMs() + idleTimeoutMs;
    if (!this.#isClosed) this.#task ??= this.#watch().finally(() => (this.#task = null));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#sleeper.wake();
    await this.#task;
  }

  get #isActive(): boolean {
    return !this.#isClosed && this.#options.clock.monotonicMs() < this.#idleDeadlineMs;
  }

  async #watch(): Promise<void> {
    while (this.#isActive)
      try {
        await this.#follow();
      } catch (error) {
        // The entries have expired, or the log is temporarily unreadable.
        this.#options.logger.debug({ error: toError(error).message }, 'restarting change detection');
        if (this.#isActive) await this.#sleeper.sleep(retryDelayMs);
      }
    this.state = null;
    this.#hasCaughtUp = false;
  }

  async #follow(): Promise<void> {
    const { codec, log, logger, throttle } = this.#options;
    this.#hasCaughtUp = false;
    const { logTimeMs, lastDeletionIndex } = log;
    const lastIndex = await log.findIndexBefore(logTimeMs - retainedMinutes * minuteMs - clockToleranceMs);
    const state = new WatchState(logTimeMs, lastIndex, lastDeletionIndex);
    this.state = state;
    while (this.#isActive && !this.#mustRestart) {
      const entries = await log.readAfter(state.lastIndex);
      for (const entry of entries) {
        if (!this.#isActive) return;
        await throttle.run(state.addEntry(entry, codec)).catch((error: unknown) => {
          // Skip a corrupt block. The scrub finds and repairs it.
          logger.debug({ entry: entry.index, error: toError(error).message }, 'skipping a block in change detection');
        });
      }
      // Under load there is always another entry, so a small lag counts as caught up.
      this.#hasCaughtUp = state.lastIndex >= log.appliedIndex || log.logTimeMs - state.timeMs < maxLagMs;
      if (entries.length === 0 && this.#isActive) await this.#sleeper.sleep(pollIntervalMs);
    }
  }
}
