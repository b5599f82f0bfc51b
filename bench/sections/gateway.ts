/**
 * Measures the latency that a gateway adds at half its peak load. Probe exports are sent in pairs, one directly to a
 * node and one through the gateway, because the difference within a pair is largely independent of background load.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { HttpClient } from '../../test/support/http.ts';
import { createSmallExport } from '../../test/support/otlp-workload.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { logProgress } from '../harness/command-line.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { readCpuUs } from '../harness/measure.ts';
import type { RunOptions } from '../harness/phases.ts';
import { startGateway } from '../harness/testbed.ts';
import { percentile, type RoundStats, summarizeRounds } from '../harness/statistics.ts';
import { formatFigure, formatRoundStats, formatVerdict, formatTable } from '../harness/table.ts';
import { LoadGenerator } from '../load/generator.ts';
import { openLoop, peakLoad, spansPerBatch } from '../load/load-messages.ts';
import { postExport } from '../load/sender.ts';

/**
 * Medians over all pairs, in milliseconds: latency directly to a node, latency through the gateway, and their
 * difference.
 */
interface Round {
  readonly direct: number;
  readonly through: number;
  readonly added: number;
  /** CPU time of the gateway alone. */
  readonly cpuUsPerSpan: number;
}

export interface GatewayResult {
  readonly peakBytesPerSecond: number;
  readonly rounds: readonly Round[];
}

/** Spans per probe export. */
const probeSpans = 50;
const pairIntervalMs = 20;
const maxAddedMs = 3;

export async function measureGateway(
  quorate: QuorateUnderTest,
  { rounds, seconds }: RunOptions,
): Promise<GatewayResult> {
  const urls = quorate.cluster.nodes.map((node) => node.http);
  logProgress('starting a gateway');
  const gateway = await startGateway(['--members', urls.join()]);
  const generator = new LoadGenerator();
  const clients = { direct: urls.map((url) => new HttpClient(url)), through: new HttpClient(gateway.http) };
  try {
    await generator.setUp({
      target: { kind: 'quorate', nodes: [{ http: gateway.http, grpc: gateway.grpc }], credentials: null },
      batches: 96,
      spansPerBatch,
      seed: 24,
    });
    const peak = await generator.run({ seconds, ...peakLoad });
    const { bytesPerSecond: peakBytesPerSecond } = peak;
    const results: Round[] = [];
    const pid = gateway.process?.pid ?? 0;
    for (let round = 1; round <= rounds; round += 1) {
      logProgress(`round ${round} of ${rounds}: ${formatFigure(peakBytesPerSecond / 2e6)} MB/s through the gateway`);
      const startCpuUs = readCpuUs(pid);
      const controller = new AbortController();
      const [{ spansAcked }, pairs] = await Promise.all([
        generator.run({ seconds, ...openLoop(peakBytesPerSecond / 2) }).finally(() => controller.abort()),
        measurePairs(clients, new SeededRandom(round), controller.signal),
      ]);
      const median = (read: (pair: Pair) => number): number => percentile(pairs.map(read), 0.5);
      results.push({
        direct: median(({ direct }) => direct),
        through: median(({ through }) => through),
        added: median(({ direct, through }) => through - direct),
        cpuUsPerSpan: (readCpuUs(pid) - startCpuUs) / (spansAcked + pairs.length * probeSpans),
      });
    }
    return { peakBytesPerSecond, rounds: results };
  } finally {
    generator.stop();
    for (const client of [...clients.direct, clients.through]) client.close();
    await gateway.stop();
  }
}

/** The latencies of one export sent directly to a node and one sent through the gateway, in milliseconds. */
interface Pair {
  readonly direct: number;
  readonly through: number;
}

async function measurePairs(
  {
    direct: nodeClients,
    through: gatewayClient,
  }: { readonly direct: readonly HttpClient[]; readonly through: HttpClient },
  random: SeededRandom,
  signal: AbortSignal,
): Promise<Pair[]> {
  const pairs: Pair[] = [];
  const timeExport = async (client: HttpClient): Promise<number> => {
    const { body } = createSmallExport(random, { spans: probeSpans });
    const startedMs = performance.now();
    const status = await postExport(client, body, 15_000);
    return status === 200 ? performance.now() - startedMs : Number.NaN;
  };
  while (!signal.aborted) {
    const node = random.pick(nodeClients);
    // Alternate which export of the pair goes first.
    const isDirectFirst = pairs.length % 2 === 0;
    const firstMs = await timeExport(isDirectFirst ? node : gatewayClient);
    const secondMs = await timeExport(isDirectFirst ? gatewayClient : node);
    pairs.push(isDirectFirst ? { direct: firstMs, through: secondMs } : { direct: secondMs, through: firstMs });
    await delay(random.between(0, 2 * pairIntervalMs));
  }
  return pairs.filter((pair) => Number.isFinite(pair.direct + pair.through));
}

export function renderGateway({ peakBytesPerSecond, rounds }: GatewayResult): string[] {
  const summarize = (read: (round: Round) => number): RoundStats => summarizeRounds(rounds.map(read));
  const added = summarize((round) => round.added);
  const row = [
    formatRoundStats(summarize(({ direct }) => direct)),
    formatRoundStats(summarize(({ through }) => through)),
    formatRoundStats(added),
    formatVerdict(added.median < maxAddedMs),
    formatRoundStats(summarize(({ cpuUsPerSpan }) => cpuUsPerSpan)),
  ];
  const header = [
    'ack ms, direct to a node',
    'through the gateway',
    `added ms (target < ${maxAddedMs})`,
    '',
    'gateway CPU us per span',
  ];
  return [
    `Gateway at half of its peak throughput of ${formatFigure(peakBytesPerSecond / 1e6)} MB/s; medians of paired exports:`,
    ...formatTable(header, [row]),
  ];
}
