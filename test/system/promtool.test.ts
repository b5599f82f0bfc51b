/** Validates the alerts and the dashboard in cluster/prometheus/ with promtool, and runs the alert tests. */
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { createTestDirectory } from '../support/fixtures.ts';

const directory = join(import.meta.dirname, '../../cluster/prometheus');

async function promtool(...args: readonly string[]): Promise<string> {
  return (await promisify(execFile)('promtool', args, { cwd: directory })).stdout;
}

test.each([
  ['check', 'config', 'prometheus.yaml'],
  ['test', 'rules', 'alerts.test.yaml'],
])('promtool %s %s %s', async (...args) => {
  expect(await promtool(...args)).toContain('SUCCESS');
});

test.each([
  [{}, 'http://localhost:4318/ui/docs'],
  [{ manual_url: 'https://docs.example/quorate' }, 'https://docs.example/quorate'],
])('with the external labels %j, runbook links start with %s', async (externalLabels, base) => {
  const [, template] =
    /runbook_url: '(.*#quoratedown)'/.exec(readFileSync(join(directory, 'alerts.yaml'), 'utf8')) ?? [];
  const tempDirectory = createTestDirectory('promtool');
  const [rulesFile, testFile] = [join(tempDirectory, 'rules.yaml'), join(tempDirectory, 'test.yaml')];
  const rule = { alert: 'Always', expr: 'vector(1)', annotations: { runbook_url: template } };
  writeFileSync(rulesFile, JSON.stringify({ groups: [{ name: 'runbook', rules: [rule] }] }));
  const expected = { exp_annotations: { runbook_url: `${base}/operations.html#quoratedown` } };
  const check = { alertname: 'Always', eval_time: '1m', exp_alerts: [expected] };
  const tests = [{ interval: '1m', external_labels: externalLabels, alert_rule_test: [check] }];
  writeFileSync(testFile, JSON.stringify({ rule_files: [rulesFile], tests }));
  expect(await promtool('test', 'rules', testFile)).toContain('SUCCESS');
});

test('every query of the dashboard is valid', async () => {
  const { panels } = JSON.parse(readFileSync(join(directory, 'dashboard.json'), 'utf8')) as {
    panels: { targets: { expr: string }[] }[];
  };
  // promtool validates only rules, so wrap each query in a rule. Substitute the interval as Grafana would.
  const rules = panels
    .flatMap(({ targets }) => targets)
    .map(({ expr }, index) => ({ record: `query${index}`, expr: expr.replaceAll('$__rate_interval', '1m') }));
  const tempDirectory = createTestDirectory('promtool');
  const file = join(tempDirectory, 'rules.yaml');
  writeFileSync(file, JSON.stringify({ groups: [{ name: 'dashboard', rules }] }));
  expect(await promtool('check', 'rules', file)).toContain(`SUCCESS: ${rules.length} rules found`);
});
