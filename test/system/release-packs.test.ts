/**
 * The data of every earlier format is packed after an upgrade, and the packs that earlier releases wrote remain
 * readable. In both cases, lookups return the same data as before.
 */
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { iterateSpans } from '../../src/otlp/read-trace.ts';
import { runCli } from '../cli/run-quorate.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { sendLogs } from '../support/json-logs.ts';
import { deriveTraceId, sendSpans, toNs } from '../support/json-spans.ts';
import { packLog } from '../support/node-packing.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { addRawSpans, type RawSpans } from '../support/raw-spans.ts';
import { type Release, unpackRelease } from '../support/release.ts';

const exportCount = 12;

test.each<Release>(['0.2.0', '862e87b', 'a611b5d', '0.4.0', '0.5.0', '0.6.0', '0.7.0'])(
  'packs the data of %s',
  async (release) => {
    const { program, remove } = unpackRelease(release);
    onTestFinished(remove);
    const cluster = await startTestCluster({ nodes: 1, program });
    const [node, client] = [cluster.node('n1'), cluster.client('n1')];
    const workload = new OtlpWorkload({ seed: 52, batches: exportCount, spansPerBatch: 512, startMs: Date.now() });
    const bodies = Array.from({ length: exportCount }, (_, index) => workload.body(index));
    for (const body of bodies) await eventually('an ack', async () => (await client.export(body)).outcome === 'ok');
    const traceIds = bodies.map((body) => iterateSpans(body).next().value?.traceId);
    const readSpans = async (): Promise<RawSpans> => {
      const spans: RawSpans = new Map();
      for (const traceId of traceIds) {
        const headers = { accept: 'application/x-protobuf' };
        const response = await fetch(`${client.url}/api/v1/traces/${traceId}`, { headers });
        expect(response.status).toBe(200);
        addRawSpans(spans, Buffer.from(await response.arrayBuffer()));
      }
      return spans;
    };
    const before = await readSpans();
    expect(before.size).toBeGreaterThanOrEqual(exportCount);
    expect(await node.stop()).toBe('exit code 0');

    node.program = currentProgramPath;
    await node.start();
    const { bytes, entryBytes, error } = await packLog(node);
    expect(error).toBeNull();
    expect(bytes).toBeLessThan(entryBytes / 2);
    expect(await readSpans()).toEqual(before);
    expect(await node.stop()).toBe('exit code 0');
    expect(await runCli(['verify', '--data', node.data])).toMatchObject({ code: 0 });
  },
);

test.each<{ readonly release: Release; readonly tenants: readonly string[] }>([
  { release: '0.9.0', tenants: ['default'] },
  { release: '0.10.0', tenants: ['default', 'production'] },
  { release: '1.0.0-rc.1', tenants: ['default', 'production'] },
  { release: '5dcdaf9c', tenants: ['default', 'production'] },
  { release: '1.0.0', tenants: ['default', 'production'] },
  { release: '1.1.0', tenants: ['default', 'production'] },
  { release: '1.2.0', tenants: ['default', 'production'] },
])('reads, verifies and reindexes the spans and log records that $release packed', async ({ release, tenants }) => {
  const { program, remove } = unpackRelease(release);
  onTestFinished(remove);
  const settings = tenants.length > 1 ? { QUORATE_TENANT_HEADER: 'true' } : {};
  const cluster = await startTestCluster({ nodes: 1, program, settings });
  const [node, { url }] = [cluster.node('n1'), cluster.client('n1')];
  const startNs = toNs(Date.now());
  // All tenants use the same trace ID.
  for (const tenant of tenants) {
    const headers = { 'x-scope-orgid': tenant };
    const span = { trace: 'pay', id: 'charge', name: `span of ${tenant}`, startNs, endNs: startNs + 1n };
    await sendSpans(url, [span], headers);
    await sendLogs(url, [{ trace: 'pay', span: 'charge', eventName: 'declined', body: `log of ${tenant}` }], headers);
  }
  expect(await packLog(node)).toMatchObject({ error: null });

  const expectOwnDataOnly = async (): Promise<void> => {
    for (const tenant of tenants) {
      const headers = { 'x-scope-orgid': tenant };
      const readLabels = async (path: string): Promise<string[] | null> => {
        const response = await fetch(`${url}/api/v1/traces/${deriveTraceId('pay')}${path}`, { headers });
        return (await response.text()).match(/(?:span|log) of \w+/g);
      };
      expect([await readLabels(''), await readLabels('/logs')]).toEqual([[`span of ${tenant}`], [`log of ${tenant}`]]);
    }
  };
  await expectOwnDataOnly();
  expect(await node.stop()).toBe('exit code 0');

  node.program = currentProgramPath;
  await node.start();
  await expectOwnDataOnly();
  expect(await node.stop()).toBe('exit code 0');
  for (const command of ['verify', 'reindex'])
    expect(await runCli([command, '--data', node.data]), command).toMatchObject({ code: 0 });
  await node.start();
  await expectOwnDataOnly();
});
