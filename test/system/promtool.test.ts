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
