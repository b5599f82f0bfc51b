/** Tests the YAML of drafted rules, and that incomplete evaluations are not reported as healthy. */
import { h } from 'preact';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { AlertsView } from '../../ui/views/alerts/alerts.tsx';
import { describeBacktest } from '../../ui/views/alerts/backtest.tsx';
import { draftRule, formatRuleYaml } from '../../ui/views/alerts/rule-draft.ts';
import { createPage } from './render.ts';

test.each([
  ['{service:payment} !{service:ledger} last:1h', null, 'PaymentWithoutLedger', '{service:payment} !{service:ledger}'],
  ['error or root', '2500000', 'ErrorOrRoot', '(error or root) >2.5ms'],
  [`user="O'Brien #1"`, null, 'OBrien', `user="O'Brien #1"`],
  ['paid=true', null, 'True', 'paid=true'],
  ['a=1\nb=2', null, 'NewAlert', 'a=1\nb=2'],
])('writes the search %j as a rule', (q, over, alert, query) => {
  const yaml = formatRuleYaml(draftRule({ search: { q, over, upTo: null } }), '007');
  expect(parse(yaml)).toEqual({ rules: [{ alert, tenant: '007', query, after: '1m' }] });
});

test('presents an incomplete backtest as a lower bound', () => {
  expect(describeBacktest({ kind: 'trace', fired: 0, skipped: [] })).toContain('not have fired');
  expect(describeBacktest({ kind: 'trace', fired: 0, skipped: ['timeout'] })).toContain('incomplete');
  expect(describeBacktest({ kind: 'trace', fired: 0, skipped: [], examined: 0 })).toContain('examined nothing');
  expect(describeBacktest({ kind: 'trace', fired: 2, skipped: ['timeout'] })).toContain('at least 2');
});

const rule = {
  ...{ alert: 'A', tenant: 'default', query: 'error', afterMs: 0, labels: {}, annotations: {}, threshold: null },
  ...{ state: 'ok', sinceMs: null, lagMs: 0, error: null, gapAtMs: null, openTraces: [], hasOverflow: false },
  ...{ overflowCount: 0, examined: 1, lastSeenAtMs: 1, unreadable: 0, late: 0, warnings: [] },
};

test.each([
  [{}, 'No alert rule is firing'],
  [{ state: 'firing' }, '1 of 2 alert rules is firing'],
  [{ state: 'waiting' }, 'not up to date'],
  [{ error: 'timeout' }, 'not up to date'],
  [{ lagMs: 600_000 }, 'not up to date'],
  [{ examined: 0, lastSeenAtMs: null }, '1 of 2 alert rules may be unable to fire'],
  [{ examined: 5, lastSeenAtMs: 1, warnings: ['Retention is too short.'] }, 'may be unable to fire'],
  [{ examined: 5, lastSeenAtMs: 1, unreadable: 5 }, 'may be unable to fire'],
  [{ examined: 5, lastSeenAtMs: 1, unreadable: 1 }, 'No alert rule is firing'],
  [null, 'Not all alert rules could be checked'],
])('if the second cell reports %j, the headline contains %j', async (status, headline) => {
  const page = createPage(
    ({ searchParams }) =>
      searchParams.has('cell')
        ? status && { rules: [{ ...rule, ...status }], deliveryFailures: [] }
        : { rules: [rule], deliveryFailures: [] },
    { 'quorate-skipped-cells': 'b' },
  );
  expect(await page.show(h(AlertsView, {}))).toContain(headline);
});

test("shows a rule's groups, coverage and warnings, and the reason for a failed delivery", async () => {
  const groups = [{ group: { service: 'cart' }, state: 'firing', sinceMs: 1, value: 0.25, formattedValue: '25%' }];
  const threshold = { condition: 'error_rate > 5%', windowMs: 60_000, forMs: 0, by: ['service', 'version'], groups };
  const coverage = { examined: 1_200, lastSeenAtMs: 1, unreadable: 3, late: 4, warnings: ['Retention is too short.'] };
  const page = createPage(() => ({
    rules: [{ ...rule, ...coverage, kind: 'threshold', state: 'firing', threshold }],
    deliveryFailures: [{ target: '--alert-webhook', error: 'HTTP 413: too large', sinceMs: 1 }],
  }));
  const text = await page.show(h(AlertsView, {}));
  for (const part of [
    'service: cart, no version',
    '25%',
    '1,200 spans',
    '3 values',
    '4 spans',
    'Retention',
    'HTTP 413',
  ])
    expect(text).toContain(part);
});

test('counts the overflow among the open traces, and lists them even if the search fails', async () => {
  const openTraces = [{ traceId: 'abc123', firedAtMs: 1 }];
  const rules = [{ ...rule, state: 'firing', openTraces, hasOverflow: true, overflowCount: 999 }];
  const page = createPage(({ pathname }) => (pathname === '/api/v1/alerts' ? { rules, deliveryFailures: [] } : null));
  expect(await page.show(h(AlertsView, {}))).toMatch(/1,000.*abc123.*could not be loaded/);
});

test.each([
  [{ transitions: [], older: 'none' }, /No firings/],
  [{ transitions: [], older: 'unread' }, /No recent firings.*not read/],
  [{ transitions: [{ state: 'resolved', reason: 'no-data', timeMs: 1 }], older: 'expired' }, /No data.*has expired/],
  [{ transitions: [{ state: 'firing', group: { model: 'opal' }, value: 7, timeMs: 1 }], older: 'none' }, /opal.*7/],
])("reads the history %j from the rule's own cell", async (history, expected) => {
  const page = createPage(
    ({ pathname, searchParams }) => {
      if (searchParams.get('cell') !== 'b') return { rules: [], deliveryFailures: [] };
      return pathname === '/api/v1/alerts' ? { rules: [rule], deliveryFailures: [] } : history;
    },
    { 'quorate-skipped-cells': 'b' },
  );
  await page.show(h(AlertsView, {}));
  expect(await page.click('Show history')).toMatch(expected);
});
