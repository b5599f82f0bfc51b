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
  expect(describeBacktest({ kind: 'trace', fired: 2, skipped: ['timeout'] })).toContain('at least 2');
});

const rule = {
  ...{ alert: 'A', tenant: 'default', query: 'error', afterMs: 0, labels: {}, annotations: {}, threshold: null },
  ...{ state: 'ok', sinceMs: null, lagMs: 0, error: null, gapAtMs: null, openTraces: [], hasOverflow: false },
};

test.each([
  [{}, 'No alert rule is firing'],
  [{ state: 'firing' }, '1 of 2 alert rules is firing'],
  [{ state: 'waiting' }, 'not up to date'],
  [{ error: 'timeout' }, 'not up to date'],
  [{ lagMs: 600_000 }, 'not up to date'],
  [null, 'Not all alert rules could be checked'],
])('if the second cell reports %j, the headline contains %j', async (status, headline) => {
  const page = createPage(
    ({ searchParams }) =>
      searchParams.has('cell') ? status && { rules: [{ ...rule, ...status }] } : { rules: [rule] },
    { 'quorate-skipped-cells': 'b' },
  );
  expect(await page.show(h(AlertsView, {}))).toContain(headline);
});
