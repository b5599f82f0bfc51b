/**
 * The alerts and the dashboard of cluster/prometheus/: each alert has a test and a page to read, and a node really has the metrics.
 * test/system/promtool.test.ts runs their tests.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { OneNode } from '../api/one-node.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { IdentityProvider } from '../support/identity-provider.ts';
import { writeAuthFile } from '../support/secrets.ts';
import { writeOidcFiles } from '../support/oidc-files.ts';

const read = (path: string): string => readFileSync(join(import.meta.dirname, '../..', path), 'utf8');
const rules = read('cluster/prometheus/alerts.yaml');
const all = (text: string, pattern: RegExp): string[] => Array.from(text.matchAll(pattern), ([, name = '']) => name);
const alerts = all(rules, /- alert: (\w+)/g);

test('each alert has a test, and a section in docs/operations.md', () => {
  expect(alerts.length).toBeGreaterThan(10);
  expect(all(read('cluster/prometheus/alerts.test.yaml'), /labels: ALERTS\{alertname="(\w+)"/g)).toEqual(alerts);
  expect(all(read('docs/operations.md'), /^## (Quorate\w+)/gm)).toEqual(alerts);
});

test('a node has every metric that the alerts and the dashboard name', async () => {
  const directory = createTestDirectory('alerts');
  // Some metrics exist only on nodes with these flags.
  const auth = writeAuthFile(join(directory, 'auth.json'), { tokens: [], anonymous: ['metrics'] });
  const provider = await IdentityProvider.start();
  onTestFinished(() => provider.stop());
  const { oidc } = writeOidcFiles(provider.url, provider.url);
  const node = await OneNode.start({ auth, oidc, audit: join(directory, 'audit.log') });
  onTestFinished(async () => node.stop());
  const page = await (await fetch(`${node.url}/metrics`)).text();
  const metrics = new Set(all(page, /^# TYPE (\w+)/gm));
  const queries = `${rules}${read('cluster/prometheus/dashboard.json')}`;
  const named = new Set(all(queries, /\b((?:quorate|process|http_server|rpc_server)_\w+)/g));
  // A histogram has its name without these endings.
  expect([...named].filter((name) => !metrics.has(name.replace(/_(bucket|sum|count)$/, '')))).toEqual([]);
});
