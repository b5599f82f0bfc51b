/** The memory that this process may use. */
import { totalmem } from 'node:os';
import { listCgroupDirectories, readCgroupFile, systemCgroupPaths } from './cgroups.ts';

/** The first two are those of cgroup v2. A process is throttled above `memory.high`. */
const limitFiles = ['memory.max', 'memory.high', 'memory.limit_in_bytes'];

/** Returns the machine's memory, or the lowest limit of the process's cgroup and its ancestors if that is lower. */
export function readAvailableMemoryBytes(paths = systemCgroupPaths): number {
  // `constrainedMemory` covers only the process's own cgroup.
  const ancestorLimits = listCgroupDirectories('memory', paths)
    .slice(1)
    .flatMap((directory) => limitFiles.map((file) => Number(readCgroupFile(directory, file))));
  return Math.min(totalmem(), ...[process.constrainedMemory(), ...ancestorLimits].filter((bytes) => bytes > 0));
}
