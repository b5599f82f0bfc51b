/**
 * Checks the alerts and the dashboard in cluster/prometheus/: each alert has a test and a runbook, and a node exports
 * every metric that they use. test/system/promtool.test.ts runs the alert tests.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { createBackupMetrics } from '../../src/cli/backup/backup-metrics.ts';
import { TestNode } from '../api/test-node.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { IdentityProvider } from '../support/identity-provider.ts';
import { writeAuthFile } from '../support/secrets.ts';
import { writeOidcFiles } from '../support/oidc-files.ts';
import { paymentRules, startReceiver, writeTestFile } from '../support/alerts.ts';

const read = (path: string): string => readFileSync(join(import.meta.dirname, '../..', path), 'utf8');
const rules = read('cluster/prometheus/alerts.yaml');
const findMatches = (text: string, pattern: RegExp): string[] =>
  Array.from(text.matchAll(pattern), ([, name = '']) => name);
const alerts = findMatches(rules, /- alert: (\w+)/g);

test('each alert has a test, and a section in docs/operations.md', () => {
  expect(alerts.length).toBeGreaterThan(10);
  expect(findMatches(read('cluster/prometheus/alerts.test.yaml'), /labels: ALERTS\{alertname="(\w+)"/g)).toEqual(
    alerts,
  );
  expect(findMatches(read('docs/operations.md'), /^## (Quorate\w+)/gm)).toEqual(alerts);
});

test('each alert links to its own runbook, under the same base URL', () => {
  const urls = findMatches(rules, /runbook_url: '(.*)'/g);
  const [base] = urls[0]?.split('/operations.html') ?? [];
  expect(urls).toEqual(alerts.map((name) => `${base}/operations.html#${name.toLowerCase()}`));
});

test('a node or a backup exports every metric that the alerts and the dashboard use', async () => {
  const directory = createTestDirectory('alerts');
  // Some metrics exist only on nodes with these flags.
  const auth = writeAuthFile(join(directory, 'auth.json'), { tokens: [], anonymous: ['metrics'] });
  const provider = await IdentityProvider.start();
  onTestFinished(() => provider.stop());
  const { oidc } = writeOidcFiles(provider.url, provider.url);
  const target = writeTestFile((await startReceiver()).url);
  const alertFiles = { alertRules: writeTestFile(paymentRules), alertmanager: target, alertWebhook: target };
  const node = await TestNode.start({ ...alertFiles, auth, oidc, audit: join(directory, 'audit.log') });
  onTestFinished(async () => node.stop());
  const page = await (await fetch(`${node.url}/metrics`)).text();
  const metrics = new Set(findMatches(page + (await createBackupMetrics().registry.metrics()), /^# TYPE (\w+)/gm));
  const queries = `${rules}${read('cluster/prometheus/dashboard.json')}`;
  const referenced = new Set(findMatches(queries, /\b((?:quorate|process|http_server|rpc_server)_\w+)/g));
  // A histogram is declared without these suffixes.
  expect([...referenced].filter((name) => !metrics.has(name.replace(/_(bucket|sum|count)$/, '')))).toEqual([]);
});
