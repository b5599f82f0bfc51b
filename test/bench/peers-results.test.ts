/** The peers benchmark must fail if a store returns a wrong result. */
import { expect, test } from 'vitest';
import { boundP95ByMethod, countByMethod, listMismatches, type QueryResult } from '../../bench/peers/results.ts';

const spans = Array.from({ length: 100 }, (_, index) => ({
  traceId: 'a',
  method: 'GET',
  url: undefined,
  status: undefined,
  durationNs: 1_000 * (index + 1),
}));
const expected = { counts: countByMethod(spans, 2), p95Ns: boundP95ByMethod(spans) };
const toGroups = (values: Record<string, number>) => new Map(Object.entries(values));
const correct = { counts: toGroups({ GET: 200 }), p95Ns: toGroups({ GET: 131_072 }) };

test('accepts exact counts, and a quantile that is rounded up to a power of two', () => {
  expect(listMismatches(correct, expected)).toEqual([]);
});

test.each<[string, QueryResult]>([
  ['a wrong count', { counts: toGroups({ GET: 201 }) }],
  ['a missing group', { counts: toGroups({}) }],
  ['an additional group', { counts: toGroups({ GET: 200, PUT: 1 }) }],
  ['a distant quantile', { p95Ns: toGroups({ GET: 300_000 }) }],
  ['a missing quantile', { p95Ns: toGroups({}) }],
  ['an unexpected trace', { found: 1 }],
])('reports %s', (_, difference) => {
  expect(listMismatches({ ...correct, ...difference }, expected)).toHaveLength(1);
});
