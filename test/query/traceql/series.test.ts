/** Accumulating, merging and filtering the series of a TraceQL metric. */
import { expect, test } from 'vitest';
import { toFineBucket } from '../../../src/common/duration-buckets.ts';
import { runSync } from '../../../src/platform/executor.ts';
import type { Metric } from '../../../src/query/traceql/ast.ts';
import { parseTraceql } from '../../../src/query/traceql/parse.ts';
import { MetricSeries, toSeriesKey } from '../../../src/query/traceql/series.ts';

const grid = { firstNs: 10n, stepNs: 10n, count: 1, afterNs: 0n };
const createSeries = (metric: string): MetricSeries =>
  new MetricSeries(parseTraceql(`{} | ${metric}`).metric as Metric, grid);
const toUserKey = (value: string) => toSeriesKey([{ name: 'span.user', value, type: 'any' }]);

test('topk finds a series that arrives after 1,500 others, also after a merge', () => {
  const metric = 'count_over_time() by (span.user) | topk(1)';
  const [cell, gateway] = [createSeries(metric), createSeries(metric)];
  for (let user = 0; user < 1_500; user += 1) cell.addValue(toUserKey(`u${user}`), 0, 0, 1);
  cell.addValue(toUserKey('busiest'), 0, 0, 200);
  runSync(gateway.mergeCounts(runSync(cell.encodeCounts())));
  for (const series of [cell, gateway])
    expect(series.toTimeSeries(null)).toMatchObject([{ labels: [{ value: 'busiest' }], samples: [{ value: 200 }] }]);
});

test('labels a series with the scalar, even if an array of that one element arrives first', () => {
  const series = createSeries('count_over_time() by (span.user)');
  series.addValue(toSeriesKey([{ name: 'span.user', value: ['ann'], type: 'any' }]), 0, 0, 1);
  series.addValue(toUserKey('ann'), 0, 0, 1);
  expect(series.toTimeSeries(null)).toMatchObject([{ labels: [{ value: 'ann' }], samples: [{ value: 2 }] }]);
});

test.for([
  'rate()',
  ...['min', 'max', 'sum', 'avg', 'histogram'].map((fn) => `${fn}_over_time(duration)`),
  'quantile_over_time(duration, 0, 0.5, 0.9, 1)',
])('%s is the same for duration statistics as for single durations', (metric) => {
  const durationsNs = [0, 1, 2, 3, 1_024, 1_025, 5e9, 2 ** 40];
  const [fromValues, fromStats] = [createSeries(metric), createSeries(metric)];
  const key = toSeriesKey([]);
  for (const ns of durationsNs) fromValues.addValue(key, 0, ns, 3);
  const stats = {
    count: durationsNs.length,
    sumNs: durationsNs.reduce((sum, ns) => sum + ns),
    shortestNs: 0,
    longestNs: 2 ** 40,
    buckets: durationsNs.map(toFineBucket),
    counts: durationsNs.map(() => 1),
  };
  fromStats.addDurations(key, 0, stats, 3);
  expect(fromStats.toTimeSeries(null)).toEqual(fromValues.toTimeSeries(null));
});

test.for(['topk', 'bottomk'])('%s retains a prefix of the ranking for every count', (filter) => {
  const ascending = [-Infinity, -2, -2, 0, 0, 0, 0.5, 3, 3, Infinity];
  const ranking = [...(filter === 'topk' ? ascending.toReversed() : ascending), NaN, NaN];
  for (let count = 1; count <= ranking.length + 1; count += 1) {
    const series = createSeries(`max_over_time(span.score) by (span.user) | ${filter}(${count})`);
    for (const [rank, value] of ranking.entries()) series.addValue(toUserKey(String(rank + 10)), 0, value, 1);
    expect(series.toTimeSeries(null).map(({ samples }) => samples[0]?.value)).toEqual(ranking.slice(0, count));
  }
});
