/** The index reports a dropped block of a trace for as long as it lists another one (rule D3 in docs/protocol.md). */
import { expect, onTestFinished, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { encodeTestExport, makeTraceId } from '../export-fixtures.ts';
import { IndexedNode } from './indexed-node.ts';

/** Entry N has its own window, and a span of trace N. Trace 0 has spans in `longTraceEntries`. */
async function startNode(entryCount: number, longTraceEntries: readonly number[]) {
  const node = new IndexedNode(1, { flushEntries: 1, expiredWindows: 1 });
  await node.start();
  for (let entry = 1; entry <= entryCount; entry += 1) {
    const traces = longTraceEntries.includes(entry) ? [0, entry] : [entry];
    await node.append([
      encodeTestExport(
        traces.map((trace) => ({ trace: trace + 1, resource: 'r', scope: 's', text: 'x', startNs: 1, endNs: 2 })),
      ),
    ]);
    await node.machine.wait(node.indexer.maybeFlush());
  }
  const trimTo = async (index: number): Promise<void> => {
    await node.trimTo(index);
    await node.machine.wait(node.indexer.maybeFlush());
  };
  const lookUp = (trace: number) =>
    node.machine.wait(node.indexer.lookupWithDropped(computeFingerprint(makeTraceId(trace + 1))));
  return { node, trimTo, lookUp };
}

test('a marker survives later drops and power failures, and ends with the last block of its trace', async () => {
  const { node, trimTo, lookUp } = await startNode(12, [1, 2, 3, 10]);
  for (const base of [4, 6, 9]) {
    await trimTo(base);
    await node.crash();
    expect([node.indexer.first, await lookUp(0), await lookUp(1), await lookUp(10)]).toEqual([
      base,
      [1, 3, 10],
      [],
      [10],
    ]);
  }
  await trimTo(11);
  expect(await lookUp(0)).toEqual([]);
});

test('a large index drops windows in batches, and spreads the join over several flushes', async () => {
  const { indexJoinRecordsMax } = limits;
  onTestFinished(() => void Object.assign(limits, { indexJoinRecordsMax }));
  Object.assign(limits, { indexJoinRecordsMax: 80 * 128 });
  const { node, trimTo, lookUp } = await startNode(80, [1, 80]);
  await trimTo(2);
  await node.runBackgroundWork();
  expect(node.indexer.first).toBe(1);
  await trimTo(8);
  expect([node.indexer.first, await lookUp(0)]).toEqual([1, [1, 80]]);
  await node.runBackgroundWork();
  expect([node.indexer.first, await lookUp(0)]).toEqual([8, [1, 80]]);
});
