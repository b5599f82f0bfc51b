/** The defaults for workers and caches follow the lowest limit of the process's cgroup and its ancestors. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { MiB } from '../../src/common/units.ts';
import type { CgroupPaths } from '../../src/platform/real/cgroups.ts';
import { readAvailableMemoryBytes } from '../../src/platform/real/memory.ts';
import { computeWorkerCount, readAvailableCores } from '../../src/platform/real/worker-count.ts';
import { createTestDirectory } from '../support/fixtures.ts';

type Files = Record<string, string>;

/** The contents of /proc/self/cgroup. */
const v2Root = '0::/\n';
const v2Service = '0::/a.slice/b.slice/c.service\n';
const v1Task = '5:memory:/task/node\n3:cpu,cpuacct:/task/node\n2:cpuset:/other\n0::/\n';

function createCgroups(membership: string, files: Files): CgroupPaths {
  const root = createTestDirectory('cgroup');
  for (const [name, content] of Object.entries({ ...files, membership })) {
    mkdirSync(dirname(join(root, name)), { recursive: true });
    writeFileSync(join(root, name), `${content}\n`);
  }
  return { root, membership: join(root, 'membership') };
}

test.each<[Files, number, number, string]>([
  [{}, 65_536, 16, ''],
  [{ 'cpu.max': 'max 100000' }, 1_024, 2, v2Root],
  [{ 'cpu.max': '400000 100000' }, 65_536, 3, v2Root],
  [{ 'cpu.max': '50000 100000' }, 65_536, 1, v2Root],
  [{ 'a.slice/cpu.max': '400000 100000', 'a.slice/b.slice/cpu.max': '800000 100000' }, 65_536, 3, v2Service],
  [{ 'cpu/cpu.cfs_quota_us': '250000', 'cpu/cpu.cfs_period_us': '100000' }, 65_536, 2, v1Task],
  [{ 'cpu/task/cpu.cfs_quota_us': '250000', 'cpu/task/cpu.cfs_period_us': '100000' }, 65_536, 2, v1Task],
  [{ 'cpu/cpu.cfs_quota_us': '-1', 'cpu/cpu.cfs_period_us': '100000' }, 65_536, 16, v1Task],
])('64 cores with the cgroup files %j and %i MiB give %i workers', (files, memoryMiB, expected, membership) => {
  expect(computeWorkerCount(readAvailableCores(createCgroups(membership, files), 64), memoryMiB * MiB)).toBe(expected);
});

test.each<[Files, number, string]>([
  [{ 'a.slice/memory.max': '1000', 'a.slice/b.slice/memory.max': '2000' }, 1_000, v2Service],
  [{ 'a.slice/memory.max': 'max', 'a.slice/memory.high': '3000' }, 3_000, v2Service],
  [{ 'memory.max': '4000' }, 4_000, v2Service],
  [{ 'a.slice/memory.max': 'max', 'other.slice/memory.max': '1000' }, totalmem(), v2Service],
  [{ 'memory/task/memory.limit_in_bytes': '5000' }, 5_000, v1Task],
  [{ 'memory/task/memory.limit_in_bytes': '9223372036854771712' }, totalmem(), v1Task],
  [{ 'memory.max': '1000' }, totalmem(), '0::/../outside\n'],
])('a process without a limit of its own, below the cgroups %j, may use %i bytes', (files, expected, membership) => {
  const spy = vi.spyOn(process, 'constrainedMemory').mockReturnValue(0);
  onTestFinished(() => spy.mockRestore());
  expect(readAvailableMemoryBytes(createCgroups(membership, files))).toBe(expected);
});
