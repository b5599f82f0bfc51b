/** Tests the YAML of drafted rules, and that incomplete evaluations are not reported as healthy. */
import { h } from 'preact';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { AlertsView } from '../../ui/views/alerts/alerts.tsx';
import { describeBacktest } from '../../ui/views/alerts/backtest.tsx';
import {
  draftRule,
  findFreeName,
  formatRuleYaml,
  type RuleSource,
  rulesFileHeader,
} from '../../ui/views/alerts/rule-draft.ts';
import { createPage } from './render.ts';

test.each([
  ['{service:payment} !{service:ledger} last:1h', null, 'PaymentWithoutLedger', '{service:payment} !{service:ledger}'],
  ['error or root', '2500000', 'ErrorOrRoot', '(error or root) >2.5ms'],
  [`user="O'Brien #1"`, null, 'OBrien', `user="O'Brien #1"`],
  ['paid=true', null, 'True', 'paid=true'],
  ['a=1\nb=2', null, 'NewAlert', 'a=1\nb=2'],
])('writes the search %j as a rule', (q, over, alert, query) => {
  const yaml = formatRuleYaml(draftRule({ search: { q, over, upTo: null } }), '007');
  expect(parse(rulesFileHeader + yaml)).toEqual({ rules: [{ alert, tenant: '007', query, after: '1m' }] });
});

function createChart(by: readonly string[]): RuleSource {
  const groups = [{ values: [100] }, { values: [40] }];
  const response = { groups, total: { values: [140] }, measures: [{ unit: 'count' }] };
  const result = { query: { by, measures: ['count'], sort: 'count' }, response, period: { durationMs: 300_000 } };
  return { search: { q: '', over: null, upTo: null }, chart: { result, rows: [] } } as unknown as RuleSource;
}

test.each([
  [['service'], ['service']],
  [
    ['service.name', 'service.version'],
    ['service', 'version'],
  ],
  // The node rejects this key, which is better than a rule over all spans.
  [['http.route'], ['http.route']],
])('a chart by %j becomes a rule by %j, with a threshold that one group can reach', (chartKeys, by) => {
  const yaml = formatRuleYaml(draftRule(createChart(chartKeys)), '');
  expect(parse(rulesFileHeader + yaml)).toMatchObject({ rules: [{ by, threshold: 'count > 150' }] });
});

test('numbers a name that is taken', () => {
  expect(['A', 'B'].map((name) => findFreeName(name, new Set(['A', 'A2'])))).toEqual(['A3', 'B']);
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
    '25% when it fired',
    '1,200 spans',
    '3 values',
    '4 spans',
    'Retention',
    'HTTP 413',
  ])
    expect(text).toContain(part);
});

const threshold = {
  condition: 'error_rate > 5%',
  windowMs: 60_000,
  forMs: 0,
  by: [],
  groups: [],
  formattedValue: '9%',
};
const cart = { group: { service: 'cart' }, state: 'firing', sinceMs: 1, formattedValue: '25%' };

test.each([
  [{ state: 'firing', threshold: { ...threshold, by: ['service'], groups: [cart] } }, 'Summaryshop: 25% of cart.'],
  [{ state: 'firing', threshold }, 'Summaryshop: 9% of .'],
  [{ state: 'firing', openTraces: [{ traceId: 'abc', firedAtMs: 1 }] }, 'Summaryshop:  of abc.'],
  [{ state: 'ok', threshold }, 'SummaryTemplate: {{ $labels.team }}'],
])('expands the annotations of the rule %j', async (status, expected) => {
  const annotations = { summary: '{{ $labels.team }}: {{ $value }} of {{ $labels.service }}{{ $labels.trace_id }}.' };
  const rules = [{ ...rule, labels: { team: 'shop' }, annotations, ...status }];
  const page = createPage(({ pathname }) => (pathname === '/api/v1/alerts' ? { rules, deliveryFailures: [] } : null));
  expect(await page.show(h(AlertsView, {}))).toContain(expected);
});

test('shows neither OK nor a lag while the cluster has no leader', async () => {
  const page = createPage(() => ({ rules: [rule], deliveryFailures: [], isStopped: true }));
  expect(await page.show(h(AlertsView, {}))).toMatch(/not up to date.*no leader.*Unknown.*LagEvaluation has stopped/);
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
