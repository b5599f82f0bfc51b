/**
 * Measures how late the event loop is. `/metrics` gets the delay since its last scrape, and status pages get that of
 * the last seconds. Each has a histogram of its own, because a scrape resets the one that it reads.
 */
import { createHistogram } from 'node:perf_hooks';
import type { Clock } from '../../platform/clock.ts';

/** Time between samples. Each sample wakes the process, even on an idle node. */
const samplingMs = 50;
const rollMs = 10_000;

export class LoopDelay {
  readonly #clock: Clock;
  readonly #sinceTaken = createHistogram();
  readonly #rolling = createHistogram();
  /** 99th percentile of the time before `#rolling` was last reset, ms. */
  #beforeMs = 0;
  #sampledMs: number;
  #rolledMs: number;
  #cancel: () => void = () => undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#sampledMs = this.#rolledMs = clock.monotonicMs();
    this.#sampleLater();
  }

  #sampleLater(): void {
    this.#cancel = this.#clock.after(samplingMs, () => this.#sample());
  }

  #sample(): void {
    this.#sampleLater();
    const nowMs = this.#clock.monotonicMs();
    const lateMs = Math.max(0, nowMs - this.#sampledMs - samplingMs);
    this.#sampledMs = nowMs;
    // A histogram only takes whole numbers from 1 on, so it gets microseconds, plus 1.
    const late = Math.round(lateMs * 1_000) + 1;
    this.#sinceTaken.record(late);
    this.#rolling.record(late);
    if (nowMs - this.#rolledMs < rollMs) return;
    this.#rolledMs = nowMs;
    this.#beforeMs = takeP99Ms(this.#rolling);
  }

  /** The 99th percentile since the last call, ms. */
  takeP99Ms(): number {
    return takeP99Ms(this.#sinceTaken);
  }

  /** The 99th percentile of the last ten to twenty seconds, ms. */
  get recentP99Ms(): number {
    return Math.max(this.#beforeMs, p99Ms(this.#rolling));
  }

  close(): void {
    this.#cancel();
  }
}

type Histogram = ReturnType<typeof createHistogram>;

const p99Ms = (histogram: Histogram): number => Math.max(0, histogram.percentile(99) - 1) / 1_000;

function takeP99Ms(histogram: Histogram): number {
  const delayMs = p99Ms(histogram);
  histogram.reset();
  return delayMs;
}
