/**
 * Tests the per-operation comparison, which finds causes that are too diluted to stand out across all operations.
 * `inside` counts the slow or failed traces, and `outside` counts the others, which form the baseline.
 */
import { expect, test } from 'vitest';
import { mergeDurations, toSingleValueHistogram } from '../../src/common/duration-histogram.ts';
import type { GroupsResponse } from '../../src/common/api-types.ts';
import type { Difference, Differences } from '../../ui/views/traces/differences.ts';
import {
  type PerOperationResult,
  compareByOperation,
  type ComparisonApi,
} from '../../ui/views/traces/per-operation-differences.ts';

const createDifference = (condition: string, inside: number, outside: number): Difference => ({
  ...{ condition, inside, outside, also: [] },
  ...{ only: `{root} {${condition}}`, without: null },
});
const createResponse = (inside: number, ...differences: readonly Difference[]): Differences => ({
  ...{ query: '', inside, outside: 60, differences, sampled: true },
});
const noDifferences = createResponse(60);

/** Creates a group of 100 calls: one for each duration in `slow`, and the rest at 20 ms. */
function createGroup(value: string, slow: readonly number[] = [], errors = 0): GroupsResponse['groups'][number] {
  const ms = [...Array.from({ length: 100 - slow.length }, () => 20), ...slow];
  const fineDurations = mergeDurations(ms.map((durationMs) => toSingleValueHistogram(durationMs * 1e6)));
  const counts = { calls: [100], errors: [errors], fineDurations, longestNs: fineDurations.longestNs };
  return { value, query: `root operation:${value}`, p50Ns: 20e6, p95Ns: 20e6, ...counts };
}

/** Creates a fake node that returns `responses` by query, and records the queries that it receives. */
function createFakeNode(groups: GroupsResponse['groups'], responses: Readonly<Record<string, Differences>>) {
  const queries: string[] = [];
  const client: ComparisonApi = {
    fetchOperations: async () => ({ groups }),
    compare: async (query) => {
      queries.push(query);
      return responses[query] ?? noDifferences;
    },
  };
  return { queries, client };
}

test('finds a tenant that is slow in only one operation', async () => {
  const { queries, client } = createFakeNode([createGroup('Home'), createGroup('Offers', [300, 300, 300])], {
    'root operation:Offers': createResponse(
      20,
      createDifference('tenant.id=kestrel', 16, 1),
      createDifference('service:db >50ms', 20, 2),
    ),
    'root operation:Home': createResponse(
      60,
      createDifference('service:db >5ms', 50, 2),
      createDifference('cache=hit', 9, 40),
    ),
  });
  const updates: PerOperationResult[] = [];
  const result = await compareByOperation(noDifferences, 'slow', client, (update) => void updates.push(update));
  // Duration conditions are not causes, and neither are conditions that are more common in the baseline.
  expect(result.findings).toEqual([
    {
      ...{ operation: 'Offers', query: 'root operation:Offers', inside: 20, outside: 60 },
      differences: [createDifference('tenant.id=kestrel', 16, 1)],
    },
  ]);
  // The most promising operation is compared first, and partial results are reported immediately.
  expect(queries).toEqual(['root operation:Offers', 'root operation:Home']);
  expect(updates.map(({ findings }) => findings.length)).toEqual([1, 1]);
});

test('does not repeat a cause that was already found across all operations', async () => {
  const overall = createResponse(60, createDifference('tenant.id=kestrel', 40, 2));
  const { client } = createFakeNode([createGroup('Home'), createGroup('Offers')], {
    'root operation:Home': createResponse(20, createDifference('tenant.id=kestrel', 16, 1)),
  });
  expect((await compareByOperation(overall, 'slow', client, () => {})).findings).toEqual([]);
});

test('skips the comparison for a sole operation, and for operations with too few failures', async () => {
  const single = createFakeNode([createGroup('Home')], {});
  await compareByOperation(noDifferences, 'slow', single.client, () => {});
  expect(single.queries).toEqual([]);
  const failing = createFakeNode(
    [createGroup('Home', [], 3), createGroup('Offers', [], 4), createGroup('Search', [], 9)],
    {},
  );
  await compareByOperation(noDifferences, 'failed', failing.client, () => {});
  expect([...new Set(failing.queries)]).toEqual(['root operation:Search', 'root operation:Offers']);
});
