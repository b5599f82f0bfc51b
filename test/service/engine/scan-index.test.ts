/** The life of a scan index: it is built in the background, rebuilt after damage, and erased with its pack. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { minFormatLevelForIndexing, supportedFormatLevels } from '../../../src/raft/format-level.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { ScanIndexer } from '../../../src/replication/maintenance/scan-indexer.ts';
import type { PackInfo, ScanIndexInfo } from '../../../src/store/packs/pack-catalog.ts';
import { packStoreName } from '../../../src/store/packs/pack-store.ts';
import {
  allIndexParts,
  encodeIndexRecords,
  indexPartKey,
  obsoleteIndexParts,
} from '../../../src/store/packs/scan-index-records.ts';
import { getFilterSection, hashString } from '../../../src/store/segments/pack-values.ts';
import { encodeIndexPart } from '../../../src/store/segments/scan-index-format.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { getAppliedIndex, listStoredPacks, restartNode, startPackingCluster } from '../packing-cluster.ts';
import { EngineCluster, type NodeSettings, packingNode } from './engine-cluster.ts';
import { createSpan, lastHour, listNumbers, toTraceId } from './plain-spans.ts';

const secretSection = getFilterSection(hashString(Buffer.from('secret')));
/** A search for a rare value then depends on the index of each pack. */
const nodeWithoutRuns: NodeSettings = { ...packingNode, tuning: { ...packingNode.tuning, runPacks: 1_000 } };

async function startIndexedNode(settings = nodeWithoutRuns) {
  const cluster = await EngineCluster.launch([settings]);
  const [node] = cluster.nodes;
  const store = node.disk.keyValue(packStoreName);
  store.obsoleteValues = [];
  let secretEntry = 0;
  for (const trace of listNumbers(20)) {
    await cluster.send(node, [createSpan(trace, { user: trace === 5 ? 'secret' : 'ada' })]);
    if (trace === 5) secretEntry = getAppliedIndex(node);
  }
  await cluster.restart(node);
  await cluster.runUntilDone(() => cluster.listStates(node)[19] === 'packed');
  await cluster.settle();
  const getPacks = () => cluster.getRaftNode(node).context.packs;
  const info = getPacks().catalog.find(secretEntry) as PackInfo;
  const readPart = (part: number) => store.contents.get(toByteKey(indexPartKey(info, part)));
  const findSecret = async (): Promise<string[]> => {
    const request = {
      query: parseQuery('user=secret'),
      time: lastHour,
      limit: 10,
      timeBudgetMs: Infinity,
      after: null,
    };
    const { traces } = await cluster.scheduler.complete(node.runningStore.searches.readPage(request, 'stale'));
    return traces.map(({ traceId }) => traceId);
  };
  const records = allIndexParts.map((part) => readPart(part) as Uint8Array);
  const { packChecksum } = info.scanIndex as ScanIndexInfo;
  const encodeIndex = (parts: readonly Uint8Array[]) => encodeIndexRecords(info, packChecksum, parts);
  const parts = records.map((record) => record.subarray(4));
  return { cluster, node, store, info, records, parts, getPacks, findSecret, readPart, encodeIndex };
}

test('after a restart, no index is built again', async () => {
  const { cluster, node, getPacks } = await startIndexedNode();
  const { scanIndexTotals } = getPacks().catalog;
  const poll = vi.spyOn(ScanIndexer.prototype, 'poll').mockReturnValue();
  onTestFinished(() => poll.mockRestore());
  await cluster.restart(node, { packAfterMs: 1e9 });
  await cluster.settle();
  expect(getPacks().catalog.scanIndexTotals).toEqual({ ...scanIndexTotals, unindexedPackCount: 0 });
});

