/**
 * Tracks the latency of recent log writes, split into queueing behind the previous write and the synced write itself
 * (rules F4, G3 in docs/protocol.md). A write that hangs counts with its duration so far, so an unresponsive disk is
 * detected as slow.
 */
import type { Clock } from '../../platform/clock.ts';
import { LatencyHistogram } from '../../platform/latency-histogram.ts';

export interface WriteSummary {
  readonly syncP50Ms: number;
  readonly syncP99Ms: number;
  readonly queueP50Ms: number;
  readonly queueP99Ms: number;
}

interface Sample {
  readonly atMs: number;
  readonly queueMs: number;
  readonly syncMs: number;
}

/** Long enough that one compaction does not dominate the median, and short enough to detect a recovery quickly. */
const windowMs = 10_000;
const maxSamples = 512;
const latestWindowMs = 1_000;

export class WriteLatencyTracker {
  /** Cumulative since startup. A write that hangs is counted only when it finishes. */
  readonly queueLatency = new LatencyHistogram();
  readonly syncLatency = new LatencyHistogram();
  readonly #clock: Clock;
  #samples: Sample[] = [];
  /** When entries started waiting to be written, or null if none are waiting. */
  #waitingSinceMs: number | null = null;
  /** When the current write started, or null if none is in progress. */
  #writingSinceMs: number | null = null;
  #count = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The number of writes since startup. */
  get count(): number {
    return this.#count;
  }

  /** Records that entries are waiting to be written. */
  recordQueued(): void {
    this.#waitingSinceMs ??= this.#clock.monotonicMs();
  }

  /** Runs and times `write`. Calls must not overlap. */
  async measure<Result>(write: () => Promise<Result>): Promise<Result> {
    const startMs = this.#clock.monotonicMs();
    const queueMs = startMs - (this.#waitingSinceMs ?? startMs);
    this.#waitingSinceMs = null;
    this.#writingSinceMs = startMs;
    const result = await write();
    this.#writingSinceMs = null;
    const atMs = this.#clock.monotonicMs();
    this.#count += 1;
    this.queueLatency.add(queueMs);
    this.syncLatency.add(atMs - startMs);
    this.#samples.push({ atMs, queueMs, syncMs: atMs - startMs });
    if (this.#samples.length > maxSamples) this.#samples.shift();
    return result;
  }

  /**
   * The duration of the write in progress or of the last completed write, whichever is longer. A write that completed
   * more than a second ago is ignored, so the result is zero for an idle disk.
   */
  get latestSyncMs(): number {
    const nowMs = this.#clock.monotonicMs();
    const last = this.#samples.at(-1);
    const lastSyncMs = last !== undefined && nowMs - last.atMs <= latestWindowMs ? last.syncMs : 0;
    return Math.max(lastSyncMs, nowMs - (this.#writingSinceMs ?? nowMs));
  }

  /** The percentiles of the last ten seconds, or null if nothing was written. */
  get recent(): WriteSummary | null {
    const nowMs = this.#clock.monotonicMs();
    const first = this.#samples.findIndex(({ atMs }) => nowMs - atMs <= windowMs);
    this.#samples = first < 0 ? [] : this.#samples.slice(first);
    const queueTimesMs = new Float64Array(this.#samples.map(({ queueMs }) => queueMs)).sort();
    let syncTimesMs = new Float64Array(this.#samples.map(({ syncMs }) => syncMs)).sort();
    const currentWriteMs = this.#writingSinceMs === null ? 0 : nowMs - this.#writingSinceMs;
    // A write that has only just started is no evidence of a slow disk.
    if (currentWriteMs > Math.max(getPercentile(syncTimesMs, 50), 1))
      syncTimesMs = Float64Array.of(...syncTimesMs, Math.max(currentWriteMs, syncTimesMs.at(-1) ?? 0));
    if (syncTimesMs.length === 0) return null;
    return {
      syncP50Ms: getPercentile(syncTimesMs, 50),
      syncP99Ms: getPercentile(syncTimesMs, 99),
      queueP50Ms: getPercentile(queueTimesMs, 50),
      queueP99Ms: getPercentile(queueTimesMs, 99),
    };
  }
}

function getPercentile(sortedValues: Float64Array, percent: number): number {
  return sortedValues[Math.min(sortedValues.length - 1, Math.floor((sortedValues.length * percent) / 100))] ?? 0;
}
