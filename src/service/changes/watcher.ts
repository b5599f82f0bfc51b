/**
 * Reads the new blocks of the log in the background, and counts their calls. It works only while somebody wants to know what
 * changed. Nothing is stored: when it begins, it reads the last three hours again.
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
import { minutesKept } from './call-table.ts';
import { FrameChoice } from './frame-choice.ts';
import { countedAfterMs, OpenTraces } from './open-traces.ts';

/** The log, as far as the watcher reads it. */
export interface WatchedLog {
  /** The last entry that this node has applied. Throws while the node has no log. */
  readonly now: LogIndex;
  /** The time that the next entry would get. Throws as `now` does. */
  readonly nowMs: number;
  /** A place before all entries from this time on. */
  readonly placeBefore: (timeMs: number) => Promise<LogIndex>;
  /** The newest deletion of traces. What was counted before it may be of traces that nobody may see any more. */
  readonly erasedTo: LogIndex;
  /** Some of the entries after a place; none: there are no others yet. Rejects if they have expired. */
  readonly entriesAfter: (place: LogIndex) => Promise<readonly Entry[]>;
}

export interface WatcherOptions {
  readonly log: WatchedLog;
  readonly clock: Clock;
  readonly codec: Codec;
  readonly pace: Pick<QueryThrottle, 'run'>;
  readonly logger: Logger;
}

/** For so long after the last question, the next one needs no new start. */
const staysMs = 10 * minuteMs;
const pollIntervalMs = 500;
const retryMs = 5_000;
const behindMsMax = 15_000;
/** If clocks fall by more than this, the watcher begins again. */
const slackMs = minuteMs;

/** What was read so far. */
export class Watched {
  readonly counter = new CallCounter();
  /** The time of the last entry; without any, that of the start. */
  timeMs: number;
  /** The time of the start: a bit more than three hours before it, the reading began. */
  readonly beganMs: number;
  readonly erasedTo: LogIndex;
  /** The last entry that was read. */
  place: LogIndex;
  /** What was told in the last three hours. */
  notices: readonly Entry[] = [];
  /** The smallest share of the frames that was looked at, by the minute; only where it is not all. */
  readonly #shares = new Map<number, number>();
  readonly #choice = new FrameChoice();
  readonly #traces = new OpenTraces();

  constructor(nowMs: number, place: LogIndex, erasedTo = emptyLog.index) {
    this.timeMs = nowMs;
    this.beganMs = nowMs;
    this.erasedTo = erasedTo;
    this.place = place;
  }

  /** The share of the spans that was looked at. */
  get share(): number {
    return Math.min(1, ...this.#shares.values());
  }

  /** Calls that began before this minute are counted. */
  get endMinute(): number {
    return Math.floor((this.timeMs - countedAfterMs) / minuteMs);
  }

  /** A job that can pause. */
  *adding(entry: Entry, codec: Codec): Generator<void, void, void> {
    const { timeMs } = entry;
    this.timeMs = timeMs;
    this.place = entry.index;
    if (entry.kind === 'notice')
      this.notices = [...this.notices.filter((old) => old.timeMs > timeMs - minutesKept * minuteMs), entry];
    if (entry.kind === 'block') {
      const block = new BlockReader(entry.payload, codec);
      const { share, frames } = this.#choice.next(entry, {
        spans: block.header.spanCount,
        frames: block.frameCount,
      });
      this.#noteShare(Math.floor(timeMs / minuteMs), share);
      yield* visitFrameSpans(block, frames, (span) => this.#traces.add(span, timeMs));
    }
    for (const trace of this.#traces.takeOld(timeMs)) {
      this.counter.add(trace, timeMs);
      yield;
    }
  }

  #noteShare(minute: number, share: number): void {
    if (share < (this.#shares.get(minute) ?? 1)) this.#shares.set(minute, share);
    for (const old of this.#shares.keys()) if (old <= minute - minutesKept) this.#shares.delete(old);
  }
}

export class Watcher {
  readonly #options: WatcherOptions;
  readonly #pause: Sleeper;
  #untilMs = -Infinity;
  #work: Promise<void> | null = null;
  #isClosed = false;
  /** null: nobody has asked lately. */
  watched: Watched | null = null;
  #hasReadAll = false;

  constructor(options: WatcherOptions) {
    this.#options = options;
    this.#pause = new Sleeper(options.clock);
  }

  /** It has read all that there is of the last three hours. */
  get isUpToDate(): boolean {
    return this.#hasReadAll && !this.#mustBeginAgain;
  }

  /** Traces were deleted since the start. Or the clocks were ahead then: what was told before is missing. */
  get #mustBeginAgain(): boolean {
    const { log } = this.#options;
    if (this.watched === null) return false;
    return this.watched.erasedTo !== log.erasedTo || log.nowMs < this.watched.beganMs - slackMs;
  }

  /** Somebody wants to know. */
  wake(): void {
    this.#untilMs = this.#options.clock.monotonicMs() + staysMs;
    if (!this.#isClosed) this.#work ??= this.#watch().finally(() => (this.#work = null));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#pause.wake();
    await this.#work;
  }

  get #isWanted(): boolean {
    return !this.#isClosed && this.#options.clock.monotonicMs() < this.#untilMs;
  }

  async #watch(): Promise<void> {
    while (this.#isWanted)
      try {
        await this.#follow();
      } catch (error) {
        // The log has no such entries any more, or cannot be read now.
        this.#options.logger.debug({ error: toError(error).message }, 'the search for changes begins again');
        if (this.#isWanted) await this.#pause.sleep(retryMs);
      }
    this.watched = null;
    this.#hasReadAll = false;
  }

  async #follow(): Promise<void> {
    const { codec, log, logger, pace } = this.#options;
    this.#hasReadAll = false;
    const { nowMs, erasedTo } = log;
    const place = await log.placeBefore(nowMs - minutesKept * minuteMs - slackMs);
    const watched = new Watched(nowMs, place, erasedTo);
    this.watched = watched;
    while (this.#isWanted && !this.#mustBeginAgain) {
      const entries = await log.entriesAfter(watched.place);
      for (const entry of entries) {
        if (!this.#isWanted) return;
        await pace.run(watched.adding(entry, codec)).catch((error: unknown) => {
          // The scrub finds and repairs damaged blocks.
          logger.debug({ entry: entry.index, error: toError(error).message }, 'a block is left out of what changed');
        });
      }
      // Under load there is always a next entry.
      this.#hasReadAll = watched.place >= log.now || log.nowMs - watched.timeMs < behindMsMax;
      if (entries.length === 0 && this.#isWanted) await this.#pause.sleep(pollIntervalMs);
    }
  }
}
