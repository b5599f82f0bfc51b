/** The simulated platform passes the same conformance suites as the real one. */
import { ClockSkew } from '../sim/platform/clock.ts';
import { SimClock } from '../sim/platform/clock.ts';
import { simCodec } from '../sim/platform/codec.ts';
import { SimDiskState } from '../sim/platform/disk-state.ts';
import { SimPipeNetwork } from '../sim/platform/pipe.ts';
import { bootSimPlatform, type SimPlatform } from '../sim/platform/platform.ts';
import { SimRandom } from '../sim/platform/random.ts';
import { SimScheduler } from '../sim/platform/scheduler.ts';
import { describeClockConformance, describeExecutorConformance } from './clock.conformance.ts';
import { describeCodecConformance, describeRandomConformance } from './codec.conformance.ts';
import {
  describeDiskSpaceConformance,
  describeKeyValueConformance,
  describeSlotFileConformance,
  type DiskSubject,
} from './disk.conformance.ts';
import type { TestDriver } from './harness.ts';
import { describePipeConformance } from './pipe.conformance.ts';

function open(): { drive: TestDriver; platform: SimPlatform; scheduler: SimScheduler } {
  const scheduler = new SimScheduler();
  const random = new SimRandom('conformance');
  const machine = { scheduler, disk: new SimDiskState(random.fork('platter')), skew: new ClockSkew() };
  const drive: TestDriver = (body) => scheduler.complete(body());
  return { drive, platform: bootSimPlatform(machine, random.fork('boot')), scheduler };
}

const openSubject = async (): Promise<DiskSubject> => {
  const { drive, platform } = open();
  return { drive, disk: () => platform.disk };
};

describeKeyValueConformance('simulated', openSubject);
describeSlotFileConformance('simulated', openSubject);
describeDiskSpaceConformance('simulated', openSubject);
describeClockConformance('simulated', () => {
  const { drive, platform } = open();
  return { drive, clock: new SimClock(platform.process) };
});
describeExecutorConformance('simulated', () => {
  const { drive, platform } = open();
  return { drive, executor: platform.executor, clock: platform.clock };
});
describeCodecConformance('simulated', simCodec);
describeRandomConformance('simulated', new SimRandom(1));
describePipeConformance('simulated', () => {
  const { drive, platform, scheduler } = open();
  const network = new SimPipeNetwork(scheduler, new SimRandom('pipes'));
  return {
    drive,
    server: network.createInterface('n1', platform.process),
    client: network.createInterface('n2', platform.process),
    host: 'n1',
  };
});
