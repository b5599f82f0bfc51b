/**
 * A stock OpenTelemetry Collector with the configuration in docs/integrations.md forwards spans and log records, and
 * its persistent queue preserves them during an outage.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { type JsonMap, computeShiftSeconds, sendRecordedSpans } from '../support/corpus.ts';
import { sendLogs } from '../support/json-logs.ts';
import { deriveTraceId, sendSpans, toNs } from '../support/json-spans.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../support/secrets.ts';
import { asClient } from '../support/tenants.ts';
import { TestGateway } from '../gateway/test-gateway.ts';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { eventually } from '../support/quorate-client.ts';
import { install, type Skip } from './install.ts';

const version = '0.166.0';
const module = 'go.opentelemetry.io/collector';
/** Includes only the components in use, because the full distribution takes many minutes to compile. */
const builderConfig = `
dist: { name: otelcol, output_path: ., version: ${version} }
receivers: [{ gomod: ${module}/receiver/otlpreceiver v${version} }]
processors: [{ gomod: ${module}/processor/batchprocessor v${version} }]
exporters: [{ gomod: ${module}/exporter/otlpexporter v${version} }]
extensions:
  - gomod: github.com/open-telemetry/opentelemetry-collector-contrib/extension/storage/filestorage v${version}
providers:
  - gomod: ${module}/confmap/provider/envprovider v1.72.0
  - gomod: ${module}/confmap/provider/fileprovider v1.72.0
`;

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-collector-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

async function startNode(): Promise<TestNode> {
  const node = await TestNode.start();
  onTestFinished(async () => node.stop());
  return node;
}

/** Ends an outage: starts a node, and forwards `proxyPort` to its gRPC port. */
async function startNodeBehind(proxyPort: number): Promise<TestNode> {
  const node = await startNode();
  const [host = '', grpcPort = ''] = node.grpcAddress.split(':');
  const proxy = createServer(
    (client) => void pipeline(client, connect(Number(grpcPort), host), client, () => undefined),
  );
  proxy.listen(proxyPort, '127.0.0.1');
  onTestFinished(() => void proxy.close());
  return node;
}

const installCollector = async (skip: Skip): Promise<string> =>
  install(
    {
      name: `opentelemetry-collector-${version}-storage`,
      command: 'sh',
      args: ['-c', `GOBIN=$PWD go install ${module}/cmd/builder@v${version} && ./builder --config build.yaml`],
      files: { 'build.yaml': builderConfig },
      timeoutMs: 900_000,
    },
    skip,
  );

/** Writes both documented configuration blocks to files, with the ports of this test, and returns their paths. */
function writeDocumentedSettings(port: number, exportTo: string): [settings: string, queue: string] {
  const page = readFileSync(new URL('../../docs/integrations.md', import.meta.url), 'utf8');
  const [, section = ''] = /## OpenTelemetry Collector(.*?)\n## /s.exec(page) ?? [];
  const blocks = Array.from(section.matchAll(/```yaml\n(.*?)```/gs), ([, block = '']) => block);
  const [settings = '', queue = ''] = blocks.map((block) =>
    block
      .replace('localhost:4318', `127.0.0.1:${port}`)
      .replace('localhost:4317', '127.0.0.1:0')
      .replace('10.0.0.1:4317', exportTo)
      .replace('/var/lib/otelcol', directory),
  );
  expect(settings + queue).not.toMatch(/:431[78]\b|10\.0\.0\.1|\/var\/lib/);
  const files: [string, string] = [join(directory, 'settings.yaml'), join(directory, 'queue.yaml')];
  // Disable the Collector's own metrics, whose port another Collector may be using.
  writeFileSync(files[0], settings.replace('service:\n', 'service:\n  telemetry: { metrics: { level: none } }\n'));
  writeFileSync(files[1], queue);
  return files;
}

/** Starts the Collector, and waits until it accepts requests. */
async function startCollector(installDirectory: string, files: readonly string[], port: number) {
  const args = files.flatMap((file) => ['--config', file]);
  const collector = spawn(join(installDirectory, 'otelcol'), args, { stdio: ['ignore', 'pipe', 'pipe'] });
  let log = '';
  for (const output of [collector.stdout, collector.stderr])
    output.on('data', (text: Buffer) => (log += text.toString()));
  const exited = once(collector, 'exit');
  const stop = async (signal: 'SIGTERM' | 'SIGKILL'): Promise<string> => {
    collector.kill(signal);
    await exited;
    return log;
  };
  onTestFinished(async () => void (await stop('SIGKILL')));
  const url = `http://127.0.0.1:${port}`;
  await eventually('the Collector', async () => (await fetch(url).catch(() => null)) !== null, { timeoutMs: 60_000 });
  return { url, stop, getLog: () => log };
}

async function waitForSpans(node: TestNode): Promise<void> {
  await eventually(
    'the spans',
    async () => {
      const response = await fetch(`${node.url}/jaeger/api/services`);
      const { data } = (await response.json()) as JsonMap;
      return ['frontend', 'payment', 'café/支付 +%'].every((name) => (data as string[]).includes(name));
    },
    { timeoutMs: 60_000 },
  );
}

const record = { trace: 'collected', span: 'pay', eventName: 'order.paid', body: 'receipt 7' };

async function waitForRecord(node: TestNode): Promise<void> {
  const url = `${node.url}/api/v1/traces/${deriveTraceId(record.trace)}/logs`;
  await eventually('the log record', async () => (await (await fetch(url)).text()).includes(record.body), {
    timeoutMs: 60_000,
  });
}

