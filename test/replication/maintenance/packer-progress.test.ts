/**
 * The packer rewrites runs of old entries as columnar packs. One entry that is corrupt, dated in the future, or still
 * waiting for deleted traces to be purged must not keep it from packing the others.
 */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { Sleeper } from '../../../src/platform/timers.ts';
import { asIndex, emptyLog, type Entry } from '../../../src/raft/types.ts';
import { Packer, type PackerOptions } from '../../../src/replication/maintenance/packer.ts';
import { PackedLogStore } from '../../../src/store/packs/packed-log-store.ts';
import { CorruptEntryError } from '../../../src/store/storage-errors.ts';
import { makeEntryAfter } from '../../store/entry-fixtures.ts';
import { SimulatedMachine } from '../../store/simulated-machine.ts';
import { SegmentCache } from '../../../src/store/segments/segment-cache.ts';

const entries: Entry[] = [];
while (entries.length < 8) entries.push(makeEntryAfter(entries.at(-1) ?? emptyLog, { kind: 'noop' }));
const [first, last] = [asIndex(1), asIndex(entries.length)];
const dayMs = 86_400_000;

interface Scenario {
  readonly ageMs: number;
  readonly corruptIndex?: number;
  readonly unpurgedIndex?: number | undefined;
  readonly pollCount?: number;
}

/** Polls the packer, and resolves with the ranges that it has packed. */
function runPacker({ ageMs, corruptIndex, unpurgedIndex = corruptIndex, pollCount = 1 }: Scenario) {
  return new SimulatedMachine(1).run(async ({ platform }) => {
    const packs = await PackedLogStore.open(platform);
    const log = {
      base: { position: emptyLog },
      last: { index: last },
      compactor: { compactRange: async () => undefined },
    };
    const hardState = { state: { commit: last } };
    const packer = new Packer({
      platform,
      packs,
      segments: new SegmentCache(0),
      logger: silentLogger,
      // Keep every pack, even if it is larger than its entries.
      limits: { ...limits, packSavingsPercentMin: -1_000 },
      packAfterMs: limits.packAfterMs,
      log: log as unknown as PackerOptions['log'],
      hardState: hardState as PackerOptions['hardState'],
      index: { windows: [{ first, last, bytes: 1_000, timeMs: platform.clock.nowMs() - ageMs }], flushedIndex: last },
      logReader: {
        readStoredEntry: async (index) => {
          if (index === corruptIndex) throw new CorruptEntryError(index, 'record is missing');
          return entries[index - 1] ?? null;
        },
      },
      isUnpurged: (index) => index === unpurgedIndex,
      diskMonitor: { level: 'ample' },
      barrier: { isClosed: false },
      recordCommit: async () => undefined,
      isLearner: () => false,
    });
    for (let count = 0; count < pollCount; count += 1) {
      packer.poll();
      await new Sleeper(platform.clock).sleep(limits.packPollMs);
    }
    packer.job.stop();
    await packer.job.idle();
    return packs.catalog.list(first, last).map((info) => [info.first, info.last]);
  });
}

test('packs around a corrupt block that cannot be purged', async () => {
  expect(await runPacker({ ageMs: dayMs, corruptIndex: 3 })).toEqual([
    [1, 2],
    [4, 8],
  ]);
});

test('waits for the purge of an intact block, and packs around it if the purge does not finish', async () => {
  expect(await runPacker({ ageMs: dayMs, unpurgedIndex: 3, pollCount: 30 })).toEqual([]);
  expect(await runPacker({ ageMs: dayMs, unpurgedIndex: 3, pollCount: 90 })).toEqual([
    [1, 2],
    [4, 8],
  ]);
});

test('packs entries that a wrong clock has dated in the future', async () => {
  expect(await runPacker({ ageMs: -dayMs })).toEqual([[1, 8]]);
});
