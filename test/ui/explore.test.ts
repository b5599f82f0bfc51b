/** Tests Explore's URLs, numbers and chart layout, and that it does not present unknown values as zero. */
import { expect, onTestFinished, test, vi } from 'vitest';
import type { AggregateGroup, AggregateResponse } from '../../src/common/aggregate-response.ts';
import { buildSignedAxis } from '../../ui/charts/value-axis.ts';
import { parseLocation } from '../../ui/router.ts';
import { addSpanCondition } from '../../ui/search-box/narrow-query.ts';
import { getPeriod } from '../../ui/shared/period.ts';
import { findNearestRow, layOutSeries } from '../../ui/views/explore/chart-series.ts';
import { convertGroupsLocation, parseExploreQuery } from '../../ui/views/explore/explore-query.ts';
import { buildExploreRows, buildRowLink, getPlottedValues } from '../../ui/views/explore/explore-rows.ts';
import { type ExploreResult, fetchExploreResult } from '../../ui/views/explore/fetch-result.ts';
import { formatChange, formatMeasureValue } from '../../ui/views/explore/measure-format.ts';

const createGroup = (name: string, ...series: number[]): AggregateGroup => ({
  key: [name],
  spans: 1,
  values: [1],
  series: [series],
  query: '',
});

const createResponse = (groups: AggregateGroup[], overrides: Partial<AggregateResponse> = {}): AggregateResponse => ({
  ...{ fromMs: 0, toMs: 3_000, stepMs: 1_000, by: [], measures: [], groups, groupCount: groups.length, others: null },
  ...{ total: createGroup(''), counted: 'all', isComplete: true, notSearched: [], warnings: [] },
  ...overrides,
});

function createResult(...groups: AggregateGroup[]): ExploreResult {
  const location = parseLocation('/ui/explore?by=shop');
  const time = { period: getPeriod(location), range: { from: 0, to: 3_000 }, stepMs: 1_000, stepCount: 3 };
  return { query: parseExploreQuery(location), response: createResponse(groups), ...time };
}

test.each([
  ['', { q: 'root', by: ['service'], sort: 'count' }],
  ['q=error&by=host&sort=errors&over=5', { q: 'error', by: ['host'], sort: 'error_rate', over: '5' }],
  ['by="a,b"&sort=median', { by: ['"a,b"'], sort: 'p50(duration)' }],
  ['by=a,b&sort=longest', { by: ['"a,b"'], sort: 'max(duration)' }],
  ['sort=p95', { sort: 'p95(duration)' }],
])('keeps the meaning of /ui/groups?%s', (parameters, query) => {
  expect(parseExploreQuery(convertGroupsLocation(parseLocation(`/ui/groups?${parameters}`)))).toMatchObject(query);
});

test.each([
  ['', 'error'],
  ['a=1 or b=2', '(a=1 or b=2) error'],
  ['route=/users/{id} name:" {x}"', 'route=/users/{id} name:" {x}" error'],
  ['!{a=1} {b=2 or c=/u/{id}} {d=4}', '!{a=1} {(b=2 or c=/u/{id}) error} {d=4}'],
  ['!{a=1}', '!{a=1} {error}'],
])('narrows the query %j to failed spans', (query, expected) => {
  expect(addSpanCondition(query, 'error')).toBe(expected);
});

test('formats large sums exactly, and changes relative to the size of the earlier value', () => {
  expect(formatMeasureValue('-9007199254740993', 'number')).toBe('-9,007,199,254,740,993');
  expect(formatMeasureValue(0.000_123_4, 'number')).toBe('0.000123');
  expect(formatChange(-50, -100, 'number')).toBe('+50%');
  expect(formatChange(0.25, 0.5, 'ratio')).toBe('−25 pp');
  expect(formatChange(5, 0, 'count')).toBe('');
});

test('stacks negative values below zero, and finds the group under the pointer', () => {
  const result = createResult(createGroup('a', 10), createGroup('b', -20), createGroup('c', 10));
  const series = layOutSeries(result, buildExploreRows(result), 0, true);
  const axis = buildSignedAxis(
    series.flatMap(({ ends }) => ends),
    String,
  );
  expect(axis).toMatchObject({ min: -20, max: 20 });
  expect([0.4, 0.6, 0.8].map((height) => findNearestRow(series, axis, { step: 0, height })?.label)).toEqual([
    'b',
    'a',
    'c',
  ]);
});

test('plots no zero in time that was not searched', () => {
  const response = createResponse([], { notSearched: [{ fromMs: 0, toMs: 2_000, reason: 'timeout' }] });
  expect(getPlottedValues(response, createGroup('a', 0, 4, 0), 0)).toEqual([null, 4, 0]);
});

test.each([
  [{}, 'absent'],
  [{ isComplete: false }, 'unknown'],
  [{ others: createGroup('') }, 'unknown'],
])('if the comparison period has %j, a group that it does not list is %s', (overrides, previous) => {
  const comparison = {
    shift: { unit: 'd', count: 1 } as const,
    range: { from: 0, to: 1 },
    response: createResponse([], overrides),
    hasSameSteps: true,
  };
  expect(buildExploreRows({ ...createResult(createGroup('a')), comparison })[0]?.previous).toBe(previous);
});

test('the comparison with last week requests the same range and step, seven days earlier', async () => {
  const [fromMs, toMs] = [1_800_000_000_000, 1_800_003_630_000];
  const requests: Record<string, string>[] = [];
  vi.stubGlobal('fetch', async (path: string) => {
    requests.push(Object.fromEntries(new URLSearchParams(path.split('?')[1])));
    return Response.json(createResponse([], { fromMs, toMs, stepMs: 60_000 }));
  });
  onTestFinished(() => void vi.unstubAllGlobals());
  const location = parseLocation('/ui/explore?compare=week');
  await fetchExploreResult(parseExploreQuery(location), getPeriod(location), new AbortController(), () => {});
  expect(requests[1]).toMatchObject({ from: '1799395200000000000', to: '1799398830000000000', step: '60s' });
});

test('a row of a relative period links to the time that it counted', () => {
  const link = buildRowLink(createResult(), { ...createGroup('a'), query: 'shop=a' });
  expect(parseLocation(link ?? '').parameters).toEqual({ q: 'shop=a', from: '0000000', to: '3000000000' });
});