test('the Collector forwards spans and log records to Quorate', async ({ skip }) => {
  const installDirectory = await installCollector(skip);
  const node = await startNode();
  const port = await allocatePort();
  const [settings] = writeDocumentedSettings(port, node.grpcAddress);
  const collector = await startCollector(installDirectory, [settings], port);
  await sendRecordedSpans(collector.url, computeShiftSeconds());
  await sendLogs(collector.url, [record]);
  await waitForSpans(node);
  await waitForRecord(node);
  const log = await collector.stop('SIGTERM');
  expect(log).toContain('Shutdown complete');
  expect(log.split('\n').filter((line) => /\t(?:error|warn)\t/.test(line))).toEqual([]);
});

test.for(['node', 'gateway'])(
  "the Collector and Grafana's data source settings select a tenant on a %s",
  async (server, { skip }) => {
    const installDirectory = await installCollector(skip);
    const auth = writeAuthFile(join(directory, 'auth.json'), {
      tokens: [createTokenEntry('team', ['read', 'write'], { tenants: ['production', 'staging'] })],
    });
    const node = await TestNode.start({ auth });
    onTestFinished(() => node.stop());
    const gateway = await TestGateway.start({ members: [node.url], auth });
    onTestFinished(() => gateway.stop());
    const { url, grpcAddress } = server === 'node' ? node : gateway;
    const findDocumented = (page: string, pattern: RegExp): string =>
      pattern.exec(readFileSync(new URL(`../../docs/${page}`, import.meta.url), 'utf8'))?.[1] ?? 'missing';

    const port = await allocatePort();
    const [settings] = writeDocumentedSettings(port, grpcAddress);
    const tenantSettings = join(directory, 'tenant.yaml');
    const exporterHeaders = findDocumented('integrations.md', /`(headers: \{.*?X-Scope-OrgID.*?)`/);
    writeFileSync(
      tenantSettings,
      `exporters: { otlp_grpc: { ${exporterHeaders.replace('TOKEN', deriveTestToken('team'))} } }`,
    );
    const collector = await startCollector(installDirectory, [settings, tenantSettings], port);
    const startNs = toNs(Date.now());
    await sendSpans(collector.url, [{ trace: record.trace, id: record.span, startNs, endNs: startNs + 1_000n }]);
    await sendLogs(collector.url, [record]);
    // The Collector flushes its queue on shutdown.
    expect(await collector.stop('SIGTERM')).not.toMatch(/\t(?:error|warn)\t/);

    // Grafana is not installed. Its proxy adds the configured headers to requests such as these.
    const headerName = findDocumented('grafana.md', /`httpHeaderName2: (.*?)`/);
    const traceId = deriveTraceId(record.trace);
    for (const [tenants, isVisible] of [
      [findDocumented('grafana.md', /`httpHeaderValue2: (.*?)`/), true],
      ['staging|production', true],
      ['staging', false],
    ] as const)
      for (const [path, expected] of [
        [`/tempo/api/v2/traces/${traceId}`, record.eventName],
        [`/tempo/api/search?q=${encodeURIComponent('{}')}`, traceId.replace(/^0+/, '')],
        ['/tempo/api/v2/search/tag/resource.service.name/values', 'shop'],
      ] as const) {
        const response = await fetch(url + path, { headers: { ...asClient('team'), [headerName]: tenants } });
        expect((await response.text()).includes(expected), `${tenants} ${path}`).toBe(isVisible);
      }
  },
);

test('the persistent queue preserves spans while no node is reachable, even if the Collector is killed', async ({
  skip,
}) => {
  const installDirectory = await installCollector(skip);
  const [port, proxyPort] = [await allocatePort(), await allocatePort()];
  const files = writeDocumentedSettings(port, `127.0.0.1:${proxyPort}`);
  const killed = await startCollector(installDirectory, files, port);
  await sendRecordedSpans(killed.url, computeShiftSeconds());
  await sendLogs(killed.url, [record]);
  await killed.stop('SIGKILL');

  const node = await startNodeBehind(proxyPort);
  const collector = await startCollector(installDirectory, files, port);
  await waitForSpans(node);
  await waitForRecord(node);
  await collector.stop('SIGTERM');
});

test.for(['memory', 'persistent'])(
  'the %s queue delivers a backlog that exceeds the request size limit',
  async (queue, { skip }) => {
    const installDirectory = await installCollector(skip);
    const [port, proxyPort] = [await allocatePort(), await allocatePort()];
    const files = writeDocumentedSettings(port, `127.0.0.1:${proxyPort}`).slice(0, queue === 'memory' ? 1 : 2);
    const collector = await startCollector(installDirectory, files, port);
    const startNs = toNs(Date.now());
    const values = { prompt: 'You are a support agent. '.repeat(4_000) };
    const traces: string[] = [];
    const send = async (count: number): Promise<void> => {
      const batch = Array.from({ length: count }, (_, index) => `call-${traces.length + index}`);
      traces.push(...batch);
      await sendSpans(
        collector.url,
        batch.map((trace) => ({ trace, id: 'chat', startNs, endNs: startNs, values })),
      );
    };
    // Batches grow once all ten senders are retrying. Each pause lets the Collector flush to another sender.
    for (let sender = 0; sender < 13; sender++) await send(1).then(() => sleep(400));
    for (let batch = 0; batch < 16; batch++) await send(50);

    const node = await startNodeBehind(proxyPort);
    for (const trace of traces)
      await eventually(
        trace,
        async () => {
          expect(collector.getLog()).not.toContain('dropped_items');
          const response = await fetch(`${node.url}/api/v1/traces/${deriveTraceId(trace)}`);
          return (await response.text()).includes(values.prompt);
        },
        { timeoutMs: 120_000, intervalMs: 500 },
      );
  },
);
