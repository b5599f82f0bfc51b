/** Maintenance tasks list the windows several times per second, and an index can have tens of thousands. */
import { expect, test } from 'vitest';
import { IndexedNode } from './indexed-node.ts';

test('listing the windows reuses the objects of stored windows, and follows flushes and trims', async () => {
  const node = new IndexedNode(1, { flushEntries: 1, expiredWindows: 0 });
  await node.start();
  await node.appendAndFlush(3);
  const before = node.indexer.windows;
  await node.trimTo(1);
  await node.appendAndFlush(1);
  await node.append();
  const after = node.indexer.windows;
  expect(after.map(({ first }) => first)).toEqual([2, 3, 4, 5]);
  expect(after.map((window) => before.indexOf(window))).toEqual([1, 2, -1, -1]);
});
