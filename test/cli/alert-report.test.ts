/** The text of `quorate alert list` and `quorate alert test`. */
import { expect, test } from 'vitest';
import { renderAlertRules, renderBacktest } from '../../src/cli/output/alert-report.ts';

const identity = { alert: 'A', tenant: 'default', kind: 'trace' } as const;
const coverage = { examined: 1_234, lastSeenAtMs: 1e12, unreadable: 0, late: 0, warnings: [] };
const rule = {
  ...identity,
  ...coverage,
  overflowCount: 0,
  query: 'error',
  afterMs: 0,
  labels: {},
  annotations: {},
  state: 'ok',
  sinceMs: null,
  lagMs: 0,
  error: null,
  gapAtMs: null,
  openTraces: [],
  hasOverflow: false,
  threshold: null,
} as const;
const backtest = {
  ...identity,
  fired: 0,
  transitions: [],
  values: [],
  skipped: [],
  summary: 'Examined 1,234 triggers.',
};
const threshold = { condition: 'count > 5', windowMs: 60_000, forMs: 0, value: null, formattedValue: null };

test.for([
  [{}, 'ok'],
  [{ examined: 0, lastSeenAtMs: null }, 'no data'],
  [{ error: 'timed out' }, 'error'],
  [{ warnings: ['Check it.'] }, 'ok (warning)'],
  [{ unreadable: 1 }, 'ok (warning)'],
  [{ state: 'firing', error: 'timed out' }, 'firing (error)'],
  [{ state: 'firing', lastSeenAtMs: null }, 'firing'],
  [{ state: 'waiting', lastSeenAtMs: null }, 'waiting'],
] as const)('a rule with %j has the state %s', ([fields, state]) => {
  const [, row] = renderAlertRules({ rules: [{ ...rule, ...fields }], deliveryFailures: [] });
  expect(row?.split(/ {2,}/)[1]).toBe(state);
});

test('the listing shows coverage, warnings, groups, the overflow and failed deliveries', () => {
  const groups = [
    { group: {}, state: 'pending', sinceMs: 0, value: 6, formattedValue: '6' },
    { group: { service: 'my cart' }, state: 'firing', sinceMs: 0, value: 9, formattedValue: '9' },
  ] as const;
  const text = renderAlertRules({
    rules: [
      { ...rule, hasOverflow: true, overflowCount: 201, warnings: ['Check it.'] },
      { ...rule, kind: 'threshold', unreadable: 3, late: 4, threshold: { ...threshold, by: ['service'], groups } },
    ],
    deliveryFailures: [{ target: '--alert-webhook', error: '413: too large', sinceMs: 0 }],
  }).join('\n');
  for (const fact of [/1234 +2001-09/, /201 more/, /warning: Check it/, /unreadable: 3/, /late: 4/, /webhook.*413/])
    expect(text).toMatch(fact);
  expect(text).toMatch(/1 group firing, 1 pending.*service="my cart" +firing at 9.*no value.*pending at 6/s);
});

test('a backtest shows its coverage, and the group and reason of each transition', () => {
  const render = (fields: object): string => renderBacktest({ ...backtest, ...coverage, ...fields }, String).join('\n');
  expect(render({})).toContain('examined 1,234 triggers');
  expect(render({ examined: 0, lastSeenAtMs: null })).toContain('examined nothing');
  const transitions = [{ ...identity, timeMs: 0, state: 'resolved', reason: 'no-data', group: { model: 'opal' } }];
  expect(render({ transitions })).toMatch(/model=opal +resolved \(no data\)/);
});

test('starts with the reasons why the list is not current', () => {
  const rejectedFile = { node: 'n2', problem: 'is invalid (line 7: unknown key)' };
  const lines = renderAlertRules({ rules: [rule], deliveryFailures: [], rejectedFile, isStopped: true });
  expect(lines.join('\n')).toMatch(/no leader.*\n\n.*--alert-rules file of n2.*line 7.*\n\nRULE/);
});
