/** Lists from the series totals of the index must equal those from a full aggregation. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { dayMs, hourMs, minuteMs } from '../../../src/common/units.ts';
import {
  addressGrouping,
  countCalls,
  createOperationGrouping,
  serviceGrouping,
} from '../../../src/query/statistics/call-rates.ts';
import { listSeries } from '../../../src/query/statistics/series-list.ts';
import { createSingleStep } from '../../../src/query/time/time-steps.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import { SummaryReader } from '../../../src/store/index/summary-reader.ts';
import { WindowRollups } from '../../../src/store/index/window-rollups.ts';
import { IndexedNode, nowMs } from '../../store/index/indexed-node.ts';
import { getRollupWindows } from '../node-windows.ts';
import { createTestView } from '../stored-windows.ts';

/** The range of the Jaeger API. Some spans have clocks that are further ahead. */
const allTime = createSingleStep(0, hourMs * Math.floor(nowMs / hourMs) + 366 * dayMs);

/** Returns a node with several closed hours, an open hour, and a window in memory. */
async function startNode(seed: number): Promise<IndexedNode> {
  const node = new IndexedNode(seed, { flushEntries: 2, getRollupFormat: () => 2 });
  node.entryIntervalMs = 10 * minuteMs;
  await node.start();
  await node.appendAndFlush(23);
  await node.runBackgroundWork();
  return node;
}

const createView = (node: IndexedNode, visibility?: Visibility) =>
  createTestView(getRollupWindows(node, { hours: 0, blocks: 0 }), node.machine.platform, visibility);

test('lists equal full aggregations for any range and visibility, also after trims', async () => {
  for (let seed = 1; seed <= 3; seed += 1) {
    const node = await startNode(seed);
    const { machine, random } = node;
    const { series } = await machine.wait(listSeries(createView(node), allTime, serviceGrouping));
    expect(series.length).toBeGreaterThan(1);
    const service = random.pick(series).name;
    for (let round = 0; round < 3; round += 1) {
      const fromMs = nowMs - random.below(3 * hourMs);
      for (const steps of [allTime, createSingleStep(fromMs, fromMs + random.below(4 * hourMs))])
        for (const visibility of [Visibility.all, Visibility.forServices(new Set([service]))])
          for (const grouping of [serviceGrouping, addressGrouping, createOperationGrouping(service)]) {
            const view = createView(node, visibility);
            const { counted: _, ...expected } = await machine.wait(countCalls(view, steps, grouping, 'count'));
            expect(await machine.wait(listSeries(view, steps, grouping))).toMatchObject(expected);
          }
      await node.trimTo(node.base + 1 + random.below(7));
    }
  }
});

test('after a restart, a flush or an expiry, a list reads no record and waits for no duplicate marks', async () => {
  const node = await startNode(1);
  const reads = [vi.spyOn(WindowRollups, 'decode'), vi.spyOn(SummaryReader.prototype, 'readRollups')];
  onTestFinished(() => reads.forEach((read) => read.mockRestore()));
  for (const change of [() => node.crash(), () => node.appendAndFlush(5), () => node.trimTo(2)]) {
    await change();
    await node.runBackgroundWork();
    for (const read of reads) read.mockClear();
    const readDuplicates = vi.fn(() => Promise.reject(new Error('the marks are not needed')));
    const windows = getRollupWindows(node, { hours: 0, blocks: 0 }).filter(({ last }) => last > node.base);
    const view = createTestView(
      windows.map((window) => ({ ...window, readDuplicates })),
      node.machine.platform,
    );
    const { series } = await node.machine.wait(listSeries(view, allTime, serviceGrouping));
    expect(series).not.toEqual([]);
    for (const read of reads) expect(read).not.toHaveBeenCalled();
  }
});
