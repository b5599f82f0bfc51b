/**
 * How long recent writes of the log took: the wait for the write before, and the synced write itself (rules F4, G3). A
 * write that hangs counts with its age, so a disk that does not answer at all is known to be slow.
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

/** Long enough that a compaction does not decide the median, short enough to notice soon that a disk has recovered. */
const windowMs = 10_000;
const samplesMax = 512;

export class WriteTimes {
  /** Since the node started. A write that hangs is only counted when it ends. */
  readonly queues = new LatencyHistogram();
  readonly syncs = new LatencyHistogram();
  readonly #clock: Clock;
  #samples: Sample[] = [];
  /** Since when entries wait to be written; null when none do. */
  #waitingSinceMs: number | null = null;
  /** Since when a write is under way. */
  #writingSinceMs: number | null = null;
  #count = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Writes so far. */
  get count(): number {
    return this.#count;
  }

  /** Notes that entries wait to be written. */
  waits(): void {
    this.#waitingSinceMs ??= this.#clock.monotonicMs();
  }

  /** Runs `write` and measures it. One at a time. */
  async measure<Result>(write: () => Promise<Result>): Promise<Result> {
    const startMs = this.#clock.monotonicMs();
    const queueMs = startMs - (this.#waitingSinceMs ?? startMs);
    this.#waitingSinceMs = null;
    this.#writingSinceMs = startMs;
    const result = await write();
    this.#writingSinceMs = null;
    const atMs = this.#clock.monotonicMs();
    this.#count += 1;
    this.queues.add(queueMs);
    this.syncs.add(atMs - startMs);
    this.#samples.push({ atMs, queueMs, syncMs: atMs - startMs });
    if (this.#samples.length > samplesMax) this.#samples.shift();
    return result;
  }

  /** The times of the last ten seconds; null when nothing was written. */
  get recent(): WriteSummary | null {
    const nowMs = this.#clock.monotonicMs();
    const first = this.#samples.findIndex(({ atMs }) => nowMs - atMs <= windowMs);
    this.#samples = first < 0 ? [] : this.#samples.slice(first);
    const queue = new Float64Array(this.#samples.map(({ queueMs }) => queueMs)).sort();
    let sync = new Float64Array(this.#samples.map(({ syncMs }) => syncMs)).sort();
    const ageMs = this.#writingSinceMs === null ? 0 : nowMs - this.#writingSinceMs;
    // A write that has just begun says nothing yet.
    if (ageMs > Math.max(percentile(sync, 50), 1)) sync = Float64Array.of(...sync, Math.max(ageMs, sync.at(-1) ?? 0));
    if (sync.length === 0) return null;
    return {
      syncP50Ms: percentile(sync, 50),
      syncP99Ms: percentile(sync, 99),
      queueP50Ms: percentile(queue, 50),
      queueP99Ms: percentile(queue, 99),
    };
  }
}

function percentile(ascending: Float64Array, percent: number): number {
  return ascending[Math.min(ascending.length - 1, Math.floor((ascending.length * percent) / 100))] ?? 0;
}
