/**
 * Follows the log in the background and counts the calls in new blocks. The watcher runs only while clients request
 * changes. Its state is not persisted: on each start, it rereads the last three hours.
 */
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { minuteMs } from '../../common/units.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Codec } from '../../platform/codec.ts';
import { runSync } from '../../platform/executor.ts';
import { Sleeper } from '../../platform/timers.ts';
import { sumCounts } from '../../query/counts.ts';
import { visitFrameSpans } from '../../query/spans/block-spans.ts';
import type { QueryThrottle } from '../../query/budget/throttle.ts';
import { emptyLog, type Entry, type LogIndex } from '../../raft/types.ts';
import { CallCounter } from './call-counter.ts';
import { CallTable, retainedMinutes } from './call-table.ts';
import { FrameSampler } from './frame-sampler.ts';
import { OutlierTracker } from './outlier-values.ts';
import { countingDelayMs, lateAfterMs, TraceAssembler } from './trace-assembler.ts';
import { openWatchedBlock, type WatchedEntry } from './watched-entries.ts';

/** The part of the log's interface that the watcher needs. */
export interface WatchedLog {
  /** Throws while the node has no log. */
  readonly appliedIndex: LogIndex;
  /** The time that the next entry would get. Throws while the node has no log. */
  readonly logTimeMs: number;
  /** Returns a log index before all entries at or after this time. */
  readonly findIndexBefore: (timeMs: number) => Promise<LogIndex>;
  /** The log index of the newest deletion. Counts from before that deletion may include deleted traces. */
  readonly lastDeletionIndex: LogIndex;
  /**
   * Returns a batch of the entries after an index, which is empty if there are none yet. Rejects if they have expired.
   */
  readonly readAfter: (lastIndex: LogIndex) => Promise<readonly WatchedEntry[]>;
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
/** Late spans invalidate a result if they exceed this fraction of all spans. A steady trickle stays below it. */
const maxLateFraction = 0.02;

/** The state that one run of the watcher has accumulated. */
export class WatchState {
  readonly table = new CallTable();
  /** The log's time up to which all entries have been read. */
  timeMs: number;
  /** The latest current time of the log that this run has seen. Used to detect that the time has moved back. */
  latestLogTimeMs: number;
  readonly lastDeletionIndex: LogIndex;
  /** The last entry read. */
  lastIndex: LogIndex;
  /** Whether the last block that was read had only late spans. */
  isInBackfill = false;
  /** The log entries of the changes that were published in the last three hours. */
  changeEntries: readonly Entry[] = [];
  /** The lowest sampling fraction and the number of spans read, for each retained minute of the log. */
  readonly #totalsByMinute = new Map<number, { samplingFraction: number; spanCount: number }>();
  /** The log's time when the watcher had last read every entry. */
  #caughtUpAtMs = 0;
  /** Keyed by tenant. */
  readonly #counters = new Map<string, CallCounter>();
  readonly #outliers = new OutlierTracker(this.table);
  readonly #sampler = new FrameSampler();
  readonly #assembler = new TraceAssembler();

  constructor(nowMs: number, lastIndex: LogIndex, lastDeletionIndex = emptyLog.index) {
    this.timeMs = nowMs;
    this.latestLogTimeMs = nowMs;
    this.lastDeletionIndex = lastDeletionIndex;
    this.lastIndex = lastIndex;
  }

