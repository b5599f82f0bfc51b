/** Lists from the series totals of the index must equal those from a full aggregation. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { dayMs, hourMs, minuteMs } from '../../../src/common/units.ts';
import {
  addressGrouping,
  type CallSeriesList,
  countCalls,
  createOperationGrouping,
  type Grouping,
  serviceGrouping,
} from '../../../src/query/statistics/call-rates.ts';
import { listSeries } from '../../../src/query/statistics/series-list.ts';
import { createSingleStep } from '../../../src/query/time/time-steps.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import { SummaryReader } from '../../../src/store/index/summary-reader.ts';
import { WindowRollups } from '../../../src/store/index/window-rollups.ts';
import { toStoredService } from '../../../src/store/blocks/series-labels.ts';
import { RollupAccumulator } from '../../../src/store/index/rollup-accumulator.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { limits } from '../../../src/common/limits.ts';
import type { RollupWindow } from '../../../src/query/read-view.ts';
import { buildBlockRollups, makeRollupSpan, type RollupSpan } from '../../store/index/rollup-fixtures.ts';
import { IndexedNode, nowMs } from '../../store/index/indexed-node.ts';
import { getRollupWindows } from '../node-windows.ts';
import { createStoredWindows, createTestView } from '../stored-windows.ts';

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

const spansByService: Grouping = { ...serviceGrouping, getSeries: ({ service }) => ({ name: service, isCall: true }) };

const summarize = ({ series, hasMore }: CallSeriesList) => ({
  series: series.map(({ name, kind, to, calls }) => ({ name, kind, to, calls })),
  hasMore,
});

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
            const counted = grouping === serviceGrouping ? spansByService : grouping;
            const expected = summarize(await machine.wait(countCalls(view, steps, counted)));
            expect(summarize(await machine.wait(listSeries(view, steps, grouping)))).toEqual(expected);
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
    const readDuplicates = vi.fn<() => Promise<never>>(() => Promise.reject(new Error('the marks are not needed')));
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

/** Returns a window whose totals have these spans. */
function createWindow(spans: readonly Partial<RollupSpan>[]): RollupWindow {
  const accumulator = new RollupAccumulator();
  accumulator.add(buildBlockRollups(spans.map((span) => makeRollupSpan({ startMs: nowMs, ...span }))));
  const options = { seed: 1, blockCount: 1, blocksPerWindow: 1, spansPerBlock: 1, startMs: nowMs, maxIntervalMs: 1 };
  const [window] = createStoredWindows(options).windows as [RollupWindow];
  const record = accumulator.snapshot()().encode(realCodec, 2);
  return { ...window, readTotals: async () => WindowRollups.decode(record, realCodec).totals };
}

test('lists only the services and operations of the visible tenants', async () => {
  const inTenant = (tenant: string, service: string) => ({
    service: toStoredService({ tenant, service }),
    operation: tenant,
  });
  const window = createWindow([
    inTenant('a', 'shop'),
    inTenant('b', 'shop'),
    inTenant('b', 'shop'),
    inTenant('b', 'desk'),
  ]);
  const list = async (visibility: Visibility, grouping: Grouping): Promise<string[]> => {
    const { series } = await listSeries(createTestView([window], undefined, visibility), allTime, grouping);
    return series.map(({ name, calls }) => `${name} ${calls.join()}`);
  };
  expect(await list(Visibility.all, serviceGrouping)).toEqual(['shop 3', 'desk 1']);
  expect(await list(Visibility.all.narrowToTenant('a'), serviceGrouping)).toEqual(['shop 1']);
  expect(await list(Visibility.all.narrowToTenant('a'), createOperationGrouping('shop'))).toEqual(['a 1']);
});

test.each([0, 1])('a list with %i names more than the limit reports whether it is complete', async (excess) => {
  const names = Array.from({ length: limits.listedSeriesMax + excess }, (_, i) => `name ${i}`);
  for (const [grouping, spans] of [
    [serviceGrouping, names.map((service) => ({ service }))],
    [createOperationGrouping('cart'), names.map((operation) => ({ operation }))],
  ] as const) {
    // These windows share no labels, so together they exceed the number of series that are summed at a time.
    const window = createWindow(spans);
    const copies = Array.from({ length: 5 }, () => window);
    const { series, hasMore } = await listSeries(createTestView(copies), allTime, grouping);
    expect([series.length, series[0]?.calls, hasMore]).toEqual([limits.listedSeriesMax, [5], excess > 0]);
  }
});
