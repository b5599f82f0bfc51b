/** The tenant and writer of spans and log records survive everything that moves or rebuilds a log (docs/tenants.md). */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { splitByScope } from '../../src/otlp/logs/scoped-spans.ts';
import { readProvenance } from '../../src/otlp/provenance.ts';
import { packStoreName } from '../../src/store/packs/pack-store.ts';
import { runCli } from '../cli/run-quorate.ts';
import type { NodeEnvironment } from '../support/cluster.ts';
import { createTestDirectory, startTestCluster } from '../support/fixtures.ts';
import { sendLogs } from '../support/json-logs.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../support/json-spans.ts';
import { packLog } from '../support/node-packing.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { createTokenEntry, writeAuthFile } from '../support/secrets.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';
import { asClient } from '../support/tenants.ts';

const timeNs = toNs(Date.now());
const traceId = deriveTraceId('shared');

/** All of these write to the same trace and service, so that their resources differ only in tenant and writer. */
const sources = [
  { tenant: 'default', writer: null },
  { tenant: 'default', writer: 'legacy' },
  { tenant: 'prod', writer: 'cart' },
  { tenant: 'prod', writer: 'proxy' },
  { tenant: 'staging', writer: 'proxy' },
].map((source, index) => ({ ...source, marker: `Marker-4711-${index}` }));
const markers = sources.map(({ marker }) => marker);

function createAuthSettings(): NodeEnvironment {
  const tokens = [
    createTokenEntry('legacy', ['write']),
    createTokenEntry('cart', ['write'], { tenants: ['prod'] }),
    createTokenEntry('proxy', ['write', 'read'], { tenants: ['*'] }),
  ];
  const file = { tokens, anonymous: ['read', 'write', 'admin'] };
  return { QUORATE_AUTH: writeAuthFile(join(createTestDirectory('tenants'), 'auth.json'), file) };
}

async function quorate(...args: readonly string[]): Promise<void> {
  const { code, stdout, stderr } = await runCli(args);
  expect(code, stdout + stderr).toBe(0);
}

async function sendFromAllSources(url: string): Promise<void> {
  for (const { tenant, writer, marker } of sources) {
    const headers = writer === null ? {} : asClient(writer, tenant);
    await sendSpans(url, [{ trace: 'shared', id: marker, startNs: timeNs, endNs: timeNs + 1n }], headers);
    const record = { trace: 'shared', span: marker, timeNs, eventName: 'prompt', body: marker };
    expect(await sendLogs(url, [record], headers)).toEqual({});
  }
}

/** Returns the spans or records that a lookup returns, in the form of `sources`. */
async function lookUp(url: string, headers: Record<string, string>): Promise<object[]> {
  const response = await fetch(url, { headers: { ...headers, accept: 'application/x-protobuf' } });
  expect(response.status, url).toBe(200);
  return [...splitByScope(new Uint8Array(await response.arrayBuffer()))]
    .flatMap(({ scope, spans }) =>
      spans.map((span) => ({
        ...readProvenance(scope),
        marker: markers.find((marker) => Buffer.from(span).includes(marker)) ?? '',
      })),
    )
    .toSorted((a, b) => a.marker.localeCompare(b.marker));
}

/** Checks each tenant's lookups, and its searches for each source. */
async function expectProvenance(url: string, stage: string): Promise<void> {
  for (const [tenant, expected] of Map.groupBy(sources, (source) => source.tenant)) {
    const headers = asClient('proxy', tenant);
    for (const path of [traceId, `${traceId}/logs`])
      expect(await lookUp(`${url}/api/v1/traces/${path}`, headers), `${stage}: ${path}`).toEqual(expected);
    for (const source of sources) {
      const q = `{name:${source.marker} quorate.tenant:${source.tenant} ${source.writer === null ? '' : `quorate.writer:${source.writer}`}}`;
      const { traces } = await getJson<{ traces: object[] }>(`${url}/api/v1/traces`, { q }, headers);
      expect(traces, `${stage}: ${q} in ${tenant}`).toMatchObject(
        source.tenant === tenant ? [{ spans: expected.length }] : [],
      );
    }
  }
}

test('tenant and writer survive a crash, packing, reindex, and backup and restore', async () => {
  const cluster = await startTestCluster({ nodes: 1, settings: createAuthSettings() });
  const [node, client] = [cluster.node('n1'), cluster.client('n1')];
  const [{ url }, backup] = [client, join(cluster.directory, 'backup')];
  await sendFromAllSources(url);
  await node.kill('SIGKILL');
  await node.start();
  await expectProvenance(url, 'crash');

  // These spans make a pack worthwhile.
  const workload = new OtlpWorkload({ seed: 7, batches: 4, spansPerBatch: 256, startMs: Date.now() });
  for (let batch = 0; batch < 4; batch += 1) await client.export(workload.body(batch));
  await packLog(node);
  expect(await findStoredKeywords(join(node.data, packStoreName), markers, { openDatabases: false })).toEqual(markers);
  await expectProvenance(url, 'packing');
  await quorate('backup', '--url', url, '--to', backup);
  await node.stop();

  for (const [command, ...flags] of [['reindex'], ['restore', '--from', backup]] as const) {
    if (command === 'restore') rmSync(node.data, { recursive: true });
    await quorate(command, '--data', node.data, ...flags);
    await node.start();
    await expectProvenance(url, command);
    await node.stop();
    await quorate('verify', '--data', node.data);
  }
});

test('tenant and writer survive the local log of ap mode, its replication, and a recovery', async () => {
  const settings = { ...createAuthSettings(), QUORATE_MODE: 'ap' };
  const cluster = await startTestCluster({ nodes: 3, settings });
  const [owner, survivor] = [cluster.node('n1'), cluster.node('n2')];
  const others = [survivor, cluster.node('n3')];
  await Promise.all(others.map((node) => node.kill('SIGKILL')));
  await sendFromAllSources(owner.http);
  await owner.kill('SIGKILL');
  await owner.start();
  await expectProvenance(owner.http, 'local log');

  await Promise.all(others.map((node) => node.start()));
  await expect.poll(() => expectProvenance(survivor.http, 'replication').then(() => true)).toBe(true);

  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
  const members = cluster.nodes.map(({ id, peer }) => `${id}=${peer}`).join(',');
  await quorate('recover', '--data', survivor.data, '--cluster', members, '--yes');
  await survivor.start();
  await expect.poll(() => expectProvenance(survivor.http, 'recovery').then(() => true)).toBe(true);
});
