/** The index windows that a search reads. Rules are defined in docs/protocol.md. */
import { describe, expect, test } from 'vitest';
import { asIndex } from '../../../src/raft/types.ts';
import { addRecordChecksum, filterKey, timesKey } from '../../../src/store/index/index-records.ts';
import { unlimited } from '../../../src/platform/semaphore.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { IndexedNode } from './indexed-node.ts';

test('rebuilds the index if a window has lost its time record (rule S1)', async () => {
  const node = new IndexedNode(1, { flushEntries: 1 });
  await node.start();
  await node.append();
  await node.machine.wait(node.indexer.maybeFlush());
  const getTimes = () => node.indexer.getSearchableWindowsAfter(node.base).map(({ times }) => times.near);
  const times = getTimes();
  node.machine.disk.keyValue('index').apply([{ key: toByteKey(timesKey(0)), value: undefined }], true);
  await node.crash();

  expect([node.indexer.flushedIndex, getTimes()]).toEqual([0, times]);
});

test.for([
  { size: 'smaller', extraBytes: -1 },
  { size: 'larger', extraBytes: 1 },
])('rebuilds the index if a filter shard is $size than the summary specifies', async ({ extraBytes }) => {
  const node = new IndexedNode(1, { flushEntries: 1 });
  await node.start();
  await node.appendAndFlush(1);
  const [window] = node.indexer.getSearchableWindowsAfter(node.base);
  const readShard = (): Promise<Uint8Array | null> =>
    node.machine.wait(window?.filterShard(0, unlimited) ?? Promise.resolve(null));
  const shardBytes = (await readShard())?.length ?? 0;
  const key = filterKey(0, 0);
  const value = addRecordChecksum(key, new Uint8Array(shardBytes + extraBytes));
  node.machine.disk.keyValue('index').apply([{ key: toByteKey(key), value }], true);

  await expect(readShard()).rejects.toThrow('rebuilding its index');
});

describe('the objects of stored windows are reused between searches', () => {
  async function startNode(windowCount: number): Promise<IndexedNode> {
    const node = new IndexedNode(1, { flushEntries: 1, expiredWindows: 0 });
    node.entryIntervalMs = 1_200_000;
    await node.start();
    await node.appendAndFlush(windowCount);
    await node.runBackgroundWork();
    return node;
  }

  /** Returns the first entry of each window that needs a new object after `change`. */
  async function listRecreatedWindows(node: IndexedNode, change: () => Promise<unknown>): Promise<number[]> {
    const before = node.indexer.getSearchableWindowsAfter(node.base);
    await change();
    const after = node.indexer.getSearchableWindowsAfter(node.base);
    return after.filter((window) => !before.includes(window)).map(({ first }) => first);
  }

  test('across flushes and trims', async () => {
    const node = await startNode(7);
    expect(await listRecreatedWindows(node, () => node.appendAndFlush(1))).toEqual([8]);
    const trimFirstHour = async (): Promise<void> => {
      await node.trimTo(3);
      await node.runBackgroundWork();
    };
    expect(await listRecreatedWindows(node, trimFirstHour)).toEqual([]);
  });

  test('until their hour is rolled up', async () => {
    const node = await startNode(3);
    await node.appendAndFlush(1);
    expect(await listRecreatedWindows(node, () => node.runBackgroundWork())).toEqual([1, 2, 3]);
    const [first, second] = node.indexer.getSearchableWindowsAfter(node.base);
    expect(first?.hour?.ref.first).toBe(1);
    expect(second?.hour).toBe(first?.hour);
  });

  test('until a purge replaces them', async () => {
    const node = await startNode(3);
    const purge = (): Promise<unknown> => node.machine.wait(node.indexer.purgeTraces([asIndex(2)]));
    expect(await listRecreatedWindows(node, purge)).toEqual([2]);
  });
});
