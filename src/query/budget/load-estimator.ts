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
const sampleTimeConstantMs = 100;
/** A probe first waits for the I/O that queries have in flight. */
const drainMs = 2;
const probeMs = 4;
/** All probes count equally, so that one that a garbage collection or another process prolongs does not dominate. */
const probeWeight = 0.15;
/** While probes find the load light, only one in this many samples is followed by one, so they cost about 4%. */
const samplesPerLightProbe = 8;

interface Reading {
  readonly atMs: number;
  readonly busyMs: number;
}

const computeLoad = (start: Reading, end: Reading): number =>
  Math.min(1, Math.max(0, (end.busyMs - start.busyMs) / (end.atMs - start.atMs)));

export class LoadEstimator {
  /** Resolves when the current probe ends. No query may start a quantum until then. */
  probe: Promise<void> | null = null;
  readonly #clock: Clock;
  readonly #meter: EventLoopMeter;
  /** Exponentially weighted moving averages of the samples, and of the probes. */
  #upperBound = 0;
  #probedLoad = 0;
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
    return Math.min(this.#upperBound, this.#probedLoad);
  }

  #sample(): void {
    const sample = this.#read();
    const weight = 1 - Math.exp((this.#lastSample.atMs - sample.atMs) / sampleTimeConstantMs);
    this.#upperBound += weight * (computeLoad(this.#lastSample, sample) - this.#upperBound);
    this.#lastSample = sample;
    if (this.#upperBound <= maxLightLoad) {
      this.#samplesUntilProbe = samplesPerLightProbe;
      this.#probedLoad = Math.min(this.#probedLoad, maxLightLoad);
      return;
    }
    this.#samplesUntilProbe -= 1;
    if (this.#samplesUntilProbe <= 0) this.probe = this.#runProbe();
  }

  async #runProbe(): Promise<void> {
    await sleep(this.#clock, drainMs);
    const start = this.#read();
    await sleep(this.#clock, probeMs);
    const load = computeLoad(start, this.#read());
    this.#probedLoad += probeWeight * (load - this.#probedLoad);
    this.#samplesUntilProbe = Math.max(load, this.#probedLoad) > maxLightLoad ? 1 : samplesPerLightProbe;
    this.probe = null;
  }

  #read(): Reading {
    return { atMs: this.#clock.monotonicMs(), busyMs: this.#meter.getBusyMs() };
  }
}
