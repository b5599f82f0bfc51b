/** What limits run indexes: disk space, memory and the format level (rules P9, P16 and P18). */
import { expect, test } from 'vitest';
import { KiB, MiB } from '../../../src/common/units.ts';
import { minFormatLevelForIndexing, supportedFormatLevels } from '../../../src/raft/format-level.ts';
import { getLowWatermark } from '../../../src/replication/maintenance/disk-watermarks.ts';
import { type PackInfo, packKey } from '../../../src/store/packs/pack-catalog.ts';
import { packStoreName } from '../../../src/store/packs/pack-store.ts';
import type { IndexedRun } from '../../../src/store/packs/run-store.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { getAppliedIndex, listStoredPacks, restartNode, startPackingCluster } from '../packing-cluster.ts';
import { EngineCluster, type NodeSettings, packingNode } from './engine-cluster.ts';
import { countGroups, createSpan, listNumbers, toTraceId } from './plain-spans.ts';

async function launch(settings: NodeSettings = packingNode) {
  const cluster = await EngineCluster.launch([settings]);
  const [node] = cluster.nodes;
  const getPacks = () => cluster.getRaftNode(node).context.packs;
  const getPendingCount = (): number => node.runningStore.cluster.runIndexTotals.pendingPackCount;
  const send = async (traces: readonly number[]): Promise<void> => {
    for (const trace of traces) await cluster.send(node, [createSpan(trace, { user: 'ada' })]);
    await cluster.settle();
  };
  /** Leaves this multiple of the low watermark free. */
  const fillDisk = async (factor: number): Promise<void> => {
    const { space } = node.disk;
    space.fillTo(factor * getLowWatermark(space.totalBytes));
    await cluster.runFor(1_000);
  };
  const listRuns = (): IndexedRun[] => getPacks().runs.list(0, Infinity);
  const countSpans = async (): Promise<number | undefined> => (await countGroups(cluster, node, 'user')).counts['ada'];
  const countWarnings = (text: string): number =>
    node.logLines.filter((line) => line.startsWith('warn') && line.includes(text)).length;
  return { cluster, node, getPacks, getPendingCount, send, fillDisk, listRuns, countSpans, countWarnings };
}

/** The ballast file must be complete before a test sets the free space. */
const ballastMs = 60_000;

test('without room, a node keeps its indexes and warns once, and builds the others when there is room', async () => {
  const { cluster, getPendingCount, send, fillDisk, listRuns, countSpans, countWarnings } = await launch();
  await send(listNumbers(20));
  await cluster.runFor(ballastMs);
  const runs = listRuns();
  expect(runs.length).toBeGreaterThan(1);
  await fillDisk(1.9);
  await send(listNumbers(30, 20));
  expect([listRuns(), await countSpans(), countWarnings('not enough disk space')]).toEqual([runs, 50, 1]);
  expect(getPendingCount()).toBeGreaterThan(0);
  await fillDisk(2.1);
  await cluster.runUntilDone(() => getPendingCount() === 0);
  expect(listRuns().length).toBeGreaterThan(runs.length);
});

test('as the disk fills, a node drops its oldest indexes before it rejects spans, except those of 1.2.0', async () => {
  const { cluster, node, send, fillDisk, listRuns, countSpans, countWarnings } = await launch();
  await send(listNumbers(40));
  await cluster.runFor(ballastMs);
  const [kept, oldest, ...newer] = listRuns() as [IndexedRun, IndexedRun, ...IndexedRun[]];
  await fillDisk(1.6);
  Object.assign(kept, { format: undefined });
  await cluster.runFor(5_000);
  expect(listRuns()).toEqual([kept, oldest, ...newer]);
  node.disk.space.fillTo(1.4 * getLowWatermark(node.disk.space.totalBytes));
  await cluster.runUntilDone(() => !listRuns().includes(oldest));
  expect(listRuns()).toEqual([kept, ...newer]);
  await cluster.runFor(30_000);
  await send([40]);
  expect([listRuns(), await countSpans()]).toEqual([[kept], 41]);
  expect(countWarnings('dropped the oldest run index')).toBe(1 + newer.length);
});

test.each([
  { noteKiB: 1, longestRun: 8 },
  { noteKiB: 64, longestRun: 4 },
])('packs of 32 notes of $noteKiB KiB form runs of $longestRun, however well they compress', async (sizes) => {
  const { cluster, node, getPacks, getPendingCount, listRuns } = await launch({
    packAfterMs: 500,
    // This limits a run to 8 MiB.
    columnCacheBytes: 16 * MiB,
    tuning: { packEntriesMax: 1, runPacks: 8 },
  });
  for (const batch of listNumbers(16)) {
    const spans = listNumbers(32, 32 * batch).map((n) => createSpan(n, { note: `${n}`.padEnd(sizes.noteKiB * KiB) }));
    await cluster.send(node, spans);
  }
  await cluster.settle();
  await cluster.runUntilDone(() => getPendingCount() === 0);
  const countBlocks = (run: IndexedRun): number =>
    getPacks()
      .runs.listPacks(run)
      .filter(({ entryBytes }) => entryBytes > 500).length;
  expect(Math.max(...listRuns().map(countBlocks))).toBe(sizes.longestRun);
});

test('a purge erases the scan index that an earlier release stored beside a pack', async () => {
  const { cluster, node, getPacks, send } = await launch();
  const store = node.disk.keyValue(packStoreName);
  store.obsoleteValues = [];
  await cluster.send(node, [createSpan(100, { user: 'secret' })]);
  const secretEntry = getAppliedIndex(node);
  await send(listNumbers(20));
  const prefix = packKey(getPacks().catalog.find(secretEntry) as PackInfo);
  const value = Buffer.from('part of a scan index');
  store.apply(
    listNumbers(16).map((part) => ({ key: toByteKey(Uint8Array.of(...prefix, part)), value })),
    true,
  );
  const countParts = (): number =>
    [
      ...store.contents.all().map((key) => store.contents.get(key)),
      ...(store.obsoleteValues ?? []).map((old) => old.value),
    ].filter((stored) => stored !== undefined && value.equals(stored)).length;
  expect(countParts()).toBe(16);
  const deletion = await cluster.deleteTraces(node, [toTraceId(100)]);
  await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
  expect(countParts()).toBe(0);
});

test('no index is written while a member cannot read its format level', async () => {
  const cluster = await startPackingCluster({ tuning: { indexFlushEntries: 1, runPacks: 1 } }, (node) => {
    node.formats = { oldest: 1, newest: minFormatLevelForIndexing - 1 };
  });
  const [node] = cluster.nodes;
  await restartNode(cluster, node, { formats: supportedFormatLevels });
  await cluster.runUntil(() => listStoredPacks(node).length > 0);
  await cluster.runFor(2_000);
  expect(node.disk.entries(packStoreName)).toEqual(listStoredPacks(node));
});
