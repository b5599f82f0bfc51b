import { expect, test } from 'vitest';
import { formatUsageLines } from '../../../src/api/mcp/format-usage.ts';
import type { ModelUsage } from '../../../src/common/api-types.ts';

/** In the API, `read` and `written` are the input and output tokens, and `value` is the key of the group. */
function createUsage(user: string, model: string, inputTokens: number): ModelUsage {
  const totals = { calls: 1, read: inputTokens, cached: 0, written: 0 };
  return { ...totals, value: user, model, errors: 0, tookNs: 1, cost: null, unpriced: totals, overTime: null };
}

test('ranks users by their tokens across all models', () => {
  const usage = [createUsage('ann', 'opal', 100), createUsage('bob', 'opal', 90), createUsage('bob', 'jade', 80)];
  expect(formatUsageLines(usage, 'user')).toEqual([expect.stringContaining('"bob"'), expect.stringContaining('"ann"')]);
});
