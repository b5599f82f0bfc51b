/** Tests a node's heap tuning. The tuning changes V8's flags, so the test runs in a child process. */
import { execFileSync, spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { MiB } from '../../src/common/units.ts';

test('allocates short-lived objects in the young generation after the same code has filled a cache', () => {
  const script = `
    import { getHeapSpaceStatistics } from 'node:v8';
    import { enableAdaptiveHeapTuning } from './src/platform/real/heap-growth.ts';
    enableAdaptiveHeapTuning();
    const getOldBytes = () => getHeapSpaceStatistics().find((space) => space.space_name === 'old_space').space_used_size;
    const decode = (id) => ({ id, previous: id - 1 });
    const cache = [];
    for (let id = 0; id < 500_000; id += 1) cache.push(decode(id));
    gc();
    const startBytes = getOldBytes();
    for (let id = 0; id < 200_000; id += 1) cache[0] = decode(id);
    process.stdout.write(String(getOldBytes() - startBytes));`;
  const flags = ['--max-semi-space-size=4', '--single-threaded', '--expose-gc', '--input-type=module'];
  const growthBytes: unknown = JSON.parse(String(execFileSync(process.execPath, [...flags, '--eval', script])));
  // With V8's allocation-site pretenuring, the objects of `decode` would go straight to the old generation: 8 MB.
  expect(growthBytes).toBeLessThan(1 * MiB);
});

test('forces a collection after heavy reads, unless their buffers have been freed', () => {
  const script = `
    import { setImmediate as nextTurn } from 'node:timers/promises';
    let collectionCount = 0;
    globalThis.gc = () => (collectionCount += 1);
    const heap = await import('./src/platform/real/heap-growth.ts');
    heap.enableAdaptiveHeapTuning();
    const counts = [];
    for (const freedBytes of [${limits.heapPhaseThresholdBytes}, 0]) {
      heap.recordDiskRead(${limits.heapPhaseThresholdBytes});
      heap.recordFreedBytes(freedBytes);
      await nextTurn();
      counts.push(collectionCount);
    }
    process.stdout.write(counts.join());`;
  const { stdout, stderr } = spawnSync(process.execPath, ['--input-type=module', '--eval', script], {
    encoding: 'utf8',
  });
  // V8 reports an unknown flag on stderr.
  expect({ stdout, stderr }).toEqual({ stdout: '0,1', stderr: '' });
});

test('stops the young generation from growing to the limit that the launcher sets', () => {
  const measureYoungBytes = (setup: string): unknown => {
    const script = `
      import { getHeapSpaceStatistics } from 'node:v8';
      import { stopYoungGenerationGrowth } from './src/platform/real/heap-headroom.ts';
      ${setup}
      const survivors = [];
      for (let id = 0; id < 3_000_000; id += 1) survivors[id % 50_000] = { ids: [id] };
      process.stdout.write(String(getHeapSpaceStatistics().find((space) => space.space_name === 'new_space').space_size));`;
    const flags = ['--max-semi-space-size=16', '--single-threaded', '--input-type=module'];
    return JSON.parse(String(execFileSync(process.execPath, [...flags, '--eval', script])));
  };
  expect(measureYoungBytes('')).toBeGreaterThan(24 * MiB);
  expect(measureYoungBytes('stopYoungGenerationGrowth();')).toBeLessThan(12 * MiB);
});

test.each([
  ['young', 1],
  ['old', 12],
])('a worker frees dead %s buffers long before V8 would', (_, lifetime) => {
  const script = `
    import { getHeapStatistics } from 'node:v8';
    import { BufferCollector } from './src/platform/real/buffer-collector.ts';
    const collector = new BufferCollector();
    const buffers = [];
    gc();
    const startBytes = getHeapStatistics().external_memory;
    let maxBytes = 0;
    for (let count = 0; count < 500; count += 1) {
      buffers[count % ${lifetime}] = new Uint8Array(${MiB});
      collector.collectIfGrown();
      maxBytes = Math.max(maxBytes, getHeapStatistics().external_memory - startBytes);
    }
    process.stdout.write(String(maxBytes));`;
  const flags = ['--single-threaded', '--expose-gc', '--input-type=module'];
  const maxBytes: unknown = JSON.parse(String(execFileSync(process.execPath, [...flags, '--eval', script])));
  expect(maxBytes).toBeLessThanOrEqual(lifetime * MiB + limits.workerGarbageBytesMax);
});
