/**
 * Measures the latency that a gateway adds at half its peak load. Probe exports are sent in pairs, one directly to a
 * node and one through the gateway, because the difference within a pair is largely independent of background load.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { HttpClient } from '../../test/support/http.ts';
import { createSmallExport } from '../../test/support/otlp-workload.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { postExport, withBackground } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';
import { getPid, startCpuMeter } from '../harness/measure.ts';
import type { SharedClusterContext } from '../harness/section-context.ts';
import { startGateway } from '../harness/testbed.ts';
import { percentile, median } from '../harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable, formatRounds } from '../harness/table.ts';
import { LoadGenerator } from '../load/generator.ts';
import { openLoop, peakLoad, spansPerBatch, toGatewayTarget } from '../load/load-messages.ts';

/** The latencies of one export sent directly to a node and one sent through the gateway, in milliseconds. */
interface Pair {
  readonly direct: number;
  readonly through: number;
}

/** Medians over all pairs. */
interface Round extends Pair {
  /** The difference within a pair. */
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

export async function measureGateway({ quorate, rounds, seconds }: SharedClusterContext): Promise<GatewayResult> {
  const urls = quorate.cluster.nodes.map((node) => node.http);
  logProgress('starting a gateway');
  const gateway = await startGateway(['--members', urls.join()]);
  const generator = new LoadGenerator();
  const nodeClients = urls.map((url) => new HttpClient(url));
  const gatewayClient = new HttpClient(gateway.http);
  try {
    await generator.setUp({ target: toGatewayTarget(gateway), batches: 96, spansPerBatch, seed: 24 });
    const peakBytesPerSecond = (await generator.run({ seconds, ...peakLoad })).bytesPerSecond;
    const results: Round[] = [];
    for (let round = 1; round <= rounds; round += 1) {
      logProgress(`round ${round} of ${rounds}: ${formatFigure(peakBytesPerSecond / 2e6)} MB/s through the gateway`);
      const readUsedUs = startCpuMeter([getPid(gateway)]);
      const [pairs, { spansAcked }] = await withBackground(
        (signal) => measurePairs(nodeClients, gatewayClient, new SeededRandom(round), signal),
        () => generator.run({ seconds, ...openLoop(peakBytesPerSecond / 2) }),
      );
      const computeP50 = (read: (pair: Pair) => number): number => percentile(pairs.map(read), 0.5);
      results.push({
        direct: computeP50(({ direct }) => direct),
        through: computeP50(({ through }) => through),
        added: computeP50(({ direct, through }) => through - direct),
        cpuUsPerSpan: readUsedUs() / (spansAcked + pairs.length * probeSpans),
      });
    }
    return { peakBytesPerSecond, rounds: results };
  } finally {
    generator.stop();
    for (const client of [...nodeClients, gatewayClient]) client.close();
    await gateway.stop();
  }
}

async function measurePairs(
  nodeClients: readonly HttpClient[],
  gatewayClient: HttpClient,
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
  const added = rounds.map((round) => round.added);
  const row = [
    formatRounds(rounds.map(({ direct }) => direct)),
    formatRounds(rounds.map(({ through }) => through)),
    formatRounds(added),
    formatVerdict(median(added) < maxAddedMs),
    formatRounds(rounds.map(({ cpuUsPerSpan }) => cpuUsPerSpan)),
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
