import { expect, test } from 'vitest';
import { formatUsageLines } from '../../../src/api/mcp/format-usage.ts';
import type { ModelUsage } from '../../../src/common/api-types.ts';

function createUsage(value: string, model: string, read: number): ModelUsage {
  const totals = { calls: 1, read, cached: 0, written: 0 };
  return { ...totals, value, model, errors: 0, tookNs: 1, cost: null, unpriced: totals, overTime: null };
}

test('ranks users by their tokens across all models', () => {
  const usage = [createUsage('ann', 'opal', 100), createUsage('bob', 'opal', 90), createUsage('bob', 'jade', 80)];
  expect(formatUsageLines(usage, 'user')).toEqual([expect.stringContaining('"bob"'), expect.stringContaining('"ann"')]);
});
