/** With many values, the groups of `/api/v1/groups` are either exact or marked. */
import { expect, test } from 'vitest';
import { minuteMs, MiB } from '../../../src/common/units.ts';
import type { Aggregator, Group, SpanSummary } from '../../../src/query/aggregators/aggregator.ts';
import { MemoryBudget } from '../../../src/query/budget/memory-budget.ts';
import { createSingleStep } from '../../../src/query/time/time-steps.ts';
import { groupAggregation, type SpanGroups } from '../../../src/query/statistics/grouped-spans.ts';
import type { RollupLabels } from '../../../src/store/blocks/rollups.ts';

const request = { key: { field: 'service' }, steps: createSingleStep(0, minuteMs), limit: 1 } as const;
const oneSpan: SpanSummary = {
  count: 1,
  buckets: [0],
  counts: [1],
  longestNs: 0,
  shortestNs: 0,
  sumNs: 0,
  firstMs: 0,
  lastMs: 0,
};

/** The largest group has the first and the last span, so it is among the first to be evicted. */
function scan(aggregator: Aggregator<SpanGroups>, valueCount: number): SpanGroups {
  for (let n = 0; n <= valueCount; n += 1) {
    const labels = { service: n % valueCount === 0 ? 'top' : `s${n}`, status: 0 } as RollupLabels;
    aggregator.add(aggregator.classify({ kind: 'series', labels }) as Group, 0, oneSpan);
  }
  return aggregator.result();
}

test.each([
  [20_000, 1, [false]],
  [20_001, 1, [true, false]],
  [40_001, 4, [true, false]],
  [40_001, 1, [true, true]],
])('with %i values and %i MiB, the scans are marked: %j', (valueCount, budgetMiB, marks) => {
  const first = groupAggregation.create({ ...request, memory: new MemoryBudget(budgetMiB * MiB).open() });
  const results = [scan(first, valueCount)];
  const second = first.refine?.();
  if (second) results.push(scan(second, valueCount));
  expect(results.map(({ hasMore }) => hasMore)).toEqual(marks);
  for (const result of results.filter(({ hasMore }) => !hasMore))
    expect(result).toMatchObject({ groups: [{ value: 'top', calls: [2] }], others: { calls: [valueCount - 1] } });
});

test.each([
  [999, undefined],
  [1_000, true],
])('a gateway marks the groups of cells that list %i of them: %s', (limit, more) => {
  const cell = {
    ...scan(groupAggregation.create({ ...request, limit }), limit),
    counted: 'all',
    summarisedFrom: null,
  } as const;
  expect(groupAggregation.merge([cell, cell], request).more).toBe(more);
});
