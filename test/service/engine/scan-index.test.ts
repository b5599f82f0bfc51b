/** The life of a scan index: it is built in the background, rebuilt after damage, and erased with its pack. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { minFormatLevelForScanIndex, supportedFormatLevels } from '../../../src/raft/format-level.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { ScanIndexer } from '../../../src/replication/maintenance/scan-indexer.ts';
import { type PackInfo, packKey } from '../../../src/store/packs/pack-catalog.ts';
import { packStoreName } from '../../../src/store/packs/pack-store.ts';
import { allIndexParts, encodeIndexRecords, indexPartKey } from '../../../src/store/packs/scan-index-records.ts';
import { defineAttributeSection, encodeIndexPart, readSection } from '../../../src/store/segments/scan-index-format.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { listStoredPacks, restartNode, startPackingCluster } from '../packing-cluster.ts';
import { EngineCluster, type NodeSettings, packingNode } from './engine-cluster.ts';
import { countGroups, createSpan, listNumbers, toTraceId } from './plain-spans.ts';

const userSection = defineAttributeSection(Buffer.from('user'));
const allUsers = { ada: 19, secret: 1 };

async function startIndexedNode(settings: NodeSettings = packingNode) {
  const cluster = await EngineCluster.launch([settings]);
  const [node] = cluster.nodes;
  const store = node.disk.keyValue(packStoreName);
  store.obsoleteValues = [];
  for (const trace of listNumbers(20))
    await cluster.send(node, [createSpan(trace, { user: trace === 5 ? 'secret' : 'ada' })]);
  await cluster.restart(node);
  await cluster.runUntilDone(() => cluster.listStates(node)[19] === 'packed');
  await cluster.settle();
  const getPacks = () => cluster.getRaftNode(node).context.packs;
  const hasSecret = (record: Uint8Array | undefined): boolean =>
    record !== undefined &&
    Buffer.from(readSection(record.subarray(4), userSection, node.codec) ?? []).includes('secret');
  const readPart = (pack: PackInfo, part: number) => store.contents.get(toByteKey(indexPartKey(pack, part)));
  const listSecretPacks = (): PackInfo[] =>
    getPacks()
      .catalog.list(0, Infinity)
      .filter((pack) => hasSecret(readPart(pack, userSection.part)));
  const [info] = listSecretPacks() as [PackInfo];
  const countUsers = async () => (await countGroups(cluster, node, 'user')).counts;
  const listStoredValues = () => [
    ...store.contents.all().map((key) => store.contents.get(key)),
    ...(store.obsoleteValues ?? []).map(({ value }) => value),
  ];
  const records = allIndexParts.map((part) => readPart(info, part) as Uint8Array);
  const encodeIndex = (parts: readonly Uint8Array[]) =>
    encodeIndexRecords(info, store.contents.get(toByteKey(packKey(info))) as Uint8Array, parts);
  const parts = records.map((record) => record.subarray(4));
  return {
    cluster,
    node,
    store,
    info,
    records,
    parts,
    getPacks,
    countUsers,
    listSecretPacks,
    listStoredValues,
    encodeIndex,
  };
}

test('after a restart, an aggregation opens no pack, and no index is built again', async () => {
  const { cluster, node, getPacks, countUsers } = await startIndexedNode();
  const { scanIndexTotals } = getPacks().catalog;
  const poll = vi.spyOn(ScanIndexer.prototype, 'poll').mockReturnValue();
  onTestFinished(() => poll.mockRestore());
  await cluster.restart(node, { packAfterMs: 1e9 });
  await cluster.settle();
  expect(getPacks().catalog.scanIndexTotals).toEqual({ ...scanIndexTotals, unindexedPackCount: 0 });
  const { packStore } = getPacks();
  const [open, readRecord] = [vi.spyOn(packStore, 'open'), vi.spyOn(packStore, 'readRecord')];
  expect(await countUsers()).toEqual(allUsers);
  expect([open.mock.calls, readRecord.mock.calls]).toEqual([[], []]);
});

test('an aggregation hides a deleted trace, and opens no pack once it has been purged', async () => {
  const { cluster, node, getPacks, countUsers } = await startIndexedNode();
  for (const [position, trace] of [5, 12].entries()) {
    const resumePurges = cluster.suspendPurges();
    const deletion = await cluster.deleteTraces(node, [toTraceId(trace)]);
    expect(await countUsers()).toEqual({ ada: 19 - position });
    resumePurges();
    await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
    await cluster.settle();
    const { readCount } = getPacks().packStore;
    expect(await countUsers()).toEqual({ ada: 19 - position });
    expect(getPacks().packStore.readCount).toBe(readCount);
  }
});

test.each(['flipped', 'missing', 'misplaced'])(
  'a query ignores a %s part, and the index is rebuilt',
  async (damage) => {
    const { cluster, store, info, records, countUsers, listSecretPacks } = await startIndexedNode();
    const flipped = records[userSection.part]?.map((byte, offset) => byte ^ Number(offset === 9));
    const value = damage === 'flipped' ? flipped : damage === 'misplaced' ? records[0] : undefined;
    store.apply([{ key: toByteKey(indexPartKey(info, userSection.part)), value }], true);
    expect(await countUsers()).toEqual(allUsers);
    await cluster.settle();
    expect(listSecretPacks()).toEqual([info]);
    expect(store.contents.get(toByteKey(indexPartKey(info, userSection.part)))).toEqual(records[userSection.part]);
  },
);

test('the scrub replaces a wrong index with valid checksums, and the columns that were cached from it', async () => {
  const settings = { ...packingNode, tuning: { ...packingNode.tuning, scrubRestMs: 20_000 } };
  const { cluster, node, parts, getPacks, countUsers, encodeIndex, listSecretPacks } = await startIndexedNode(settings);
  await cluster.scheduler.complete(
    getPacks().installIndexes([encodeIndex(parts.with(userSection.part, encodeIndexPart([], [])))]),
  );
  expect(await countUsers()).not.toEqual(allUsers);
  await cluster.runUntilDone(() => cluster.getRaftNode(node).requireGroup().scrubber.status.findings === 1);
  expect(await countUsers()).toEqual(allUsers);
  await cluster.settle();
  expect(listSecretPacks()).toHaveLength(1);
});

test('a purge erases the index before it is complete, and an index that was built earlier is not stored', async () => {
  const { cluster, node, records, parts, getPacks, encodeIndex, ...view } = await startIndexedNode();
  const lateIndex = encodeIndex(parts);
  const countRemaining = (): number =>
    view
      .listStoredValues()
      .filter((value) => value !== undefined && records.some((record) => Buffer.compare(record, value) === 0)).length;
  expect(countRemaining()).toBe(records.length);
  const deletion = await cluster.deleteTraces(node, [toTraceId(5)]);
  await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
  expect(countRemaining()).toBe(0);
  await cluster.scheduler.complete(getPacks().installIndexes([lateIndex]));
  await cluster.settle();
  expect([countRemaining(), view.listSecretPacks()]).toEqual([0, []]);
  expect(await view.countUsers()).toEqual({ ada: 19 });
});

test('an index that has lost both its pack and its catalog record is erased at startup', async () => {
  const { cluster, node, store, info, records } = await startIndexedNode();
  const key = toByteKey(indexPartKey({ first: asIndex(info.first + 1_000), last: asIndex(info.last + 1_000) }, 3));
  await cluster.restart(node, {}, () => store.apply([{ key, value: records[3] }], true));
  await cluster.settle();
  expect(store.contents.get(key)).toBeUndefined();
});

test('no index is written while a member cannot read its format level', async () => {
  const cluster = await startPackingCluster({ tuning: { indexFlushEntries: 1 } }, (node) => {
    node.formats = { oldest: 1, newest: minFormatLevelForScanIndex - 1 };
  });
  const [node] = cluster.nodes;
  await restartNode(cluster, node, { formats: supportedFormatLevels });
  await cluster.runUntil(() => listStoredPacks(node).length > 0);
  await cluster.runFor(2_000);
  expect(node.disk.entries(packStoreName)).toEqual(listStoredPacks(node));
});
