import { expect, test } from 'vitest';
import { explainUnknownName } from '../../../src/api/mcp/empty-result.ts';
import type { ModelUsage } from '../../../src/common/api-types.ts';
import type { TraceReads } from '../../../src/service/trace-store.ts';

/** Reads that know these tools. `searchedToNs`: see `AgentUsage`. */
const readsWith = (tools: readonly string[], searchedToNs: bigint | null): TraceReads => {
  const usage = tools.map((value) => ({ value }) as ModelUsage);
  const searches = { usage: () => Promise.resolve({ usage, searchedToNs, hasMore: false }) };
  return { searches } as unknown as TraceReads;
};
const ask = (text: string, tools: readonly string[], searchedToNs: bigint | null = null): Promise<string | null> =>
  explainUnknownName(
    readsWith(tools, searchedToNs),
    { keyword: 'tool', text },
    { lastMs: 60_000, nowMs: 1_798_000_000_000 },
  );

test('an answer only says that a name does not exist if all were looked at', async () => {
  expect(await ask('refund', ['pay_credit'])).toBe(
    'In the last 1m, there is no tool "refund". There are "pay_credit".',
  );
  expect(await ask('refund', ['pay_credit'], 5n)).toBeNull();
  expect(await ask('pay_crdit', ['pay_credit'], 5n)).toBe(
    'Not found so far: tool "pay_crdit". Did you mean tool:"pay_credit"?',
  );
  expect(await ask('pay_credit', ['pay_credit'])).toBeNull();
  expect(await ask('pay', ['pay_credit'])).toContain('Did you mean tool:"pay_credit"?');
});
