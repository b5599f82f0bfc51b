/**
 * A simulated machine whose disk can be corrupted and whose process can crash. Waiting for a promise advances virtual
 * time.
 */
import { ClockSkew } from '../sim/platform/clock.ts';
import { SimDiskState } from '../sim/platform/disk-state.ts';
import { bootSimPlatform, type SimPlatform } from '../sim/platform/platform.ts';
import { SimRandom } from '../sim/platform/random.ts';
import { SimScheduler } from '../sim/platform/scheduler.ts';

export class SimulatedMachine {
  readonly random: SimRandom;
  readonly scheduler = new SimScheduler();
  readonly disk: SimDiskState;
  #platform: SimPlatform;
  #bootCount = 0;

  constructor(seed: number) {
    this.random = new SimRandom(seed);
    this.disk = new SimDiskState(this.random.fork('disk'));
    this.#platform = this.#boot();
  }

  get platform(): SimPlatform {
    return this.#platform;
  }

  /** Advances virtual time until the promise settles. */
  wait<Result>(promise: Promise<Result>): Promise<Result> {
    return this.scheduler.complete(promise);
  }

  /** Calls `body`, and advances virtual time until it completes. */
  run<Result>(body: (machine: SimulatedMachine) => Promise<Result>): Promise<Result> {
    return this.wait(body(this));
  }

  /** Runs `count` scheduler events, so that pending work makes partial progress. */
  async runEvents(count: number): Promise<void> {
    for (let event = 0; event < count; event += 1) await this.scheduler.step();
  }

  /** Kills the process or cuts the power, and then reboots. */
  crash(kind: 'process' | 'power'): void {
    this.#platform.disk.crash(kind);
    this.#platform = this.#boot();
  }

  #boot(): SimPlatform {
    this.#bootCount += 1;
    return bootSimPlatform(
      { scheduler: this.scheduler, disk: this.disk, skew: new ClockSkew() },
      this.random.fork(`boot ${this.#bootCount}`),
    );
  }
}

/** Wraps a test body so that it runs on a new machine, in virtual time. */
export function withMachine(body: (machine: SimulatedMachine) => Promise<void>): () => Promise<void> {
  return () => new SimulatedMachine(1).run(body);
}
