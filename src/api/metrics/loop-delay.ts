/**
 * Measures event loop delay. `/metrics` reports the delay since the last scrape, and the cluster status reports the
 * delay of the last few seconds. Each has its own histogram, because a scrape resets the histogram that it reads.
 */
import { createHistogram } from 'node:perf_hooks';
import type { Clock } from '../../platform/clock.ts';

/** The interval is long because each sample wakes the process, even on an idle node. */
const sampleIntervalMs = 50;
const windowMs = 10_000;

export class EventLoopMonitor {
  readonly #clock: Clock;
  readonly #scrapeHistogram = createHistogram();
  readonly #windowHistogram = createHistogram();
  #previousWindowP99Ms = 0;
  #lastSampleMs: number;
  #windowStartMs: number;
  #cancelTimer: () => void = () => undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#lastSampleMs = this.#windowStartMs = clock.monotonicMs();
    this.#scheduleSample();
  }

  #scheduleSample(): void {
    this.#cancelTimer = this.#clock.after(sampleIntervalMs, () => this.#sample());
  }

  #sample(): void {
    this.#scheduleSample();
    const nowMs = this.#clock.monotonicMs();
    const delayMs = Math.max(0, nowMs - this.#lastSampleMs - sampleIntervalMs);
    this.#lastSampleMs = nowMs;
    // The histogram accepts only integers of at least 1, so record microseconds plus 1.
    const delayUs = Math.round(delayMs * 1_000) + 1;
    this.#scrapeHistogram.record(delayUs);
    this.#windowHistogram.record(delayUs);
    if (nowMs - this.#windowStartMs < windowMs) return;
    this.#windowStartMs = nowMs;
    this.#previousWindowP99Ms = takeP99Ms(this.#windowHistogram);
  }

  /** Returns the p99 since the previous call. */
  takeP99Ms(): number {
    return takeP99Ms(this.#scrapeHistogram);
  }

  /** The p99 of the last 10 to 20 seconds. */
  get recentP99Ms(): number {
    return Math.max(this.#previousWindowP99Ms, getP99Ms(this.#windowHistogram));
  }

  close(): void {
    this.#cancelTimer();
  }
}

type Histogram = ReturnType<typeof createHistogram>;

const getP99Ms = (histogram: Histogram): number => Math.max(0, histogram.percentile(99) - 1) / 1_000;

function takeP99Ms(histogram: Histogram): number {
  const delayMs = getP99Ms(histogram);
  histogram.reset();
  return delayMs;
}
