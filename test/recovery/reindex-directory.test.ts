/**
 * An offline rebuild of the index preserves the log metadata (rule H3 in docs/protocol.md), and retention still expires
 * old traces separately from newer ones.
 */
import { describe, expect, test } from 'vitest';
import { reindexDirectory } from '../../src/recovery/reindex-directory.ts';
import { KiB, MiB } from '../../src/common/units.ts';
import { readLogStream } from '../../src/store/log/log-stream.ts';
import { toHex } from '../../src/store/record.ts';
import { MemoryLocation } from '../archive/memory-location.ts';
import { StoreCluster, type StoreClusterOptions } from '../service/store-cluster.ts';
import { encodeTestExport, makeTraceId } from '../store/export-fixtures.ts';
import { bootPlatform, createBackup } from './simulated-recovery.ts';

async function startCluster(options: Partial<StoreClusterOptions>, mode: 'cp' | 'ap' = 'cp'): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6, ...options });
  for (const node of cluster.nodes) node.mode = mode;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  return cluster;
}

/** Rebuilds the index on one node at a time, as docs/upgrade.md describes. */
async function reindexAll(cluster: StoreCluster, maxEntries = Infinity): Promise<void> {
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    let entryCount = 0;
    const shouldStop = (): boolean => (entryCount += 1) > maxEntries;
    const platform = bootPlatform(cluster, node.disk);
    await cluster.scheduler.complete(reindexDirectory({ platform, shouldStop, batchSize: 1 }));
    await cluster.start(node);
    await cluster.waitUntilCaughtUp();
  }
}

describe.each(['cp', 'ap'] as const)('in %s mode', (mode) => {
  test.each([
    ['a complete', 0],
    ['an interrupted', 2],
  ])('%s rebuild keeps the legal holds and all other log metadata', async (_, remainingEntries) => {
    const settings = { everyMs: 3_600_000, keep: [] };
    const cluster = await startCluster(
      { archive: { location: 'memory', settings, worker: new MemoryLocation() } },
      mode,
    );
    const [first, second] = cluster.nodes;
    const deleteTrace = (trace: number): Promise<number> =>
      cluster.scheduler.complete(
        first.runningStore.deletions.deleteTraces({ traceIds: makeTraceId(trace), spans: 1, ticket: null, by: null }),
      );
    const readMetadata = async () => (await readLogStream((await createBackup(cluster, first)).read())).base.facts;
    const { archive } = first.runningStore;
    // Archiving is active once it holds back retention.
    await cluster.runUntil(() => archive.status?.holdsBack === true);
    await cluster.write(first, [1, 2]);
    await cluster.runFor(1_000);
    const hold = { traceId: toHex(makeTraceId(1)), ticket: 'case 12', by: 'ada', seen: archive.latestEntryIndex };
    await cluster.scheduler.complete(archive.requestChange({ what: 'hold', ...hold }));
    await deleteTrace(2);
    await cluster.runFor(3_000);
    await cluster.write(second, [3, 4, 5, 6]);
    await cluster.runFor(1_000);
    const metadata = await readMetadata();
    // `early` records the newest replicated local block of each node that accepted writes in ap mode.
    expect(Object.keys(metadata?.early ?? {})).toHaveLength(mode === 'ap' ? 2 : 0);

    const applied = first.runningStore.cluster.replicaStatus?.applied ?? 0;
    await reindexAll(cluster, remainingEntries === 0 ? Infinity : applied - remainingEntries);
    await cluster.runFor(3_000);

    await expect(deleteTrace(1)).rejects.toThrow(/hold/);
    expect(await readMetadata()).toEqual(metadata);
  });
});

test('after a rebuild, a size limit expires only the oldest traces', async () => {
  const cluster = await startCluster({ retention: { ageMs: null, bytes: 4 * MiB }, tuning: { trimEveryMs: 100 } });
  const [node] = cluster.nodes;
  const writeLargeTrace = async (trace: number): Promise<void> => {
    const span = { trace, resource: 'r', scope: 's', text: 'x'.repeat(512 * KiB), startNs: 1, endNs: 2 };
    await cluster.scheduler.complete(node.runningStore.write(encodeTestExport([span])));
  };
  for (const trace of [1, 2, 3, 4, 5, 6, 7]) await writeLargeTrace(trace);
  await reindexAll(cluster);
  await writeLargeTrace(8);
  await cluster.runFor(2_000);

  expect(await cluster.readSpanNames(node, 1)).toHaveLength(0);
  expect(await cluster.readSpanNames(node, 3)).toHaveLength(1);
});

test('after a rebuild, an age limit expires old traces without waiting for newer ones', async () => {
  const cluster = await startCluster({ retention: { ageMs: 30_000, bytes: null }, tuning: { trimEveryMs: 100 } });
  const [node] = cluster.nodes;
  await cluster.write(node, [1]);
  await cluster.runFor(20_000);
  await cluster.write(node, [2, 3]);
  await reindexAll(cluster);
  await cluster.runFor(15_000);

  expect(await cluster.readSpanNames(node, 1)).toEqual([]);
  expect(await cluster.readSpanNames(node, 2)).toEqual(['span of 2']);
});
