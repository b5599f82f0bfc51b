/** Tests request rates, error rates and durations, and the detection of outliers among them. */
import { expect, onTestFinished, test } from 'vitest';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { toNs } from '../../../ui/format.ts';
import { currentLocation, parseLocation } from '../../../ui/router.ts';
import { findFailingVersion } from '../../../ui/views/services/failing-version.ts';
import {
  type CallRates,
  toRatesPerSecond,
  formatCalls,
  formatRate,
  getCoveredMs,
  type SeriesSummary,
  summarizeSeries,
  type RateSeries,
  formatPercent,
  trimRates,
} from '../../../ui/views/services/rates.ts';
import { findMostFailing, findLargestSlowdown, hasHighestErrorRate } from '../../../ui/views/services/outliers.ts';
import { buildCallQuery, buildStepTracesLink } from '../../../ui/views/services/call-query.ts';
import { findDeployments, getVersionLifetimes } from '../../../ui/views/services/versions.ts';

const minuteMs = 60_000;
const createRates = (...series: readonly RateSeries[]): CallRates => ({
  fromMs: 0,
  stepMs: minuteMs,
  series,
  summarisedFrom: null,
  counted: 'all',
});
/** Creates a series in which every call falls into the duration bucket `bucket`. */
const createSeries = (name: string, calls: readonly number[], errors: readonly number[], bucket = 20): RateSeries => ({
  name,
  calls,
  errors,
  durations: calls.map((count) => [...Array<number>(bucket).fill(0), count]),
  fineDurations: calls.map((count) => ({ longestNs: 2 ** bucket, buckets: [16 * bucket + 15], counts: [count] })),
});

test('does not show the current, partial minute as a drop in rate', () => {
  const cart = createSeries('cart', [60, 60, 30, 0], [0, 6, 3, 0]);
  const half = trimRates(createRates(cart), 2.5 * minuteMs);
  expect(toRatesPerSecond(half.series[0]?.calls ?? [], half)).toEqual([1, 1, 1]);
  expect(summarizeSeries(half.series[0] as RateSeries, half.durationMs)).toMatchObject({
    total: 150,
    failed: 9,
    perSecond: 1,
  });
  const justStarted = trimRates(createRates(cart), 2.1 * minuteMs);
  expect(toRatesPerSecond(justStarted.series[0]?.calls ?? [], justStarted)).toEqual([1, 1]);
  // The browser's clock is behind the node's.
  const early = trimRates(createRates(cart), -minuteMs);
  expect(early.durationMs).toBeGreaterThan(0);
});

const toSummaries = (...series: readonly RateSeries[]): SeriesSummary[] =>
  series.map((item) => summarizeSeries(item, item.calls.length * minuteMs));

test('blames a version only if it fails while the others do not', () => {
  const old = createSeries('7.32.2', [600, 600], [1, 0]);
  const newer = createSeries('7.33.0', [400, 400], [0, 30]);
  expect(findFailingVersion([old, newer])).toEqual({
    ...{ version: '7.33.0', failed: 30, total: 800 },
    ...{ othersFailed: 1, othersTotal: 1_200 },
  });
  // No version is blamed if both fail, if there is only one, or if the failures may be due to chance.
  expect(findFailingVersion([createSeries('7.32.2', [600], [20]), createSeries('7.33.0', [400], [30])])).toBeNull();
  expect(findFailingVersion([newer])).toBeNull();
  expect(findFailingVersion([old, createSeries('7.33.0', [400], [3])])).toBeNull();
});

test('does not blame a version if the other versions have too few spans to compare with', () => {
  expect(
    findFailingVersion([createSeries('1.0', [2, 0], [0, 0]), createSeries('2.0', [0, 1_000], [0, 50])]),
  ).toBeNull();
});

test('does not blame a new version for an outage that also hits the old one', () => {
  const old = createSeries('1.0', [50_000, 500], [0, 100]);
  expect(findFailingVersion([old, createSeries('2.0', [0, 500], [0, 100])])).toBeNull();
});

