/**
 * What a gateway adds. While exports come in through it at half of its peak, pairs of exports measure the time: one to a node,
 * and one through the gateway. The difference inside a pair hardly depends on other work of the machine.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { HttpClient } from '../../test/support/http.ts';
import { smallExport } from '../../test/support/otlp-workload.ts';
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

/** Medians of the pairs, in ms. */
interface Round {
  readonly direct: number;
  readonly through: number;
  readonly added: number;
  /** CPU time of the gateway, in us. */
  readonly cpuUsPerSpan: number;
}

export interface GatewayResult {
  readonly peakBytesPerSecond: number;
  readonly rounds: readonly Round[];
}

/** Of the exports whose time is taken. */
const pairSpans = 50;
const pairEveryMs = 20;
const barMs = 3;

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
    const measured: Round[] = [];
    const pid = gateway.process?.pid ?? 0;
    for (let round = 1; round <= rounds; round += 1) {
      logProgress(`round ${round} of ${rounds}: ${formatFigure(peakBytesPerSecond / 2e6)} MB/s through the gateway`);
      const before = readCpuUs(pid);
      const ending = new AbortController();
      const [{ spansAcked }, pairs] = await Promise.all([
        generator.run({ seconds, ...openLoop(peakBytesPerSecond / 2) }).finally(() => ending.abort()),
        takePairs(clients, new SeededRandom(round), ending.signal),
      ]);
      const median = (read: (pair: Pair) => number): number => percentile(pairs.map(read), 0.5);
      measured.push({
        direct: median(({ direct }) => direct),
        through: median(({ through }) => through),
        added: median(({ direct, through }) => through - direct),
        cpuUsPerSpan: (readCpuUs(pid) - before) / (spansAcked + pairs.length * pairSpans),
      });
    }
    return { peakBytesPerSecond, rounds: measured };
  } finally {
    generator.stop();
    for (const client of [...clients.direct, clients.through]) client.close();
    await gateway.stop();
  }
}

/** ms. */
interface Pair {
  readonly direct: number;
  readonly through: number;
}

async function takePairs(
  { direct, through }: { readonly direct: readonly HttpClient[]; readonly through: HttpClient },
  random: SeededRandom,
  signal: AbortSignal,
): Promise<Pair[]> {
  const pairs: Pair[] = [];
  const timeOf = async (client: HttpClient): Promise<number> => {
    const { body } = smallExport(random, { spans: pairSpans });
    const sinceMs = performance.now();
    const status = await postExport(client, body, 15_000);
    return status === 200 ? performance.now() - sinceMs : Number.NaN;
  };
  while (!signal.aborted) {
    const node = random.pick(direct);
    // The first of a pair is now the one and now the other.
    const isDirectFirst = pairs.length % 2 === 0;
    const first = await timeOf(isDirectFirst ? node : through);
    const second = await timeOf(isDirectFirst ? through : node);
    pairs.push(isDirectFirst ? { direct: first, through: second } : { direct: second, through: first });
    await delay(random.between(0, 2 * pairEveryMs));
  }
  return pairs.filter((pair) => Number.isFinite(pair.direct + pair.through));
}

export function renderGateway({ peakBytesPerSecond, rounds }: GatewayResult): string[] {
  const all = (read: (round: Round) => number): RoundStats => summarizeRounds(rounds.map(read));
  const added = all((round) => round.added);
  const row = [
    formatRoundStats(all(({ direct }) => direct)),
    formatRoundStats(all(({ through }) => through)),
    formatRoundStats(added),
    formatVerdict(added.median < barMs),
    formatRoundStats(all(({ cpuUsPerSpan }) => cpuUsPerSpan)),
  ];
  const head = ['ack ms, to a node', 'through the gateway', `added (bar ${barMs})`, '', 'CPU us a span of the gateway'];
  return [
    `A gateway at half of its peak, which is ${formatFigure(peakBytesPerSecond / 1e6)} MB/s; medians of pairs of exports:`,
    ...formatTable(head, [row]),
  ];
}
