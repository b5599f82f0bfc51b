/**
 * Estimates the load: the fraction of the event loop's time that goes to work other than queries and background jobs.
 *
 * The meter excludes their quanta, but it cannot attribute I/O callbacks, garbage collection or the encoding of
 * responses. While queries run, it therefore gives only an upper bound. If that bound is high, the estimator *probes*:
 * it pauses all queries for a few milliseconds. Work that queries cause stops with them, and other work continues.
 */
import type { Clock } from '../../platform/clock.ts';
import type { EventLoopMeter } from '../../platform/event-loop-meter.ts';
import { sleep } from '../../platform/timers.ts';

/** Up to this load, other work is too light to be worth a probe or a delay. */
export const maxLightLoad = 0.15;

const sampleIntervalMs = 25;
/** A probe first waits for the I/O that queries have in flight. */
const drainMs = 2;
const probeMs = 4;
/** While probes find the load light, only one in this many samples is followed by one, so they cost about 4%. */
const samplesPerLightProbe = 8;

interface Reading {
  readonly atMs: number;
  readonly busyMs: number;
}

/** An exponentially weighted moving average of the load, in which each interval counts by its length. */
class LoadAverage {
  value = 0;
  readonly #timeConstantMs: number;

  constructor(timeConstantMs: number) {
    this.#timeConstantMs = timeConstantMs;
  }

  /** Returns the load in the added interval. */
  add(start: Reading, end: Reading): number {
    const elapsedMs = end.atMs - start.atMs;
    const load = Math.min(1, Math.max(0, (end.busyMs - start.busyMs) / elapsedMs));
    this.value = load + (this.value - load) * Math.exp(-elapsedMs / this.#timeConstantMs);
    return load;
  }
}

export class LoadEstimator {
  /** Resolves when the current probe ends. No query may start a quantum until then. */
  probe: Promise<void> | null = null;
  readonly #clock: Clock;
  readonly #meter: EventLoopMeter;
  readonly #upperBound = new LoadAverage(100);
  readonly #probedLoad = new LoadAverage(30);
  #lastSample: Reading;
  #samplesUntilProbe = samplesPerLightProbe;

  constructor(clock: Clock, meter: EventLoopMeter) {
    this.#clock = clock;
    this.#meter = meter;
    this.#lastSample = this.#read();
  }

  /** Returns the load, between 0 and 1, and starts a probe if one is due. Queries call this between quanta. */
  estimate(nowMs: number): number {
    if (this.probe === null && nowMs - this.#lastSample.atMs >= sampleIntervalMs) this.#sample();
    return Math.min(this.#upperBound.value, this.#probedLoad.value);
  }

  #sample(): void {
    const sample = this.#read();
    this.#upperBound.add(this.#lastSample, sample);
    this.#lastSample = sample;
    if (this.#upperBound.value <= maxLightLoad) {
      this.#samplesUntilProbe = samplesPerLightProbe;
      this.#probedLoad.value = Math.min(this.#probedLoad.value, maxLightLoad);
      return;
    }
    this.#samplesUntilProbe -= 1;
    if (this.#samplesUntilProbe <= 0) this.probe = this.#runProbe();
  }

  async #runProbe(): Promise<void> {
    await sleep(this.#clock, drainMs);
    const start = this.#read();
    await sleep(this.#clock, probeMs);
    const load = this.#probedLoad.add(start, this.#read());
    this.#samplesUntilProbe = Math.max(load, this.#probedLoad.value) > maxLightLoad ? 1 : samplesPerLightProbe;
    this.probe = null;
  }

  #read(): Reading {
    return { atMs: this.#clock.monotonicMs(), busyMs: this.#meter.getBusyMs() };
  }
}
