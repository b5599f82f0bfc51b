/** Chooses the default number of worker threads. */
import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { MiB } from '../../common/units.ts';

/** One main thread cannot keep more workers busy. */
const maxDefaultWorkers = 16;
/** A busy worker needs about a quarter of this. The bound matters in a container with a memory limit but no CPU limit. */
const memoryBytesPerWorker = 384 * MiB;

/** Leaves one core to the main thread. */
export const computeWorkerCount = (cores: number, memoryBytes: number): number =>
  Math.max(1, Math.min(maxDefaultWorkers, Math.ceil(cores) - 1, Math.floor(memoryBytes / memoryBytesPerWorker)));

/** Returns the cores that this process may use, which is a fraction under some cgroup quotas. */
export function readAvailableCores(cgroupRoot = '/sys/fs/cgroup', machineCores = availableParallelism()): number {
  const read = (file: string): string[] | null => {
    try {
      return readFileSync(join(cgroupRoot, file), 'latin1').split(' ');
    } catch {
      return null;
    }
  };
  // An unlimited quota is `max` in cgroup v2, and -1 in v1.
  const [quota, period] = read('cpu.max') ?? [read('cpu/cpu.cfs_quota_us'), read('cpu/cpu.cfs_period_us')].flat();
  const cores = Number(quota) / Number(period);
  return cores > 0 ? Math.min(cores, machineCores) : machineCores;
}