test('treats an error rate as the highest only if there are others, and all of them are lower', () => {
  const item = { failed: 90, total: 1_000 };
  expect(hasHighestErrorRate(item, [item, { failed: 1, total: 100 }, { failed: 0, total: 0 }])).toBe(true);
  expect(hasHighestErrorRate(item, [item, { failed: 1, total: 1 }])).toBe(false);
  expect(hasHighestErrorRate(item, [item, { ...item }])).toBe(false);
  expect(hasHighestErrorRate(item, [item])).toBe(false);
});

test('computes a rate over all counted steps, even if they exceed the requested period', () => {
  const calls = [...Array<number>(15).fill(60), 54];
  const rates = trimRates(createRates(createSeries('cart', calls, [])), 15.9 * minuteMs);
  expect(summarizeSeries(rates.series[0] as RateSeries, getCoveredMs(rates)).perSecond).toBeCloseTo(1);
});

test('reports no slowdown if a few calls move the median of a bimodal latency', () => {
  const slowCounts = [49, 49, 49, 49, 49, 49, 52, 52];
  const series: RateSeries = {
    ...createSeries('cache', Array<number>(8).fill(100), []),
    fineDurations: slowCounts.map((slow) => ({ longestNs: 2 ** 26, buckets: [335, 431], counts: [100 - slow, slow] })),
  };
  expect(findLargestSlowdown(toSummaries(series))).toBeNull();
});

test('ranks 400 failures in 1,000 calls above one failure in two', () => {
  const [few, many, healthy] = toSummaries(
    createSeries('few', [2], [1]),
    createSeries('many', [1_000], [400]),
    createSeries('fine', [9_000], [0]),
  );
  expect(findMostFailing([few as SeriesSummary, many as SeriesSummary, healthy as SeriesSummary])?.name).toBe('many');
  expect(findMostFailing([few as SeriesSummary, healthy as SeriesSummary])?.name).toBe('few');
  // By raw rate, one failure in one call would outrank 9%.
  const [single, ledger] = toSummaries(createSeries('one', [1], [1]), createSeries('ledger', [50_000], [4_500]));
  expect(findMostFailing([single as SeriesSummary, ledger as SeriesSummary])?.name).toBe('ledger');
  expect(findMostFailing([healthy as SeriesSummary])).toBeNull();
});

test('detects a slowdown in the last quarter of the period, given enough calls', () => {
  const createSlowingSeries = (name: string, calls: number): RateSeries => {
    const fast = createSeries(name, Array<number>(6).fill(calls), Array<number>(6).fill(0), 20);
    const slow = createSeries(name, [calls, calls], [0, 0], 23);
    return {
      name,
      calls: [...fast.calls, ...slow.calls],
      errors: [...fast.errors, ...slow.errors],
      durations: [...fast.durations, ...slow.durations],
      fineDurations: [...fast.fineDurations, ...slow.fineDurations],
    };
  };
  expect(
    findLargestSlowdown(
      toSummaries(
        createSeries('same', Array<number>(8).fill(90), Array<number>(8).fill(0)),
        createSlowingSeries('slow', 90),
      ),
    ),
  ).toMatchObject({
    name: 'slow',
    recentStepCount: 2,
  });
  expect(findLargestSlowdown(toSummaries(createSlowingSeries('rare', 1)))).toBeNull();
});

test.each([
  [0, '0'],
  [0.004, '<0.01'],
  [1.4, '1.40'],
  [99.96, '100'],
  [12_345, '12,345'],
])('formats %d calls per second as %s', (rate, text) => expect(formatRate(rate)).toBe(text));

test.each([
  [19, 5, '19'],
  [20, 5, '5.00/s'],
  [51_325, 0.0099, '51,325'],
  [51_325, 0.01, '0.01/s'],
])('formats %d calls at %d per second as %s', (count, rate, text) => expect(formatCalls(count, rate)).toBe(text));

test.each([
  [1, 12, '8.3%'],
  [1, 100_000, '<0.1%'],
  [99_999, 100_000, '>99.9%'],
  [997, 1_000, '99.7%'],
  [5, 5, '100%'],
])('formats %d of %d as a percentage', (part, total, text) => expect(formatPercent(part, total)).toBe(text));