test.each(['flipped', 'missing', 'misplaced'])(
  'a query ignores a %s part, and the index is rebuilt',
  async (damage) => {
    const { cluster, store, info, records, findSecret, readPart } = await startIndexedNode();
    const { part } = secretSection;
    const flipped = records[part]?.map((byte, offset) => byte ^ Number(offset === 9));
    const value = damage === 'flipped' ? flipped : damage === 'misplaced' ? records.at(-1) : undefined;
    store.apply([{ key: toByteKey(indexPartKey(info, part)), value }], true);
    expect(await findSecret()).toEqual([toTraceId(5)]);
    await cluster.settle();
    expect(readPart(part)).toEqual(records[part]);
  },
);

test('the scrub replaces a wrong index with valid checksums', async () => {
  const settings = { ...nodeWithoutRuns, tuning: { ...nodeWithoutRuns.tuning, scrubRestMs: 20_000 } };
  const { cluster, node, parts, records, getPacks, findSecret, encodeIndex, readPart } =
    await startIndexedNode(settings);
  const emptyFilter = encodeIndexPart(secretSection, new Uint8Array(8), node.codec);
  await cluster.scheduler.complete(
    getPacks().installIndexes([encodeIndex(parts.with(secretSection.part, emptyFilter))]),
  );
  expect(await findSecret()).toEqual([]);
  await cluster.runUntilDone(() => cluster.getRaftNode(node).requireGroup().scrubber.status.findings === 1);
  expect(await findSecret()).toEqual([toTraceId(5)]);
  await cluster.settle();
  expect(readPart(secretSection.part)).toEqual(records[secretSection.part]);
});

test('a purge erases the index before it is complete, and an index that was built earlier is not stored', async () => {
  const { cluster, node, store, records, parts, getPacks, encodeIndex } = await startIndexedNode();
  const lateIndex = encodeIndex(parts);
  const countRemaining = (): number =>
    [
      ...store.contents.all().map((key) => store.contents.get(key)),
      ...(store.obsoleteValues ?? []).map(({ value }) => value),
    ].filter((value) => value !== undefined && records.some((record) => Buffer.compare(record, value) === 0)).length;
  expect(countRemaining()).toBe(records.length);
  const deletion = await cluster.deleteTraces(node, [toTraceId(5)]);
  await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
  expect(countRemaining()).toBe(0);
  await cluster.scheduler.complete(getPacks().installIndexes([lateIndex]));
  await cluster.settle();
  expect(countRemaining()).toBe(0);
});

test.each(['a purge', 'the index of its run'])(
  '%s erases the columns of an index of format level 11',
  async (cause) => {
    const { cluster, node, info, parts, getPacks, encodeIndex, findSecret, readPart } = await startIndexedNode();
    const { writes, scanIndex } = encodeIndex([...parts, ...obsoleteIndexParts.map(() => Uint8Array.of(0))]);
    const listParts = (): number[] => obsoleteIndexParts.filter((part) => readPart(part) !== undefined);
    getPacks().catalog.setScanIndex(info, undefined);
    await cluster.scheduler.complete(
      getPacks().installIndexes([{ info, writes, scanIndex: { ...scanIndex, partCount: undefined } }]),
    );
    expect(listParts()).toEqual(obsoleteIndexParts);
    if (cause === 'a purge') await cluster.deleteTraces(node, [toTraceId(5)]);
    else await cluster.restart(node, { tuning: { ...packingNode.tuning, runPacks: 1 } });
    await cluster.runUntilDone(() => listParts().length === 0);
    expect(await findSecret()).toEqual(cause === 'a purge' ? [] : [toTraceId(5)]);
  },
);

test('an index that has lost both its pack and its catalog record is erased at startup', async () => {
  const { cluster, node, store, info, records } = await startIndexedNode();
  const key = toByteKey(indexPartKey({ first: asIndex(info.first + 1_000), last: asIndex(info.last + 1_000) }, 3));
  await cluster.restart(node, {}, () => store.apply([{ key, value: records[3] }], true));
  await cluster.settle();
  expect(store.contents.get(key)).toBeUndefined();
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
