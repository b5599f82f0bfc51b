/** The Platform for one boot of a simulated node. */
import type { Platform } from '../../../src/platform/platform.ts';
import { SimClock, type ClockSkew } from './clock.ts';
import { simCodec } from './codec.ts';
import { SimCompute } from './compute.ts';
import { SimDisk } from './disk.ts';
import type { SimDiskState } from './disk-state.ts';
import { SimExecutor } from './executor.ts';
import { SimProcess } from './process.ts';
import type { SimRandom } from './random.ts';
import type { SimScheduler } from './scheduler.ts';

export interface SimPlatform extends Platform {
  readonly process: SimProcess;
  readonly clock: SimClock;
  readonly random: SimRandom;
  readonly compute: SimCompute;
  /** `disk.crash(kind)` also kills the process. */
  readonly disk: SimDisk;
}

export interface SimMachine {
  readonly scheduler: SimScheduler;
  readonly disk: SimDiskState;
  readonly skew: ClockSkew;
}

/** `random` must be a stream dedicated to this boot, such as `seed.fork('n1 boot 3')`. */
export function bootSimPlatform(machine: SimMachine, random: SimRandom): SimPlatform {
  const process = new SimProcess(machine.scheduler);
  const clock = new SimClock(process, machine.skew);
  return {
    process,
    clock,
    random: random.fork('node'),
    codec: simCodec,
    executor: new SimExecutor(process, random.fork('executor')),
    compute: new SimCompute(process, clock, random.fork('compute')),
    disk: new SimDisk(machine.disk, process, random.fork('disk')),
  };
}
