/** Merging tables, within a process or through their wire format, gives the table of all their spans. */
import { describe, expect, test } from 'vitest';
import { runSync } from '../../../src/platform/executor.ts';
import { hashGroupKey, listGroupKeys } from '../../../src/query/measure/group-keys.ts';
import type { MeasureRequest } from '../../../src/query/measure/report/group-ranking.ts';
import type { MeasureTable } from '../../../src/query/measure/measure-table.ts';
import type { NumberSummary } from '../../../src/query/accumulators/number-summary.ts';
import { reduceTable } from '../../../src/query/measure/report/reduced-table.ts';
import { encodeTable, mergeEncodedTable } from '../../../src/query/measure/table-encoding.ts';
import type { Tally } from '../../../src/query/accumulators/tally.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { createList, unusualTexts } from './kernel-fixtures.ts';
import {
  createRequest,
  createSpans,
  createTable,
  describeSummary,
  exactAmounts,
  tallySpans,
} from './table-fixtures.ts';

const random = new SeededRandom(testSeed);
const measures = ['p50(x)', 'distinct(y)'];

const describeTally = ({ spans, errors, numbers, distincts: [distinct] }: Tally): string =>
  JSON.stringify(
    [spans, errors, describeSummary(numbers[0] as NumberSummary), distinct?.count, distinct?.spanCount],
    (_, value: unknown) => (typeof value === 'bigint' ? `${value}n` : value),
  );

function describeRows({ rows }: MeasureTable, hasValueCounts: boolean): string[] {
  return createList(rows.rowCount, (row) => row)
    .filter((row) => rows.kernel.op.isRowUsed(rows.address, row) === 1)
    .map(
      (row) =>
        JSON.stringify([rows.readKeyValues(row), rows.readStep(row)]) +
        describeTally(rows.readTally(row, hasValueCounts)),
    )
    .toSorted();
}

describe.each<[string, (table: MeasureTable, source: MeasureTable, firstStep?: number) => void]>([
  ['in a process', (table, source, firstStep) => runSync(table.merge(source.toPart(), { firstStep }))],
  [
    'from a cell',
    (table, source, firstStep) => runSync(mergeEncodedTable(table, runSync(encodeTable(source)), firstStep)),
  ],
])('merging %s', (_, merge) => {
  test.each(Object.entries(exactAmounts))('gives the naive tallies of %s', (_name, createAmount) => {
    for (const [by, stepMs, sizes] of [
      [[], null, [0, 1, 400, 1_100]],
      [['a'], null, [25, 25]],
      [['a', 'b'], 1_000, [15, 15]],
    ] as const) {
      const request = createRequest(measures, { by, stepMs, distinctState: 'both' });
      const parts = sizes.map((size) => createSpans(random, size, request, createAmount, true));
      const table = createTable(request);
      const spans = parts.flatMap((part, n) => {
        const firstStep = stepMs === null ? 0 : n;
        const source = createTable(request, part);
        merge(table, source, firstStep);
        source.release();
        return part.map((span) => ({ ...span, step: firstStep + span.step }));
      });
      const groups = Map.groupBy(spans, ({ keys, step }) => JSON.stringify([keys, step]));
      const expected = Array.from(groups, ([id, members]) => id + describeTally(tallySpans(members))).toSorted();
      expect(table.spanCount).toBe(spans.length);
      expect(describeRows(table, true)).toEqual(expected);
      table.discardValues();
      expect(describeRows(table, false)).toEqual(expected);
      table.release();
    }
  });

  test('keeps the compensation of a sum of doubles, which stays inexact', () => {
    const request = createRequest(measures);
    const table = createTable(request);
    for (const amounts of [[2 ** 80, 1 / 3, -0.25], [2], [-(2 ** 80)]])
      merge(table, createTable(request, [{ keys: [], step: 0, isError: false, amounts, texts: [] }]));
    const { sum, hasExactSum, hasExactMean } = table.rows.readTally(0).numbers[0] as NumberSummary;
    expect(sum).toBeCloseTo(1 / 3 + 1.75, 14);
    expect([hasExactSum, hasExactMean]).toEqual([false, false]);
  });

  test('gives the rows of one table if they take several chunks', () => {
    const request = createRequest(measures, { by: ['a'], distinctState: 'values' });
    const spans = createSpans(random, 100, request, exactAmounts.prices).map((span, n) => ({
      ...span,
      keys: [[String(n)]],
      amounts: createList(200, () => random.below(1_000)),
      texts: [String(n % 70).padEnd(3_000)],
    }));
    const source = createTable(request, spans);
    const table = createTable(request);
    merge(table, source);
    expect(Math.min([...source.toPart().rows].length, [...source.toPart().values].length)).toBeGreaterThan(1);
    expect(describeRows(table, true)).toEqual(describeRows(source, true));
  });
});

test.each<[string, Partial<MeasureRequest>]>([
  ['a partition of the rows', { rowPartition: { index: 1, count: 3 } }],
  ['a partition of a ranking', { groupPartition: { index: 0, count: 2 } }],
  [
    'selected groups',
    {
      selectedGroups: [null, ...unusualTexts].flatMap((text) =>
        [
          [text, ''],
          [null, text],
        ].map(hashGroupKey),
      ),
    },
  ],
])('merging into %s keeps the same groups as adding the spans', (_, filter) => {
  const all = createRequest(measures, { by: ['a', 'b'], distinctState: 'values' });
  const plan = (options: Partial<MeasureRequest>): MeasureRequest =>
    // A ranking has only one measure.
    ({ ...all, ...options, measures: all.measures.slice(0, 'groupPartition' in filter ? 1 : 2) });
  const spans = createSpans(random, 600, all, exactAmounts.prices, true);
  const table = createTable(plan(filter));
  runSync(table.merge(createTable(plan({}), spans).toPart()));
  expect(describeRows(table, true)).toEqual(describeRows(createTable(plan(filter), spans), true));
});

test('reducing a table sums the rows that are in the same listed groups', () => {
  const request = createRequest(measures, { by: ['a', 'b'], stepMs: 1_000, distinctState: 'both' });
  const spans = createSpans(random, 1_000, request, exactAmounts.prices, true);
  const groups = [
    ['', ''],
    [null, ''],
    ['absent', null],
    ['', 'null'],
    [null, null],
  ];
  const { bundles } = runSync(reduceTable(createTable(request, spans), groups));
  const expected = Map.groupBy(spans, ({ keys, step }) => {
    const ids = listGroupKeys(keys)?.map((key) => JSON.stringify(key)) ?? [];
    return `${groups.flatMap((key, position) => (ids.includes(JSON.stringify(key)) ? position : [])).join()} ${step}`;
  });
  const actual = bundles.flatMap((bundle) =>
    Array.from(bundle.talliesByStep, ([step, tally]) => `${bundle.groups.join()} ${step}${describeTally(tally)}`),
  );
  expect(actual.toSorted()).toEqual(
    Array.from(expected, ([id, members]) => id + describeTally(tallySpans(members))).toSorted(),
  );
});
