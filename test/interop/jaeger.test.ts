/** A stock Jaeger with Quorate as its storage backend. Spans are written over OTLP and queried through Jaeger's API. */
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { type JsonMap, computeShiftSeconds, sendRecordedSpans } from '../support/corpus.ts';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { eventually } from '../support/quorate-client.ts';
import { install } from './install.ts';

const module = 'github.com/jaegertracing/jaeger/cmd/jaeger';
const version = '1.76.0';

let node: TestNode;
let directory: string;
beforeAll(async () => {
  node = await TestNode.start();
  directory = mkdtempSync(join(tmpdir(), 'quorate-jaeger-'));
});
afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true });
});

/** The configuration from docs/integrations.md, with the given ports. */
const createConfig = (ports: { readonly otlp: number; readonly http: number; readonly grpc: number }): string => `
service:
  extensions: [jaeger_storage, jaeger_query]
  pipelines:
    traces: { receivers: [otlp], exporters: [jaeger_storage_exporter] }
  telemetry: { metrics: { level: none }, logs: { level: warn } }
extensions:
  jaeger_storage:
    backends:
      quorate:
        grpc:
          endpoint: ${node.grpcAddress}
          tls: { insecure: true }
  jaeger_query:
    storage: { traces: quorate }
    http: { endpoint: 127.0.0.1:${ports.http} }
    grpc: { endpoint: 127.0.0.1:${ports.grpc} }
receivers:
  otlp: { protocols: { http: { endpoint: 127.0.0.1:${ports.otlp} } } }
exporters:
  jaeger_storage_exporter: { trace_storage: quorate }
`;

test('a stock Jaeger stores traces in Quorate and queries them', async ({ skip }) => {
  const installDirectory = await install(
    {
      name: `jaeger-${version}`,
      command: 'sh',
      // Plain `go install` rejects modules whose go.mod has replace directives, as this one does.
      args: ['-c', `go mod init peer && go get -tool ${module}@v${version} && GOBIN=$PWD go install tool`],
      // Jaeger has two thousand packages to compile.
      timeoutMs: 900_000,
    },
    skip,
  );
  const ports = { otlp: await allocatePort(), http: await allocatePort(), grpc: await allocatePort() };
  const file = join(directory, 'jaeger.yaml');
  writeFileSync(file, createConfig(ports));
  const jaeger = spawn(join(installDirectory, 'jaeger'), ['--config', file], {
    // By default, Jaeger sends traces of its own queries to localhost:4317.
    env: { ...process.env, OTEL_TRACES_SAMPLER: 'always_off' },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let log = '';
  for (const output of [jaeger.stdout, jaeger.stderr]) output.on('data', (text: Buffer) => (log += text.toString()));
  try {
    const url = `http://127.0.0.1:${ports.http}/api`;
    const query = async (path: string): Promise<readonly JsonMap[]> => {
      const response = await fetch(url + path);
      expect(response.status, `${path}\n${log}`).toBe(200);
      return ((await response.json()) as { readonly data: readonly JsonMap[] }).data;
    };
    await eventually('Jaeger', async () => (await fetch(`${url}/services`).catch(() => null))?.status === 200, {
      timeoutMs: 60_000,
    });
    // Jaeger waits for the storage before it acknowledges.
    await sendRecordedSpans(`http://127.0.0.1:${ports.otlp}`, computeShiftSeconds());
    expect(await query('/services')).toEqual(expect.arrayContaining(['frontend', 'payment', 'café/支付 +%']));
    expect(await query('/services/frontend/operations')).toEqual(expect.arrayContaining(['GET /checkout', 'POST']));
    const traces = await query('/traces?service=frontend&operation=GET%20%2Fcheckout&limit=20');
    expect(traces.map(({ traceID }) => traceID as string).toSorted()).toEqual([
      '01a0000000000000000000000000001a',
      '01b0000000000000000000000000001b',
      '02a0000000000000000000000000002a',
    ]);
    const tags = encodeURIComponent('{"user.id":"u-17"}');
    expect(await query(`/traces?service=frontend&tags=${tags}&minDuration=200ms&limit=20`)).toHaveLength(1);
    const [trace] = await query('/traces/02a0000000000000000000000000002a');
    expect(trace?.['spans']).toHaveLength(3);
    expect(await query('/dependencies?endTs=' + String(Date.now() + 60_000))).toEqual(
      expect.arrayContaining([expect.objectContaining({ parent: 'frontend', child: 'checkout' })]),
    );
    expect((await fetch(`${url}/traces/abcdef`)).status).toBe(404);
    // This Jaeger is built without its UI.
    const warnings = log.split('\n').filter((line) => /\t(?:error|warn)\t/.test(line) && !line.includes('ui assets'));
    expect(warnings).toEqual([]);
  } finally {
    jaeger.kill('SIGKILL');
  }
});
