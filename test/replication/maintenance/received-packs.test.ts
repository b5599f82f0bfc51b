/**
 * A pack is a run of log entries stored as columns. A follower reuses a pack that it received from the leader only if
 * the pack still matches the entries on the follower's disk (rule P6 in docs/protocol.md).
 */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { asIndex, type Entry } from '../../../src/raft/types.ts';
import { BackgroundRunner } from '../../../src/replication/maintenance/background-runner.ts';
import { packRange } from '../../../src/replication/maintenance/pack-round.ts';
import { ReceivedPacks } from '../../../src/replication/maintenance/received-packs.ts';
import { PackedLogStore } from '../../../src/store/packs/packed-log-store.ts';
import { simCodec } from '../../sim/platform/codec.ts';
import { encodeTestExport } from '../../store/export-fixtures.ts';
import { allTraces, formatRecord, LogBuilder, packEntries, unpackEntries } from '../../store/packs/pack-fixtures.ts';
import { SimulatedMachine } from '../../store/simulated-machine.ts';
import { SegmentCache } from '../../../src/store/segments/segment-cache.ts';

function createLog(): LogBuilder {
  const log = new LogBuilder(simCodec);
  for (let trace = 1; trace <= 6; trace += 1)
    log.appendBlock([encodeTestExport([{ trace, resource: 'r', scope: 's', text: 'secret', startNs: 1, endNs: 2 }])]);
  return log;
}

/**
 * Packs the `stored` entries up to `last`, after the leader has sent entries 3 to 6 as one pack. Returns the contents
 * of each installed pack.
 */
function packAfterTransfer(stored: readonly Entry[], last: number): Promise<string[][]> {
  return new SimulatedMachine(1).run(async ({ platform }) => {
    const packs = await PackedLogStore.open(platform);
    const receivedPacks = new ReceivedPacks(platform.clock);
    const received = createLog().entries.slice(2);
    receivedPacks.add(packEntries(received, simCodec), received);
    const never = (): boolean => false;
    const { installed } = await packRange({ first: asIndex(1), last: asIndex(last) }, true, {
      packs,
      receivedPacks,
      segments: new SegmentCache(0),
      codec: simCodec,
      concurrency: 2,
      // The negative savings threshold keeps every pack, even if it is larger than its entries.
      limits: { ...limits, packEntriesMax: 3, packSavingsPercentMin: -1_000 },
      logReader: { readStoredEntry: async (index) => stored[index - 1] ?? null },
      runner: new BackgroundRunner({
        platform,
        getLastLogIndex: () => 0,
        isCpuContended: never,
        isBusy: never,
        isUrgent: never,
      }),
      isUnpurged: never,
    });
    const records = await Promise.all(installed.map((info) => packs.packStore.readRecord(info)));
    return records.map((record) => unpackEntries(record, simCodec).map(formatRecord));
  });
}

test('a received pack is not installed if deleted traces have since been purged from its entries', async () => {
  const { entries } = createLog().purge(allTraces);
  const records = entries.map(formatRecord);
  expect(await packAfterTransfer(entries, 6)).toEqual([records.slice(0, 2), records.slice(2)]);
});

test('a received pack is not installed until all of its entries are due for packing', async () => {
  const { entries } = createLog();
  expect(await packAfterTransfer(entries, 5)).toEqual([entries.slice(0, 2).map(formatRecord)]);
});
