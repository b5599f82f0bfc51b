/**
 * `make exporter-retries`: reports how many spans the official exporters lose when a node is busy, when it restarts,
 * and during two minutes without a quorum. All exporters run concurrently against a single node. The output is the data
 * for the table in docs/integrations.md. It depends on third-party retry timing and on the machine's load, so it is not a test.
 */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { TestCluster } from '../support/cluster.ts';
import type { JsonMap } from '../support/corpus.ts';
import { exporterApps } from './exporter-apps.ts';
import { emulatedExporters, runEmulatedExporter } from './emulated-exporters.ts';

/** Time for the slowest application to start. */
const warmUpMs = 15_000;
// The schedule, in seconds after the warm-up.
const restartSecond = 12;
const burstSecond = 30;
const outageSecond = 50;
const outageSeconds = 120;
const spans = outageSecond + outageSeconds + 20;

/** Exporters that do not retry, or that give up before a node can restart. */
const knownLossy = [
  ...['.NET (emulated)', 'C++ (emulated)', 'PHP (emulated)'],
  ...['JavaScript, grpc', 'Rust, grpc', 'Rust, http/protobuf'],
];

await using cleanup = new AsyncDisposableStack();

const sha256 = (text: string): string => createHash('sha256').update(text).digest('hex');

/** Gives each application its own rate-limited token, whose limit the burst exceeds for a few seconds. */
function createAuthJson(names: readonly string[]): string {
  const tokens = names.map((name) => ({
    name,
    sha256: sha256(name),
    roles: ['write'],
    bytesPerSecond: '1MB',
    burstBytes: '1MB',
  }));
  return JSON.stringify({ tokens, anonymous: ['read', 'metrics', 'admin'] });
}

interface Target {
  readonly url: string;
  readonly grpc: string;
  /** Used as both the token and the service name. */
  readonly client: string;
}

interface Sender {
  readonly name: string;
  readonly run: (target: Target, startMs: number) => Promise<void>;
}

const toClientName = (name: string): string => name.replaceAll(/[^\w.]+/g, '-');

async function runApp(
  [program, ...args]: readonly [string, ...string[]],
  protocol: string,
  { url, grpc, client }: Target,
  startMs: number,
): Promise<void> {
  const env = {
    ...process.env,
    START: String(startMs),
    SPANS: String(spans),
    BURST: String(burstSecond),
    OTEL_SERVICE_NAME: client,
    OTEL_TRACES_EXPORTER: 'otlp',
    OTEL_METRICS_EXPORTER: 'none',
    OTEL_LOGS_EXPORTER: 'none',
    OTEL_BSP_SCHEDULE_DELAY: '500',
    OTEL_EXPORTER_OTLP_TRACES_PROTOCOL: protocol,
    OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: protocol === 'grpc' ? `http://${grpc}` : url,
    OTEL_EXPORTER_OTLP_HEADERS: `authorization=Bearer%20${client}`,
  };
  const app = spawn(program, args, { env, stdio: 'ignore' });
  cleanup.defer(() => void app.kill('SIGKILL'));
  await once(app, 'exit');
}

const missing: string[] = [];
const senders: Sender[] = emulatedExporters.map((exporter) => ({
  name: `${exporter.language} (emulated)`,
  run: async ({ url, client }, startMs) =>
    runEmulatedExporter(exporter, { url, token: client, service: client }, { startMs, spans, burst: burstSecond }),
}));
for (const { language, protocols, prepare } of exporterApps) {
  const command = await prepare((reason) => {
    throw new Error(reason);
  }).catch((error: unknown) => void missing.push(`${language}: ${String(error)}`));
  if (command === undefined) continue;
  for (const protocol of protocols)
    senders.push({
      name: `${language}, ${protocol}`,
      run: (target, startMs) => runApp(command, protocol, target, startMs),
    });
}

const directory = mkdtempSync(join(tmpdir(), 'quorate-exporters-'));
cleanup.defer(() => rmSync(directory, { recursive: true }));
const auth = join(directory, 'auth.json');
writeFileSync(auth, createAuthJson(senders.map(({ name }) => toClientName(name))));
const cluster = await TestCluster.start({ settings: { QUORATE_AUTH: auth } });
cleanup.defer(async () => cluster.stop());
const [node, ...others] = cluster.nodes;
if (node === undefined) throw new Error('no node');

const startMs = Date.now() + warmUpMs;
const sleepUntil = async (second: number): Promise<void> => sleep(startMs + second * 1_000 - Date.now());
const running = senders.map(async ({ name, run }) =>
  run({ url: `${node.http}/v1/traces`, grpc: node.grpc, client: toClientName(name) }, startMs),
);

await sleepUntil(restartSecond);
await node.stop();
await node.start();
await sleepUntil(outageSecond);
for (const other of others) await other.kill('SIGSTOP');
await sleepUntil(outageSecond + outageSeconds);
for (const other of others) await other.kill('SIGCONT');
await Promise.all(running);

const rows = await Promise.all(
  senders.map(async ({ name }) => {
    const response = await fetch(`${node.http}/jaeger/api/services/${toClientName(name)}/operations`);
    const stored = new Set(((await response.json()) as JsonMap)['data'] as string[]);
    const countLost = (from: number, to: number): number =>
      Array.from({ length: to - from }, (_, n) => `s${from + n}`).filter((span) => !stored.has(span)).length;
    return {
      name,
      restart: countLost(0, burstSecond - 5),
      busy: countLost(burstSecond - 5, outageSecond - 10),
      outage: countLost(outageSecond - 10, spans),
    };
  }),
);
const table = rows.map(({ name, restart, busy, outage }) => `| ${name} | ${busy} | ${restart} | ${outage} |`);
console.log(
  ['| exporter | busy | restart | 120 s without a majority |', '| --- | --- | --- | --- |', ...table, ...missing].join(
    '\n',
  ),
);

const lossy = rows.filter(({ restart, busy }) => restart + busy > 0).map(({ name }) => name);
console.log(
  `\nUnexpected loss while busy or restarting: ${lossy.filter((name) => !knownLossy.includes(name)).join('; ') || 'none'}`,
);