  /** The lowest sampling fraction in the retained minutes. */
  get samplingFraction(): number {
    return Math.min(1, ...Array.from(this.#totalsByMinute.values(), ({ samplingFraction }) => samplingFraction));
  }

  /** The number of late spans that have been counted, such as those of a backfill. */
  get countedLateSpans(): number {
    return this.#assembler.lateSpanCounts.taken;
  }

  /** Whether late spans have made a result outdated. `countedLateSpans` is their count at the time of that result. */
  isMissingLateSpans(countedLateSpans: number): boolean {
    const spanCount = sumCounts(Array.from(this.#totalsByMinute.values(), (minute) => minute.spanCount));
    return this.#assembler.lateSpanCounts.added - countedLateSpans > maxLateFraction * spanCount;
  }

  /** Returns the services that each service of a tenant calls. */
  getCallees(tenant: string): ReadonlyMap<string, ReadonlySet<string>> {
    return this.#counters.get(tenant)?.callees ?? new Map();
  }

  get hasPendingTraces(): boolean {
    return !this.#assembler.isEmpty;
  }

  /** Calls that started before this minute have been counted. */
  get endMinute(): number {
    return Math.floor((this.timeMs - countingDelayMs) / minuteMs);
  }

  /** Yields periodically. */
  *addEntry(entry: WatchedEntry, codec: Codec): Generator<void, void, void> {
    const { timeMs } = entry;
    this.lastIndex = entry.index;
    if (entry.kind === 'notice')
      this.changeEntries = [
        ...this.changeEntries.filter((earlierEntry) => earlierEntry.timeMs > timeMs - retainedMinutes * minuteMs),
        entry,
      ];
    if (entry.kind === 'skipped-blocks') this.isInBackfill = true;
    const block = openWatchedBlock(entry, codec);
    if (block !== null) {
      this.isInBackfill = block.lastSpanMs < timeMs - lateAfterMs;
      const { samplingFraction, frames } = this.#sampler.sample(entry, block);
      const minute = Math.floor(timeMs / minuteMs);
      const totals = this.#totalsByMinute.getOrInsertComputed(minute, () => ({ samplingFraction, spanCount: 0 }));
      totals.samplingFraction = Math.min(totals.samplingFraction, samplingFraction);
      yield* visitFrameSpans(block.spans, frames, (span) => {
        totals.spanCount += 1;
        // A lagging node can apply an entry after the watcher has moved past its time. Its spans then count as late.
        this.#assembler.add(span, Math.max(timeMs, this.#caughtUpAtMs));
      });
    }
    yield* this.#advanceTo(timeMs);
  }

  /** Advances to the log's current time, once every entry has been read. Yields periodically. */
  *catchUpTo(logTimeMs: number): Generator<void, void, void> {
    this.latestLogTimeMs = Math.max(this.latestLogTimeMs, logTimeMs);
    this.#caughtUpAtMs = logTimeMs;
    yield* this.#advanceTo(Math.max(this.timeMs, logTimeMs));
  }

  /** Counts the traces that are complete at this log time. Yields after each one. */
  *#advanceTo(timeMs: number): Generator<void, void, void> {
    for (const trace of this.#assembler.takeCompleted(timeMs)) {
      const tenant = trace[0]?.resource.tenant ?? defaultTenant;
      const counter = this.#counters.getOrInsertComputed(tenant, () => new CallCounter(this.table, this.#outliers));
      counter.add(trace, timeMs);
      yield;
    }
    const minute = Math.floor(timeMs / minuteMs);
    this.table.advanceTo(minute);
    if (minute !== Math.floor(this.timeMs / minuteMs))
      for (const [tenant, { lastMinute }] of this.#counters)
        if (lastMinute <= minute - retainedMinutes) this.#counters.delete(tenant);
    for (const oldMinute of this.#totalsByMinute.keys()) {
      if (oldMinute > minute - retainedMinutes) break;
      this.#totalsByMinute.delete(oldMinute);
    }
    this.timeMs = timeMs;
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
   * ahead, so the run may have skipped change events and discarded recent counts.
   */
  get #mustRestart(): boolean {
    const { log } = this.#options;
    if (this.state === null) return false;
    return (
      this.state.lastDeletionIndex !== log.lastDeletionIndex ||
      log.logTimeMs < this.state.latestLogTimeMs - clockToleranceMs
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
      if (state.lastIndex >= log.appliedIndex) await this.#advanceWithoutEntries(state);
      const backlogEntries = log.appliedIndex - state.lastIndex;
      // Under load there is always another entry, so a small lag counts as caught up. In a backfill, however, a few
      // seconds of the log can hold hours of spans.
      const isBehindBackfill = state.isInBackfill && backlogEntries > entries.length;
      this.#hasCaughtUp = backlogEntries <= 0 || (log.logTimeMs - state.timeMs < maxLagMs && !isBehindBackfill);
      if (entries.length === 0 && this.#isActive) await this.#sleeper.sleep(pollIntervalMs);
    }
  }

  /** Without this, the last traces before a pause in traffic would never be counted. */
  async #advanceWithoutEntries(state: WatchState): Promise<void> {
    const { log, throttle } = this.#options;
    const job = state.catchUpTo(log.logTimeMs);
    if (state.hasPendingTraces) await throttle.run(job);
    else runSync(job);
  }
}
