/**
 * A cluster of real processes with `--auth`. Peers need no token, and commands send theirs to every node that they
 * contact.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { runCli } from '../cli/run-quorate.ts';
import { encodeSampleExport, type SampleSpans, createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { startTestCluster, createTestDirectory } from '../support/fixtures.ts';
import { deriveTestToken, createTokenEntry, writeAuthFile } from '../support/secrets.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { BootstrapProcess, findFreeBasePort } from './bootstrap-process.ts';

function writeAuthFiles(): { auth: string; tokenFile: string; directory: string } {
  const directory = createTestDirectory('auth');
  const tokens = [createTokenEntry('shop', ['write']), createTokenEntry('ops', ['read', 'admin'])];
  const tokenFile = join(directory, 'ops.token');
  writeFileSync(tokenFile, deriveTestToken('ops'));
  return { directory, tokenFile, auth: writeAuthFile(join(directory, 'auth.json'), { tokens }) };
}

test('with tokens, a span exported to one node is readable on the others, and admin commands work', async () => {
  const { auth, tokenFile } = writeAuthFiles();
  const cluster = await startTestCluster({ settings: { QUORATE_AUTH: auth } });
  const shop = createSampleShop(new SeededRandom(1));
  const sampleSpans: SampleSpans = new Map();
  const traceId = shop.encodeTrace(shop.createCheckoutTrace(), Date.now(), sampleSpans);
  const headers = { 'content-type': 'application/x-protobuf', authorization: `Bearer ${deriveTestToken('shop')}` };
  const [first, ...others] = cluster.nodes.map(({ http }) => http);
  const response = await fetch(`${first}/v1/traces`, {
    method: 'POST',
    headers,
    body: encodeSampleExport(sampleSpans),
  });
  expect(response.status).toBe(200);
  for (const url of others) {
    const { stdout } = await runCli(['trace', 'get', traceId, '--url', url, '--token-file', tokenFile]);
    expect(stdout).toContain('POST /checkout');
  }
  const { stdout } = await runCli(['verify', '--url', `${first}`, '--token-file', tokenFile]);
  expect(stdout).toMatch(/^Checked 3 nodes at entry \d+: no differences\./);
  const transfer = await runCli(['cluster', 'transfer', '--url', `${first}`, '--token-file', tokenFile]);
  expect(transfer.stdout).toContain('is now the leader');
});

test('cluster/bootstrap forwards --auth to its nodes', async () => {
  const { auth, tokenFile, directory } = writeAuthFiles();
  const base = await findFreeBasePort();
  const bootstrap = new BootstrapProcess(['--base-port', String(base), '--data', join(directory, 'data')], {
    QUORATE_AUTH: auth,
  });
  onTestFinished(async () => void (await bootstrap.stop()));
  await bootstrap.waitForOutput(/The cluster is ready/);
  const url = `http://localhost:${base + 1}`;
  expect((await fetch(`${url}/api/v1/cluster`)).status).toBe(401);
  expect((await runCli(['cluster', 'status', '--url', url, '--token-file', tokenFile])).code).toBe(0);
});
