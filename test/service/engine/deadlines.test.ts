/** A scan is exact whenever it can finish by its deadline, and is marked as partial otherwise. */
import { beforeAll, expect, test, vi } from 'vitest';
import { nsPerMinute } from '../../../src/common/units.ts';
import type { ReadView } from '../../../src/query/read-view.ts';
import { type BaseMetric, listBaseMetrics, type MetricResult, SpanMetric } from '../../../src/query/traceql/metrics.ts';
import { parseTraceql } from '../../../src/query/traceql/parse.ts';
import { EngineCluster, packingNode } from './engine-cluster.ts';
import { allSpans, createSpan, lastHour, listNumbers, minuteSteps } from './plain-spans.ts';
import { tabulateSpans } from '../../../src/query/measure/tabulate-spans.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';
import { groupInView } from '../../query/view-groups.ts';

const spansPerMinute = 10;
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

const countByUser = (view: ReadView): ReturnType<typeof groupInView> =>
  groupInView(view, allSpans, { key: { attribute: 'user' }, steps: minuteSteps, limit: 10 });

function countWithTraceql(view: ReadView): Promise<MetricResult> {
  const [base] = listBaseMetrics(parseTraceql('{ span.user = "ada" } | count_over_time()'));
  const grid = { afterNs: lastHour.fromNs, firstNs: lastHour.fromNs + nsPerMinute, stepNs: nsPerMinute, count: 60 };
  return (SpanMetric.from(base as BaseMetric) as SpanMetric).scan(view, grid);
}

const listCounts = ({ series, searchedToNs }: MetricResult): number[] =>
  series.toTimeSeries(searchedToNs).flatMap(({ samples }) => samples.map(({ value }) => value));

const [shortBudgetMs, longBudgetMs] = [12, 3_000];

test('a scan that can finish is exact', async () => {
  const expected = listNumbers(60).fill(spansPerMinute);
  const groups = await readWithin(longBudgetMs, countByUser);
  expect(groups).toMatchObject({ groups: [{ calls: expected }], counted: 'all', summarisedFrom: null });
  const metric = await readWithin(longBudgetMs, countWithTraceql);
  expect(metric).toMatchObject({ searchedToNs: null, repeated: 0 });
  expect(listCounts(metric)).toEqual(expected);
});

test('a scan that times out reports from when its counts are complete', async () => {
  const { groups, counted, summarisedFrom } = await readWithin(shortBudgetMs, countByUser);
  const firstCompleteStep = Math.ceil(((summarisedFrom ?? 0) - minuteSteps.fromMs) / minuteSteps.stepMs);
  expect(firstCompleteStep).toBeGreaterThan(0);
  expect(firstCompleteStep).toBeLessThan(60);
  expect(counted).toBe('all');
  expect(new Set(groups[0]?.calls.slice(firstCompleteStep))).toEqual(new Set([spansPerMinute]));
});

test('a TraceQL scan that times out omits the incomplete steps', async () => {
  const counts = listCounts(await readWithin(shortBudgetMs, countWithTraceql));
  expect(counts.length).toBeLessThan(60);
  expect(new Set(counts)).toEqual(new Set([spansPerMinute]));
});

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