test('detects deployments and rollbacks', () => {
  const version = (value: string, first: number, last: number) => ({
    value,
    firstMs: first * minuteMs,
    lastMs: last * minuteMs,
  });
  const describeDeployments = (...values: ReturnType<typeof version>[]): string[] =>
    findDeployments({ values }, minuteMs).map(({ atMs, text }) => `${atMs / minuteMs}: ${text}`);
  // A canary that was present from the start is not a deployment.
  expect(describeDeployments(version('2.5', 30, 60), version('2.4', 1, 31), version('2.4-canary', 2, 30))).toEqual([
    '30: version 2.5 first seen',
  ]);
  expect(describeDeployments(version('2.5', 30, 40), version('2.4', 1, 60))).toEqual([
    '30: version 2.5 first seen',
    '40: version 2.5 last seen',
  ]);
  expect(describeDeployments()).toEqual([]);
});

test("derives each version's lifetime from its first and last span", () => {
  const version = (name: string, ...calls: readonly number[]): RateSeries => {
    return { name, calls, errors: [], durations: [], fineDurations: [] };
  };
  const series = [version('2.4', 9, 0, 5, 0), version('', 1, 1, 1, 1), version('2.5', 0, 0, 1, 7)];
  expect(getVersionLifetimes({ fromMs: 100, stepMs: 10, series, summarisedFrom: null, counted: 'all' }).values).toEqual(
    [
      { value: '2.4', firstMs: 100, lastMs: 120 },
      { value: '2.5', firstMs: 120, lastMs: 130 },
    ],
  );
});

test('reports no deployment for a version with sparse traffic, or from incomplete counts', () => {
  const steps = Array.from({ length: 20 }, (_, step) => step);
  const createVersion = (name: string, getCount: (step: number) => number) =>
    createSeries(name, steps.map(getCount), []);
  const stable = createVersion('2.4', () => 50);
  const findMarks = (rates: CallRates) => findDeployments(getVersionLifetimes(rates), minuteMs);
  expect(
    findMarks(
      createRates(
        stable,
        createVersion('canary', (step) => Number(step === 8 || step === 12)),
      ),
    ),
  ).toEqual([]);
  const rollout = createRates(
    stable,
    createVersion('2.5', (step) => (step < 10 ? 0 : 50)),
  );
  expect(findMarks(rollout)).toHaveLength(1);
  expect(findMarks({ ...rollout, summarisedFrom: 10 * minuteMs })).toEqual([]);
});

test.each(['cart', 'a b"c\\', '<img src=x onerror=alert(1)>', 'سلة', '', '/x/', 'or', 'a*', "it's", '{}', '-x'])(
  'builds a valid query for a service and an operation named %j',
  (name) => {
    const base = { service: name, isCalled: true };
    const quoted = JSON.stringify(name);
    for (const operation of [null, { name, kind: 'client' }, { name, kind: 'unknown' }])
      expect(() => parseQuery(`${buildCallQuery({ ...base, operation, isFailed: true })} last:1h`)).not.toThrow();
    expect(parseQuery(buildCallQuery({ ...base, operation: null }))).toEqual(parseQuery(`service:${quoted}`));
  },
);

test.each([
  [{ kind: 'client', to: 'bank' }, 'kind:client to:bank'],
  [{ kind: 'client', to: '' }, 'kind:client -to:bank'],
  [{ kind: 'unspecified', to: '' }, 'kind:unspecified'],
])('the query for the operation %j selects no other row', (labels, conditions) => {
  const operations = [
    { name: 'GET', kind: 'client', to: 'bank' },
    { name: 'PUT', kind: 'client', to: 'mail' },
  ];
  const query = buildCallQuery({ service: 'web', isCalled: true, operation: { name: 'GET', ...labels }, operations });
  expect(query).toBe(`service:web operation:GET ${conditions}`);
});

test('a selection in a chart opens only incoming calls within the period', () => {
  const fromMs = Date.UTC(2025, 0, 1);
  const period = { from: toNs(fromMs + 10_000), to: toNs(fromMs + 70_000) };
  const previousLocation = currentLocation.value;
  onTestFinished(() => void (currentLocation.value = previousLocation));
  currentLocation.value = { path: '/ui/services/web', parameters: period };
  const link = buildStepTracesLink(
    { service: 'web', isCalled: true, operation: null },
    { fromMs, stepMs: minuteMs },
    { from: 0, to: 2 },
  );
  expect(parseLocation(link).parameters).toEqual({
    q: 'service:web (kind:server or kind:consumer or root)',
    ...period,
  });
});
