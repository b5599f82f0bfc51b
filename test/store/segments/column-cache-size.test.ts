/** The default size of the column cache follows the memory that the process may use. */
import { totalmem } from 'node:os';
import { expect, onTestFinished, test, vi } from 'vitest';
import { MiB } from '../../../src/common/units.ts';
import { readAvailableMemoryBytes } from '../../../src/platform/real/memory.ts';
import { computeColumnCacheBytes } from '../../../src/store/segments/segment-cache.ts';

test.each([
  [128, 32],
  [320, 32],
  [1_000, 100],
  [20_480, 2_048],
  [1_000_000, 2_048],
])('a process with %i MiB gets a column cache of %i MiB', (availableMiB, cacheMiB) => {
  expect(computeColumnCacheBytes(availableMiB * MiB)).toBe(cacheMiB * MiB);
});

test.each([
  ["the container's limit if it is below the machine's memory", 100 * MiB, 100 * MiB],
  ["the machine's memory if the limit is higher", 2 * totalmem(), totalmem()],
  ["the machine's memory if the limit is unknown", 0, totalmem()],
  ["the machine's memory if the cgroup is unlimited", 2 ** 64, totalmem()],
])('the available memory is %s', (_, limitBytes, expectedBytes) => {
  const spy = vi.spyOn(process, 'constrainedMemory').mockReturnValue(limitBytes);
  onTestFinished(() => spy.mockRestore());
  expect(readAvailableMemoryBytes({ root: '/nonexistent', membership: '/nonexistent' })).toBe(expectedBytes);
});
