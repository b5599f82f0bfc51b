/** Tests the usage page: rows that aggregate across models, and the queries for their calls. */
import { expect, test } from 'vitest';
import type { ModelUsage } from '../../src/common/api-types.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { formatCompact, formatDollars } from '../../ui/format.ts';
import { buildAgentsQuery } from '../../ui/views/usage/conversation-rows.ts';
import { addBraces } from '../../ui/views/usage/query-groups.ts';
import {
  groupingLabels,
  buildUsageQuery,
  buildUsageRows,
  sumUsage,
  getUnpricedModels,
} from '../../ui/views/usage/usage-rows.ts';
import { sortUsageRows } from '../../ui/views/usage/usage-table.tsx';

/** `read` counts input tokens, including the `cached` ones, and `written` counts output tokens. */
const noUsage = { calls: 0, read: 0, cached: 0, written: 0 };
const call: ModelUsage = {
  ...{ value: 'support', model: 'opal-4', calls: 2, errors: 0, tookNs: 2e9 },
  ...{ read: 900, cached: 100, written: 50, cost: 0.25, unpriced: noUsage },
  overTime: { calls: [0, 2], errors: [0, 0], tokens: [0, 950], cost: [0, 0.25] },
};
/** A model without a price. */
const unpricedCall: ModelUsage = {
  ...call,
  model: 'jade-1',
  errors: 1,
  cost: null,
  unpriced: { calls: 2, read: 900, cached: 100, written: 50 },
};

test("merges an agent's usage across models into one row", () => {
  const [support, other] = buildUsageRows([call, { ...call, value: null }, unpricedCall]);
  expect(support?.overTime?.tokens).toEqual([0, 1_900]);
  expect(support).toMatchObject({ value: 'support', calls: 4, errors: 1, read: 1_800, cost: 0.25, unpricedCalls: 2 });
  expect(other).toMatchObject({ value: null, calls: 2, unpricedCalls: 0 });
  expect(sumUsage([call, unpricedCall, unpricedCall])).toMatchObject({ calls: 6, written: 150, cost: 0.25 });
});

test('reports the cost of an unpriced model as unknown, not 0', () => {
  expect(sumUsage([unpricedCall]).cost).toBeNull();
  expect(getUnpricedModels([call, unpricedCall, { ...unpricedCall, value: 'other' }])).toEqual(['jade-1']);
});

test('sorts by the column in the URL, or by the default if the table lacks that column', () => {
  const rows = buildUsageRows([
    call,
    { ...call, value: 'cheap', read: 9_000, cost: 0.01 },
    { ...unpricedCall, value: 'free' },
  ]);
  const order = (sort?: string) => sortUsageRows(rows, 'agent', sort).map(({ value }) => value);
  expect(order('cost')).toEqual(['support', 'cheap', 'free']);
  for (const other of [undefined, 'took', '<b>']) expect(order(other)).toEqual(['cheap', 'support', 'free']);
});

test.each(Object.keys(groupingLabels) as (keyof typeof groupingLabels)[])(
  'builds a valid query for the calls of any %s',
  (kind) => {
    for (const value of ['opal-4', 'a "b" \\ c', '4711', 'or', '*', '/x/', '<script>', 'Lübeck 谢谢'])
      for (const q of ['', 'service:shop or error'])
        for (const isFailed of [false, true]) {
          const { traces } = parseQuery(`${buildUsageQuery({ kind, value, q, isFailed })} last:1h`);
          expect(JSON.stringify(traces)).toContain(JSON.stringify(value));
        }
  },
);

test('formats a vanishingly small cost without throwing', () => {
  expect(formatDollars(1e-110)).toBe(`$0.${'0'.repeat(20)}`);
});

test('matches a failure in a different span from the one that names the conversation', () => {
  const target = { kind: 'conversation', value: 'c-17', q: '' } as const;
  expect(buildUsageQuery(target)).toBe('conversation:c-17');
  expect(buildUsageQuery({ ...target, isFailed: true })).toBe('{conversation:c-17} {model:* error}');
  const unnamed = buildUsageQuery({ ...target, value: null }) ?? '';
  expect(unnamed).toBe('{model:*} !{conversation:*}');
  expect(() => parseQuery(unnamed)).not.toThrow();
  expect(buildUsageQuery({ ...target, kind: 'model', value: null })).toBeNull();
});

test('formats token counts and dollar amounts', () => {
  expect([0, 950, 12_345, 4_712_000].map(formatCompact)).toEqual(['0', '950', '12.3 k', '4.71 M']);
  expect([0, 0.00421, 0.31, 3.1, 99.996, 12_345.6].map(formatDollars)).toEqual([
    '$0',
    '$0.0042',
    '$0.31',
    '$3.10',
    '$100',
    '$12,346',
  ]);
});

test.each([
  ['agent:support service:shop', '{conversation:c} {model:* service:shop error} {agent:support}'],
  ['-agent:support', '{conversation:c} {model:* error} !{agent:support}'],
  ['service:a or service:b', '{conversation:c} {model:* (service:a or service:b) error}'],
])("keeps the meaning of the filter %s in a row's link", (q, expected) => {
  expect(buildUsageQuery({ kind: 'conversation', value: 'c', q, isFailed: true })).toBe(expected);
});

test.each(['agent:a or service:b', 'agent:a or(service:b)', 'agent:a OR(service:b or error)'])(
  'keeps the alternatives of %s in one group',
  (q) => expect(addBraces(q)).toBe(`{${q}}`),
);

test('restricts every alternative of a search to agent traces', () => {
  expect(parseQuery(buildAgentsQuery('{service:a} or {service:b}', false))).toEqual(
    parseQuery('{model:*} ({service:a} or {service:b})'),
  );
});
