/** The amounts of a table equal a `NumberSummary`, and its histograms equal a count by `toFineBucket`. */
import { expect, test } from 'vitest';
import { toFineBucket } from '../../../src/common/duration-buckets.ts';
import { limits } from '../../../src/common/limits.ts';
import { NumberSummary } from '../../../src/query/accumulators/number-summary.ts';
import { GroupTable } from '../../../src/query/vector/group-table.ts';
import { rejected } from '../../../src/query/vector/vector-constants.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { acquireKernel, createList, createRepeats } from './kernel-fixtures.ts';
import { createRequest, createTable, describeSummary, exactAmounts } from './table-fixtures.ts';

const random = new SeededRandom(testSeed);
const maxSamples = limits.exactPercentileValuesMax;
const counts = [0, 1, 2, 3, 17, maxSamples - 1, maxSamples, maxSamples + 1, 3 * maxSamples];
const layout = { keyCount: 1, hasSteps: false, numbers: [{ hasDistribution: true }], distinctCount: 0 };

const amountKinds = Object.entries({
  ...exactAmounts,
  'doubles of any magnitude': () => (random.fraction() - 0.5) * 2 ** random.between(-200, 200),
  'decimals and doubles': () => random.pick([-0.1, 1 / 3, 3, 1e15 + 0.5, -(2 ** 53), 5e-324]),
  'doubles whose sum may overflow': () => random.pick([Number.MAX_VALUE, -Number.MAX_VALUE, 2 ** 900]),
  'the largest safe integer': () => Number.MAX_SAFE_INTEGER,
});

const readSummary = (table: GroupTable, row: number, position = 0) =>
  describeSummary(table.readTally(row).numbers[position] as NumberSummary);

test.each(amountKinds)('%s have the same summary, whether they are added by span or by slot', (_, createAmount) => {
  const kernel = acquireKernel();
  const table = new GroupTable(kernel, { ...layout, numbers: createList(2, () => ({ hasDistribution: true })) });
  for (const count of counts) {
    const row = table.addRow([[String(count)]], 0);
    const amounts = createList(count, () => createAmount(random));
    const expected = new NumberSummary(true);
    for (const amount of amounts) {
      expected.addAll([amount]);
      table.addAmounts(row, 0, [amount], true);
      if (!table.isRegular(amount)) table.addAmounts(row, 1, [amount], true);
    }
    const values = amounts.map((amount) => (table.isRegular(amount) ? amount : Number.NaN));
    // Rejected slots precede and follow those of the row.
    const rows = kernel.putVector([rejected, ...values.map(() => row), rejected]);
    kernel.op.addAmounts(table.address, 1, rows, kernel.putDoubles([1, ...values, 1]), count + 2);
    expect(readSummary(table, row, 0), `${count} spans`).toEqual(describeSummary(expected));
    expect(readSummary(table, row, 1), `${count} slots`).toEqual(describeSummary(expected));
  }
});

test('a histogram from rollups gives percentiles within their fine buckets', () => {
  const table = createTable(createRequest(['p50']));
  const durationsNs = createList(99, () => Math.ceil(2 ** (6 + 40 * random.fraction()))).toSorted((a, b) => a - b);
  const rows = table.openRows([], 0);
  for (const longestNs of durationsNs)
    table.addHistogram(rows, 3, { longestNs, buckets: [toFineBucket(longestNs)], counts: [3] });
  const summary = table.rows.readTally(0).numbers[0] as NumberSummary;
  expect(summary.hasExactPercentiles).toBe(false);
  for (const percent of [1, 25, 50, 99])
    expect(Math.abs(summary.computePercentile(percent) / (durationsNs[percent - 1] as number) - 1)).toBeLessThan(
      1 / 16,
    );
});

test.each<[string, () => number]>([
  ['short', () => random.below(300)],
  ['near the bounds of buckets', () => random.between(16, 31) * 2 ** random.below(48) + random.between(-1, 1)],
  ['of any magnitude', () => Math.floor(2 ** (64 * random.fraction()))],
])('writeSummaries counts durations that are %s in their fine buckets', (_, createDuration) => {
  const kernel = acquireKernel();
  const table = new GroupTable(kernel, { ...layout, hasSteps: true });
  const expected = counts.flatMap((count, step) => {
    const row = table.addRow([['a']], step);
    const durations = createRepeats(random, count, createDuration);
    kernel.op.addSpans(table.address, row, count, 0);
    table.addAmounts(row, 0, durations, true);
    if (count === 0) return [];
    const buckets = [...Map.groupBy(durations, toFineBucket)].toSorted(([a], [b]) => a - b);
    const sum = Number(durations.reduce((total, ns) => total + BigInt(ns), 0n));
    const isClose = (actual: number): boolean => Math.abs(actual - sum) <= (sum < 2 ** 53 ? 0 : sum * 2 ** -51);
    return [
      ...[
        1,
        step,
        count,
        expect.toSatisfy(isClose) as number,
        Math.min(...durations),
        Math.max(...durations),
        buckets.length,
      ],
      ...buckets.map(([bucket]) => bucket),
      ...buckets.map(([, members]) => members.length),
    ];
  });
  const { bytes } = kernel.copyStream(kernel.op.writeSummaries(table.address, 0, counts.length, 0));
  expect([...new Float64Array(bytes.buffer)]).toEqual(expected);
});
