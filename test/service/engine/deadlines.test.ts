/** A scan is exact whenever it can finish by its deadline, and is marked as a sample or as partial otherwise. */
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { nsPerMinute } from '../../../src/common/units.ts';
import { groupSpans } from '../../../src/query/aggregate/grouped-spans.ts';
import { sumCounts } from '../../../src/query/counts.ts';
import type { ReadView } from '../../../src/query/read-view.ts';
import { computeCompleteFromMs } from '../../../src/query/scan/rollups.ts';
import { type BaseMetric, listBaseMetrics, type MetricResult, SpanMetric } from '../../../src/query/traceql/metrics.ts';
import { parseTraceql } from '../../../src/query/traceql/parse.ts';
import { EngineCluster, packingNode } from './engine-cluster.ts';
import { allSpans, createSpan, lastHour, listNumbers, minuteSteps } from './plain-spans.ts';
import { tabulateSpans } from '../../../src/query/measure/tabulate-spans.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';

const spansPerMinute = 10;
const spanCount = 60 * spansPerMinute;
let cluster: EngineCluster;

beforeAll(async () => {
  cluster = await EngineCluster.launch([packingNode]);
  const [node] = cluster.nodes;
  for (const minute of listNumbers(60)) {
    const traces = listNumbers(spansPerMinute, spansPerMinute * minute);
    await cluster.send(
      node,
      traces.map((trace) => createSpan(trace, { user: 'ada' }, minute)),
    );
  }
  await cluster.runUntilDone(() => cluster.listStates(node)[52] === 'packed');
});

/** Runs a read whose clock advances by 1 ms whenever it is read. */
function readWithin<Result extends object>(
  budgetMs: number,
  read: (view: ReadView) => Promise<Result>,
): Promise<Result> {
  let nowMs = 0;
  const clock = { monotonicMs: (): number => (nowMs += 1) };
  const { statistics } = cluster.nodes[0].runningStore;
  return cluster.scheduler.complete(
    statistics.withRollupView('stale', (view) => read({ ...view, clock, deadlineMs: budgetMs })),
  );
}

const countByUser = (view: ReadView): ReturnType<typeof groupSpans> =>
  groupSpans(view, allSpans, { key: { attribute: 'user' }, steps: minuteSteps, limit: 10 });

function countWithTraceql(view: ReadView, allowsSample: boolean): Promise<MetricResult> {
  const [base] = listBaseMetrics(parseTraceql('{ span.user = "ada" } | count_over_time()'));
  const grid = { afterNs: lastHour.fromNs, firstNs: lastHour.fromNs + nsPerMinute, stepNs: nsPerMinute, count: 60 };
  return (SpanMetric.from(base as BaseMetric) as SpanMetric).scan(view, grid, { allowsSample });
}

const listCounts = ({ series, searchedToNs }: MetricResult): number[] =>
  series.toTimeSeries(searchedToNs).flatMap(({ samples }) => samples.map(({ value }) => value));

/** Makes the store too large for a scan that goes newest first. */
function exceedOrderedScanLimit(): void {
  const { orderedScanBytesMax } = limits;
  Object.assign(limits, { orderedScanBytesMax: 0 });
  onTestFinished(() => void Object.assign(limits, { orderedScanBytesMax }));
}

const [shortBudgetMs, longBudgetMs] = [12, 3_000];

describe.each(['small', 'large'])('a %s scan that can finish', (size) => {
  test('is exact', async () => {
    if (size === 'large') exceedOrderedScanLimit();
    const expected = listNumbers(60).fill(spansPerMinute);
    const groups = await readWithin(longBudgetMs, countByUser);
    expect(groups).toMatchObject({ groups: [{ calls: expected }], counted: 'all', sample: null, uncountedWindows: [] });
    for (const allowsSample of [false, true]) {
      const metric = await readWithin(longBudgetMs, (view) => countWithTraceql(view, allowsSample));
      expect(metric).toMatchObject({ isSample: false, searchedToNs: null, repeated: 0 });
      expect(listCounts(metric)).toEqual(expected);
    }
  });
});

test('a small scan that times out reports from when its counts are complete', async () => {
  const { groups, counted, uncountedWindows } = await readWithin(shortBudgetMs, countByUser);
  const firstCompleteStep = ((computeCompleteFromMs(uncountedWindows) ?? 0) - minuteSteps.fromMs) / minuteSteps.stepMs;
  expect(firstCompleteStep).toBeGreaterThan(0);
  expect(firstCompleteStep).toBeLessThan(60);
  expect(counted).toBe('all');
  expect(new Set(groups[0]?.calls.slice(firstCompleteStep))).toEqual(new Set([spansPerMinute]));
});

test('a large scan that times out is a marked sample, which is scaled to the whole range', async () => {
  exceedOrderedScanLimit();
  const { groups, counted, sample } = await readWithin(shortBudgetMs, countByUser);
  const metric = await readWithin(shortBudgetMs, (view) => countWithTraceql(view, true));
  expect(counted).toEqual({ share: expect.closeTo((sample?.blocks ?? 0) / 60, 1) });
  expect(sample?.blocks).toBeLessThan(45);
  expect(metric.isSample).toBe(true);
  for (const counts of [groups[0]?.calls ?? [], listCounts(metric)]) {
    expect(Math.abs(sumCounts(counts) / spanCount - 1)).toBeLessThan(0.15);
    for (const half of [counts.slice(0, 30), counts.slice(30)]) expect(sumCounts(half)).toBeGreaterThan(0);
  }
});

test.each(['small', 'large'])(
  'a %s TraceQL scan that times out and cannot be sampled omits the incomplete steps',
  async (size) => {
    if (size === 'large') exceedOrderedScanLimit();
    const metric = await readWithin(shortBudgetMs, (view) => countWithTraceql(view, false));
    const counts = listCounts(metric);
    expect(metric.isSample).toBe(false);
    expect(counts.length).toBeLessThan(60);
    expect(new Set(counts)).toEqual(new Set([spansPerMinute]));
  },
);

test('an aggregation that times out names the incomplete time, and reports no zeros in it', async () => {
  const request = {
    traces: allSpans,
    time: lastHour,
    measures: [{ kind: 'count' }],
    stepMs: minuteSteps.stepMs,
  } as const;
  const tabulation = await readWithin(shortBudgetMs, (view) => tabulateSpans(view, request));
  const store = cluster.nodes[0].runningStore;
  const complete = await cluster.scheduler.complete(store.statistics.tabulateSpans('stale', request));
  vi.spyOn(store.statistics, 'tabulateSpans').mockResolvedValueOnce({
    ...complete,
    result: { ...complete.result, ...tabulation },
  });
  const { result, gaps } = await cluster.scheduler.complete(measureSpans(store, 'stale', request));
  expect(gaps).toEqual([{ kind: 'not-searched', reason: 'time' }]);
  expect(result).toMatchObject({ isComplete: false, notSearched: [{ fromMs: minuteSteps.fromMs, reason: 'timeout' }] });
  const firstCompleteStep = Math.ceil(((result.notSearched[0]?.toMs ?? 0) - result.fromMs) / request.stepMs);
  const [counts = []] = result.total.series ?? [];
  expect(counts[0]).toBeNull();
  expect(new Set(counts.slice(firstCompleteStep))).toEqual(new Set([spansPerMinute]));
});
