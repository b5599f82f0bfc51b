import { expect, test } from 'vitest';
import { getStartUpperBound } from '../../../src/query/time-range.ts';
import { timesKey } from '../../../src/store/index/index-records.ts';
import { unlimited } from '../../../src/platform/semaphore.ts';
import { toByteKey } from '../../sim/platform/ordered-bytes.ts';
import { IndexedNode, nowMs } from './indexed-node.ts';

test('a window that lost its time record still matches spans from a clock that is ahead (rule S1)', async () => {
  const node = new IndexedNode(1, { flushEntries: 1 });
  await node.start();
  await node.append();
  await node.machine.wait(node.indexer.maybeFlush());
  node.machine.disk.keyValue('index').apply([{ key: toByteKey(timesKey(0)), value: undefined }], true);
  await node.crash();

  const [window] = node.indexer.getSearchableWindowsAfter(node.base);
  const summary = await node.machine.wait(window?.summary(unlimited) ?? Promise.resolve(null));
  expect(summary?.isComplete).toBe(false);
  const fromNs = BigInt(nowMs + 3_600_000) * 1_000_000n;
  const inAnHour = { fromNs, toNs: fromNs + 1n };
  const bounds = [window?.times, summary?.blocks[0]].map((times) => times && getStartUpperBound(times, inAnHour));
  expect(bounds).toEqual([inAnHour.toNs, inAnHour.toNs]);
});
