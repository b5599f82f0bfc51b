/**
 * Measures CPU time per export by export size: directly to the nodes, and through a gateway, whose CPU time is
 * included. The baseline is an OpenTelemetry Collector that decodes each export and drops it (see collector/). The
 * servers alternate in short phases, so that background load affects them equally.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { pluralize } from '../../src/common/format.ts';
import { logProgress } from '../harness/command-line.ts';
import { getPid, startCpuMeter } from '../harness/measure.ts';
import type { SharedClusterContext } from '../harness/section-context.ts';
import { startGateway } from '../harness/testbed.ts';
import { summarizeRatios } from '../harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable, formatMedian } from '../harness/table.ts';
import { LoadGenerator } from '../load/generator.ts';
import { closedLoop } from '../load/load-messages.ts';

type ServerName = 'Quorate' | 'gateway' | 'Collector';

/** CPU microseconds per export, one value per round. */
export interface SmallExportsResult {
  readonly spans: number;
  readonly inFlight: number;
  readonly cpuUs: Readonly<Partial<Record<ServerName, readonly number[]>>>;
}

interface Server {
  readonly name: ServerName;
  readonly pids: readonly number[];
  readonly urls: readonly string[];
  readonly generator: LoadGenerator;
}

/** Maximum ratio of Quorate's CPU time to the Collector's, keyed by `<spans>x<inFlight>`. */
const maxCpuRatios: Readonly<Record<string, number>> = {
  '1x16': 4,
  '1x128': 2,
  '50x16': 2,
  '50x128': 1.2,
  '512x16': 1.5,
};
const exportSizes = [1, 50, 512];
const concurrencies = [1, 16, 128];
const host = '127.0.0.1';
const startTimeoutMs = 20_000;
/** The first warm-up is long, because a Node.js process uses twice as much CPU until V8 has optimized its code. */
const warmUp = { firstSeconds: 40, seconds: 5, inFlight: 16 } as const;
/** A short warm-up before each phase, because a server that has been idle has cold caches. */
const phaseWarmUpSeconds = 0.7;

export async function measureSmallExports(context: SharedClusterContext): Promise<SmallExportsResult[]> {
  const { quorate, rounds } = context;
  const seconds = Math.ceil(context.seconds / 4);
  const nodeUrls = quorate.cluster.nodes.map(({ http }) => http);
  const servers: Server[] = [];
  const addServer = (name: ServerName, urls: readonly string[], pids: readonly number[]): void => {
    servers.push({ name, urls, pids, generator: new LoadGenerator() });
  };
  const gateway = await startGateway(['--members', nodeUrls.join()]);
  let collector: ChildProcess | undefined;
  try {
    const nodePids = quorate.cluster.nodes.map(getPid);
    addServer('Quorate', nodeUrls, nodePids);
    addServer('gateway', [gateway.http], [...nodePids, getPid(gateway)]);
    if (spawnSync('otelcol', ['--version']).error === undefined) {
      const port = await allocatePort();
      collector = await startCollector(port);
      addServer('Collector', [`http://${host}:${port}`], [collector.pid ?? 0]);
    } else
      logProgress(
        'otelcol was not found, so the Collector column will be empty: build it as described in bench/sections/collector/build.yaml, and add it to the PATH',
      );
    const results: SmallExportsResult[] = [];
    for (const spans of exportSizes) {
      for (const [index, server] of servers.entries()) await warmUpServer(server, spans, index);
      for (const inFlight of concurrencies) {
        logProgress(`${spans} spans per export, ${inFlight} in flight`);
        const cpuUsByServer: Partial<Record<ServerName, number[]>> = {};
        for (let round = 0; round < rounds; round += 1) {
          for (const server of round % 2 === 0 ? servers : servers.toReversed())
            (cpuUsByServer[server.name] ??= []).push(await measureCpuUsPerExport(server, { spans, inFlight, seconds }));
        }
        results.push({ spans, inFlight, cpuUs: cpuUsByServer });
      }
    }
    return results;
  } finally {
    for (const { generator } of servers) generator.stop();
    collector?.kill('SIGKILL');
    await gateway.stop();
  }
}

async function warmUpServer({ name, generator, urls }: Server, spansPerBatch: number, index: number): Promise<void> {
  const nodes = urls.map((http) => ({ http, grpc: new URL(http).host }));
  const seed = 100_000 + 10 * spansPerBatch + index;
  await generator.setUp({
    target: { kind: 'quorate', nodes, credentials: null },
    batches: Math.max(32, Math.round(8_192 / spansPerBatch)),
    spansPerBatch,
    seed,
  });
  const { inFlight } = warmUp;
  const seconds = spansPerBatch === exportSizes[0] && name !== 'Collector' ? warmUp.firstSeconds : warmUp.seconds;
  await generator.run({ seconds, ...closedLoop(inFlight) });
}

async function measureCpuUsPerExport(
  { generator, pids }: Server,
  { spans, inFlight, seconds }: { readonly spans: number; readonly inFlight: number; readonly seconds: number },
): Promise<number> {
  await generator.run({ seconds: phaseWarmUpSeconds, ...closedLoop(inFlight) });
  const readUsedUs = startCpuMeter(pids);
  const { spansAcked } = await generator.run({ seconds, ...closedLoop(inFlight) });
  return (readUsedUs() * spans) / spansAcked;
}

/** Resolves once the Collector listens. It is killed when this process exits, at the latest. */
async function startCollector(port: number): Promise<ChildProcess> {
  const config = join(import.meta.dirname, 'collector', 'receive-and-drop.yaml');
  const child = spawn('otelcol', ['--config', config], { env: { ...process.env, PORT: String(port) } });
  process.once('exit', () => child.kill('SIGKILL'));
  let stderrTail = '';
  child.stdout?.resume();
  child.stderr?.on('data', (text: Buffer) => (stderrTail = `${stderrTail}${text.toString()}`.slice(-2_000)));
  const deadlineMs = performance.now() + startTimeoutMs;
  while (!(await isListening(port))) {
    if (child.exitCode !== null || performance.now() > deadlineMs)
      throw new Error(`${child.spawnfile} failed to start: ${stderrTail}`);
    await delay(50);
  }
  return child;
}

const isListening = (port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect({ port, host }, () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', () => resolve(false));
  });

export function renderSmallExports(results: readonly SmallExportsResult[]): string[] {
  const rows = results.map(({ spans, inFlight, cpuUs: { Quorate = [], gateway = [], Collector = [] } }) => {
    const maxRatio = maxCpuRatios[`${spans}x${inFlight}`];
    const ratio = summarizeRatios(Quorate, Collector).median;
    const verdict = maxRatio === undefined || Number.isNaN(ratio) ? '' : formatVerdict(ratio <= maxRatio);
    return [
      `${pluralize(spans, 'span')}, ${inFlight} in flight`,
      ...[Collector, gateway, Quorate].map((rounds) => (rounds.length === 0 ? '' : formatMedian(rounds))),
      Number.isNaN(ratio) ? '' : formatFigure(ratio),
      maxRatio === undefined ? '' : String(maxRatio),
      verdict,
    ];
  });
  const header = [
    'CPU us per export',
    'Collector',
    'through a gateway',
    'Quorate',
    'Quorate / Collector',
    'target',
    '',
  ];
  return formatTable(header, rows);
}
