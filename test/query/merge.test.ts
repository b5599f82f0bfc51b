/**
 * Merging the aggregation results of several cells. A result's `counted` field gives its accuracy: `all` if exact,
 * otherwise lower and upper bounds, or the sampled `share` of the spans.
 */
import { expect, test } from 'vitest';
import { mergeDurations, toSingleValueHistogram } from '../../src/common/duration-histogram.ts';
import { mergeAttributeNames } from '../../src/query/statistics/attribute-names.ts';
import { mergeCountAccuracy } from '../../src/query/merge.ts';
import { type CallSeries, mergeRates } from '../../src/query/statistics/call-rates.ts';
import type { CountAccuracy } from '../../src/common/api-types.ts';

test("orders an attribute's types as a single node does, regardless of the order of the cells", () => {
  const cells = [['integer'], ['bool', 'text'], ['integer', 'double']].map((types) => ({
    attributes: [{ name: 'size', types }],
    summarisedFrom: null,
  }));
  for (const order of [cells, cells.toReversed()])
    expect(mergeAttributeNames(order).attributes).toEqual([
      { name: 'size', types: ['text', 'integer', 'double', 'bool'] },
    ]);
});

test('merges duration histograms as if one cell had counted all spans', () => {
  const createSeries = (...ns: readonly number[]): CallSeries => ({
    name: 'cart',
    calls: [ns.length],
    errors: [0],
    durations: [[]],
    fineDurations: [mergeDurations(ns.map(toSingleValueHistogram))],
  });
  const cell = (series: CallSeries) => ({ series: [series], counted: 'all' as const, summarisedFrom: null });
  const [firstDurations, secondDurations] = [
    [3e6, 120e6, 5],
    [300e6, 3e6],
  ] as const;
  const { series } = mergeRates([cell(createSeries(...firstDurations)), cell(createSeries(...secondDurations))]);
  expect(series).toEqual([createSeries(...firstDurations, ...secondDurations)]);
});

test('reports the combined accuracy of several cells', () => {
  const cell = (spans: number, counted: CountAccuracy) => ({ counts: [spans], counted });
  expect(mergeCountAccuracy([cell(3, 'all'), cell(4, 'all')])).toBe('all');
  expect(mergeCountAccuracy([cell(3, 'all'), cell(4, { atLeast: 4, atMost: 9 })])).toEqual({ atLeast: 7, atMost: 12 });
});
