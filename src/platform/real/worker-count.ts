/** Chooses the default number of worker threads. */
import { availableParallelism } from 'node:os';
import { MiB } from '../../common/units.ts';
import { listCgroupDirectories, readCgroupFile, systemCgroupPaths } from './cgroups.ts';

/** One main thread cannot keep more workers busy. */
const maxDefaultWorkers = 16;
/** A busy worker needs about a quarter of this. The bound matters in a container with a memory limit but no CPU limit. */
const memoryBytesPerWorker = 384 * MiB;

/** Leaves one core to the main thread. */
export const computeWorkerCount = (cores: number, memoryBytes: number): number =>
  Math.max(1, Math.min(maxDefaultWorkers, Math.ceil(cores) - 1, Math.floor(memoryBytes / memoryBytesPerWorker)));

/** Returns the cores that this process may use, which is a fraction under some cgroup quotas. */
export function readAvailableCores(paths = systemCgroupPaths, machineCores = availableParallelism()): number {
  const quotas = listCgroupDirectories('cpu', paths).map((directory) => {
    const read = (file: string): string => readCgroupFile(directory, file);
    const [quota, period] = (read('cpu.max') || `${read('cpu.cfs_quota_us')} ${read('cpu.cfs_period_us')}`).split(' ');
    return Number(quota) / Number(period);
  });
  // An unlimited quota is `max` in cgroup v2, and -1 in v1.
  return Math.min(machineCores, ...quotas.filter((cores) => cores > 0));
}
