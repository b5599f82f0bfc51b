import { expect, test } from 'vitest';
import { ArchiveScrubber } from '../../src/archive/archive-scrubber.ts';
import { toFilterKey, toParquetKey } from '../../src/archive/file-name.ts';
import { silentLogger } from '../../src/common/logger.ts';
import { dayMs } from '../../src/common/units.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { SimulatedMachine } from '../store/simulated-machine.ts';

/** Scrubs 250 files for two days, and returns the names of those that were downloaded. */
async function scrub(damage: (sizes: Map<string, number>) => unknown) {
  const { platform, scheduler } = new SimulatedMachine(1);
  const { clock } = platform;
  const files = Array.from({ length: 250 }, (_, n) => ({ name: `${n}`, bytes: 9, filterBytes: 3 }) as ArchivedFile);
  const [verified, faultyKeys] = [[] as string[], new Set<string>()];
  const scrubber = new ArchiveScrubber({
    clock,
    logger: silentLogger,
    loadFiles: async () => files,
    hasFault: (key) => faultyKeys.has(key),
    reader: {
      listSizes: async () => {
        const sizes = new Map<string, number>();
        for (const { name } of files) sizes.set(toParquetKey(name), 9).set(toFilterKey(name), 3);
        damage(sizes);
        return sizes;
      },
      verify: async ({ name }) => {
        verified.push(name);
        faultyKeys.add(toParquetKey(name)).add(toFilterKey(name));
        return [];
      },
    },
  });
  const endMs = clock.monotonicMs() + 2 * dayMs;
  await scheduler.run({ afterEvent: () => clock.monotonicMs() >= endMs });
  scrubber.stop();
  return { verified, isBehind: scrubber.lagMs > dayMs };
}

test.each([toParquetKey, toFilterKey])(
  'verifies only the files that are missing or differ in size: %o',
  async (toKey) => {
    const result = await scrub((sizes) => sizes.set(toKey('1'), 1).set(toKey('2'), 99).delete(toKey('3')));
    expect(result).toEqual({ verified: ['1', '2', '3'], isBehind: false });
  },
);

test('finds every file of an emptied bucket, over several passes', async () => {
  expect((await scrub((sizes) => sizes.clear())).verified).toHaveLength(250);
});

test('reports lag, but no faults, while the bucket cannot be listed', async () => {
  expect(await scrub(() => expect.fail('the bucket is down'))).toEqual({ verified: [], isBehind: true });
});
