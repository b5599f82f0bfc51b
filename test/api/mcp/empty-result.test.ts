/** The hint that an MCP tool adds to an empty result if the query contains an unknown name. */
import { expect, test } from 'vitest';
import { explainUnknownName } from '../../../src/api/mcp/empty-result.ts';
import type { ModelUsage } from '../../../src/common/api-types.ts';
import type { Gap } from '../../../src/common/gaps.ts';
import type { TraceReadApi } from '../../../src/service/trace-store.ts';

/** Returns fake reads whose usage report lists `tools`. A non-null `searchedToNs` marks the scan as incomplete. */
const createReads = (
  tools: readonly string[],
  searchedToNs: bigint | null,
  gaps: readonly Gap[] = [],
): TraceReadApi => {
  const usage = tools.map((value) => ({ value }) as ModelUsage);
  const searches = { aggregateUsage: () => Promise.resolve({ usage, searchedToNs, hasMore: false, gaps }) };
  return { searches } as unknown as TraceReadApi;
};
const explain = (text: string, tools: readonly string[], searchedToNs: bigint | null = null): Promise<string | null> =>
  explainUnknownName(
    createReads(tools, searchedToNs),
    { keyword: 'tool', text },
    { lastMs: 60_000, nowMs: 1_798_000_000_000 },
  );

test('reports that a name does not exist only after a complete scan, and suggests similar names', async () => {
  expect(await explain('refund', ['pay_credit'])).toBe(
    'No tool "refund" found in the last 1m. Known values: "pay_credit".',
  );
  expect(await explain('refund', ['pay_credit'], 5n)).toBeNull();
  expect(await explain('pay_crdit', ['pay_credit'], 5n)).toBe(
    'No tool "pay_crdit" found so far. Did you mean tool:"pay_credit"?',
  );
  expect(await explain('pay_credit', ['pay_credit'])).toBeNull();
  expect(await explain('pay', ['pay_credit'])).toContain('Did you mean tool:"pay_credit"?');
});

test.each(['service', 'tool'] as const)('does not rule out a %s if the list of names has a gap', async (keyword) => {
  const gaps = [{ kind: 'cell-unreachable', cell: 'eu' }] as const;
  const statistics = { listSeries: async () => ({ result: { series: [], summarisedFrom: null }, gaps }) };
  const reads = { ...createReads([], null, gaps), statistics } as unknown as TraceReadApi;
  expect(await explainUnknownName(reads, { keyword, text: 'refund' }, { lastMs: 60_000, nowMs: 60_000 })).toBeNull();
});
