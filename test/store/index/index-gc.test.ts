/** Garbage collection of expired index windows. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { summaryKey, windowKey } from '../../../src/store/index/index-records.ts';
import { SummaryReader } from '../../../src/store/index/summary-reader.ts';
import { storeViews } from '../../sim/platform/key-value-state.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { IndexedNode } from './indexed-node.ts';

/** Returns a node with one window per entry, whose first two windows have expired but are not dropped yet. */
async function startWithExpiredWindows(): Promise<IndexedNode> {
  const node = new IndexedNode(1, { flushEntries: 1, expiredWindows: 0 });
  await node.start();
  await node.appendAndFlush(4);
  await node.trimTo(2);
  return node;
}

/** Polls the index as an idle node does. */
async function poll({ machine, indexer }: IndexedNode, durationMs: number): Promise<void> {
  for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 1_000) {
    await machine.wait(indexer.maybeFlush());
    await machine.scheduler.run({ untilMs: machine.scheduler.nowMs + 1_000 });
  }
}

test('rebuilds the index if an expired window is unreadable, so that a deletion can complete', async () => {
  const node = await startWithExpiredWindows();
  // Only scans fail, and only the garbage collector scans these keys.
  const range = { gte: toByteKey(summaryKey(0)), lt: toByteKey(windowKey(1)) };
  for (const view of storeViews.filter((name) => name !== 'get'))
    node.machine.disk.keyValue('index').readFaults.push({ view, ...range, misses: 'unreadable' });
  await poll(node, 3_000);
  expect(await node.machine.wait(node.indexer.compactDroppedWindows())).toBe(true);
  expect(await node.readCounts()).toEqual(node.expectedCounts);
});

test('resumes deleting expired windows after a failed write, although nothing new is indexed', async () => {
  const node = await startWithExpiredWindows();
  await node.machine.wait(node.indexer.maybeFlush());
  node.machine.disk.failWrites('index', 'io');
  await poll(node, 1_000);
  expect(await node.machine.wait(node.indexer.compactDroppedWindows())).toBe(false);
  node.machine.disk.heal();
  await poll(node, 2 * limits.indexFlushMs);
  expect(await node.machine.wait(node.indexer.compactDroppedWindows())).toBe(true);
});

test('evicts dropped windows from the caches, and keeps the others', async () => {
  const node = await startWithExpiredWindows();
  const invalidate = vi.spyOn(SummaryReader.prototype, 'invalidate');
  onTestFinished(() => invalidate.mockRestore());
  await poll(node, 1_000);
  expect(invalidate.mock.calls.map(([{ number }]) => number)).toEqual([0, 1]);
});
