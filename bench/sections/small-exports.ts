/**
 * Measures CPU time per export by export size: directly to the nodes, and through a gateway, whose CPU time is included. The
 * baseline is an OpenTelemetry Collector that decodes and drops (see collector/). The targets alternate in short phases, so
 * that background load affects them equally.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { freePort } from '../../cluster/local-ports.ts';
import { logProgress } from '../harness/command-line.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { readCpuUs } from '../harness/measure.ts';
import type { RunOptions } from '../harness/phases.ts';
import { startGateway } from '../harness/testbed.ts';
import { summarizeRatios, summarizeRounds } from '../harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable } from '../harness/table.ts';
import { LoadGenerator } from '../load/generator.ts';
import { closedLoop } from '../load/load-messages.ts';

type Name = 'Quorate' | 'gateway' | 'Collector';

/** us of CPU an export, for each round. */
export interface SmallExportsCell {
  readonly spans: number;
  readonly inFlight: number;
  readonly cpuUs: Readonly<Partial<Record<Name, readonly number[]>>>;
}

interface Server {
  readonly name: Name;
  readonly pids: readonly number[];
  readonly urls: readonly string[];
  readonly generator: LoadGenerator;
}

/** At most so many times the CPU time of the Collector. */
const bars: Readonly<Record<string, number>> = { '1x16': 4, '1x128': 2, '50x16': 2, '50x128': 1.2, '512x16': 1.5 };
const sizes = [1, 50, 512];
const inFlights = [1, 16, 128];
const host = '127.0.0.1';
const startPatienceMs = 20_000;
/** A Node.js process that has just started takes twice the CPU time, until V8 has optimised its code. */
const warmUp = { firstSeconds: 40, seconds: 5, inFlight: 16 } as const;
/** Before each phase: a server that has waited for its turn has cold caches. */
const runUpSeconds = 0.7;

export async function measureSmallExports(
  quorate: QuorateUnderTest,
  { rounds, seconds }: RunOptions,
): Promise<SmallExportsCell[]> {
  const own = quorate.cluster.nodes.map(({ http }) => http);
  const servers: Server[] = [];
  const gateway = await startGateway(['--members', own.join()]);
  let collector: ChildProcess | undefined;
  try {
    const pids = (): number[] => quorate.servers.map(({ pid }) => pid);
    servers.push(serverOf('Quorate', own, pids));
    servers.push(serverOf('gateway', [gateway.http], () => [...pids(), gateway.process?.pid ?? 0]));
    if (spawnSync('otelcol', ['--version']).error === undefined) {
      const port = await freePort();
      collector = await startCollector(port);
      servers.push(serverOf('Collector', [`http://${host}:${port}`], () => [collector?.pid ?? 0]));
    } else
      logProgress(
        'the Collector is missing, so its column stays empty: build it as bench/sections/collector/build.yaml says, and put otelcol into the PATH',
      );
    const cells: SmallExportsCell[] = [];
    for (const spans of sizes) {
      for (const [place, server] of servers.entries()) await prepare(server, spans, place);
      for (const inFlight of inFlights) {
        logProgress(`${spans} spans an export, ${inFlight} in flight`);
        const cost: Partial<Record<Name, number[]>> = {};
        for (let round = 0; round < rounds; round += 1) {
          for (const server of round % 2 === 0 ? servers : servers.toReversed())
            (cost[server.name] ??= []).push(await costOf(server, { spans, inFlight, seconds }));
        }
        cells.push({ spans, inFlight, cpuUs: cost });
      }
    }
    return cells;
  } finally {
    for (const { generator } of servers) generator.stop();
    collector?.kill('SIGKILL');
    await gateway.stop();
  }
}

const serverOf = (name: Name, urls: readonly string[], pids: () => readonly number[]): Server => ({
  name,
  urls,
  get pids() {
    return pids();
  },
  generator: new LoadGenerator(),
});

async function prepare({ name, generator, urls }: Server, spansPerBatch: number, place: number): Promise<void> {
  const nodes = urls.map((http) => ({ http, grpc: new URL(http).host }));
  const seed = 100_000 + 10 * spansPerBatch + place;
  await generator.setUp({
    target: { kind: 'quorate', nodes, credentials: null },
    batches: Math.max(32, Math.round(8_192 / spansPerBatch)),
    spansPerBatch,
    seed,
  });
  const { inFlight } = warmUp;
  const seconds = spansPerBatch === sizes[0] && name !== 'Collector' ? warmUp.firstSeconds : warmUp.seconds;
  await generator.run({ seconds, ...closedLoop(inFlight) });
}

async function costOf(
  { generator, pids }: Server,
  { spans, inFlight, seconds }: { readonly spans: number; readonly inFlight: number; readonly seconds: number },
): Promise<number> {
  const cpu = (): number => pids.reduce((sum, pid) => sum + readCpuUs(pid), 0);
  const order = { seconds, ...closedLoop(inFlight) };
  await generator.run({ ...order, seconds: runUpSeconds });
  const before = cpu();
  const { spansAcked } = await generator.run(order);
  return ((cpu() - before) * spans) / spansAcked;
}

/** Resolves once the Collector listens. It is killed when this process exits, at the latest. */
async function startCollector(port: number): Promise<ChildProcess> {
  const config = join(import.meta.dirname, 'collector', 'receive-and-drop.yaml');
  const child = spawn('otelcol', ['--config', config], { env: { ...process.env, PORT: String(port) } });
  process.once('exit', () => child.kill('SIGKILL'));
  let said = '';
  child.stdout?.resume();
  child.stderr?.on('data', (text: Buffer) => (said = `${said}${text.toString()}`.slice(-2_000)));
  const untilMs = performance.now() + startPatienceMs;
  while (!(await listens(port))) {
    if (child.exitCode !== null || performance.now() > untilMs)
      throw new Error(`${child.spawnfile} does not start: ${said}`);
    await delay(50);
  }
  return child;
}

const listens = (port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect({ port, host }, () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', () => resolve(false));
  });

export function renderSmallExports(cells: readonly SmallExportsCell[]): string[] {
  const rows = cells.map(({ spans, inFlight, cpuUs: { Quorate = [], gateway = [], Collector = [] } }) => {
    const bar = bars[`${spans}x${inFlight}`];
    const ratio = summarizeRatios(Quorate, Collector).median;
    const verdict = bar === undefined || Number.isNaN(ratio) ? '' : formatVerdict(ratio <= bar);
    return [
      `${spans} ${spans === 1 ? 'span' : 'spans'}, ${inFlight} in flight`,
      ...[Collector, gateway, Quorate].map((rounds) =>
        rounds.length === 0 ? '' : formatFigure(summarizeRounds(rounds).median),
      ),
      Number.isNaN(ratio) ? '' : formatFigure(ratio),
      bar === undefined ? '' : String(bar),
      verdict,
    ];
  });
  const head = ['CPU us an export', 'Collector', 'through a gateway', 'Quorate', 'Quorate : Collector', 'bar', ''];
  return formatTable(head, rows);
}
