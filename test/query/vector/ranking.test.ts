/** `rankGroups` lists the same groups as a `GroupRanking` of all their naive tallies. */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import type { SpanMeasure } from '../../../src/common/measures.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { listGroupKeys } from '../../../src/query/measure/group-keys.ts';
import { GroupRanking, type MeasureRequest } from '../../../src/query/measure/report/group-ranking.ts';
import { createMeasureReader } from '../../../src/query/measure/report/measure-reader.ts';
import { rankGroups } from '../../../src/query/measure/report/rank-groups.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { createList, unusualTexts } from './kernel-fixtures.ts';
import { createRequest, createSpans, createTable, exactAmounts, tallySpans, type TestSpan } from './table-fixtures.ts';

const random = new SeededRandom(testSeed);

function expectNaiveRanking(request: MeasureRequest, spans: readonly TestSpan[], groupLimits: readonly number[]): void {
  const table = createTable(request, spans);
  const reader = createMeasureReader(table.plan, request.measures[0] as SpanMeasure);
  const members = spans.flatMap(
    (span) => listGroupKeys(span.keys)?.map((key) => ({ ...span, id: JSON.stringify(key) })) ?? [],
  );
  const groups = Array.from(
    Map.groupBy(members, ({ id }) => id),
    ([id, group]) => ({ id, value: reader.read(tallySpans(group), 1) }),
  );
  for (const order of ['asc', 'desc'] as const)
    for (const limit of groupLimits) {
      const expected = new GroupRanking({ ...request, order, limit });
      for (const group of groups) expected.add(group);
      const actual = runSync(rankGroups(table, request, new GroupRanking({ ...request, order, limit })));
      expect(actual.listTopIds(), `${order} ${limit}`).toEqual(expected.listTopIds());
      expect(actual.groupCount).toBe(groups.length);
    }
  table.release();
}

const toSpan = (key: string | null, amounts: readonly number[] = []): TestSpan => ({
  keys: [key === null ? null : [key]],
  step: 0,
  isError: false,
  amounts,
  texts: [],
});

test.each(['aggregate', 'groups'] as const)(
  'tied groups of the shape %s are ordered by value at every limit',
  (shape) => {
    const spans = [null, ...unusualTexts.toReversed()].map((key) => toSpan(key));
    const request = { ...createRequest(['count'], { by: ['a'] }), shape };
    const table = createTable(request, spans);
    const ids = [...unusualTexts.toSorted(), null].map((key) => JSON.stringify([key]));
    for (let limit = 1; limit <= ids.length; limit += 1) {
      const ranking = runSync(rankGroups(table, request, new GroupRanking({ ...request, limit })));
      expect(ranking.listTopIds().slice(0, limit)).toEqual(ids.slice(0, limit));
    }
    table.release();
  },
);

test.each(['count', 'rate', 'errors', 'error_rate', 'distinct(y)', 'p50(x)'])(
  '%s ranks rows with lists and steps',
  (measure) => {
    for (const hasLists of [false, true]) {
      const options = hasLists ? ({ stepMs: 1_000, distinctState: 'values' } as const) : {};
      const request = createRequest([measure], { by: ['a', 'b'], ...options });
      expectNaiveRanking(
        request,
        createSpans(random, 200, request, exactAmounts['small integers'], hasLists),
        [1, 7, 1_000],
      );
    }
  },
);

test.each(
  Object.entries({
    ...exactAmounts,
    'decimals whose sums tie': () => random.pick([0.1, 0.2, 0.3, -0.1]),
    doubles: () => random.fraction() - 0.5,
    'tiny decimals and doubles': () => random.pick([-1e-18, -2e-18, 1e-18, 1e-30 / 3]),
    'decimals and doubles that cancel': () => random.pick([-1e-16, -0.123456789012345, 0.123456789012345, 1e-20 / 3]),
  }),
)('each numeric measure ranks %s', (_, createAmount) => {
  for (const measure of ['sum(x)', 'avg(x)', 'min(x)', 'max(x)', 'p90(x)']) {
    const request = createRequest([measure], { by: ['a'] });
    expectNaiveRanking(request, createSpans(random, 100, request, createAmount), [1, 4, 12]);
  }
});

test('a tiny negative decimal keeps its digits in the rank of an inexact sum', () => {
  const spans = [toSpan('a', [-1e-18, 1e-30 / 3]), toSpan('b', [-2e-18, 1e-30 / 3])];
  for (const measure of ['sum(x)', 'avg(x)']) expectNaiveRanking(createRequest([measure], { by: ['a'] }), spans, [1]);
});

test.each([-1, 0, 1])('a percentile ranks by the reported value at %i values beyond the exact limit', (excess) => {
  // The median is 1,001 if it is exact, and 1,004 if it is the middle of its bucket.
  const amounts = createList(limits.exactPercentileValuesMax + excess, (n) => (n === 0 ? 2_000 : 1_001));
  expectNaiveRanking(createRequest(['p50(x)'], { by: ['a'] }), [toSpan('a', amounts), toSpan('b', [1_002])], [1]);
});
