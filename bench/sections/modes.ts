/**
 * Compares mode AP with mode CP under the same open load, on the same cluster. The modes take turns, so that other work on
 * the machine affects both. In AP it also samples the age of the oldest span that only one node has: the replication lag.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { HttpClient } from '../../test/support/http.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { type Phase, type RunOptions, runPhase } from '../harness/phases.ts';
import { summarizeLatency, type LatencyStats, summarizeRatios, summarizeRounds } from '../harness/statistics.ts';
import { formatFigure, formatRoundStats, formatVerdict, formatTable } from '../harness/table.ts';
import { openLoop, spansPerBatch } from '../load/load-messages.ts';

/** The phases of one load, round by round. */
export interface ModesResult {
  readonly bytesPerSecond: number;
  readonly cp: readonly Phase[];
  readonly ap: readonly Phase[];
  /** ms, over all rounds and nodes. */
  readonly lag: LatencyStats;
}

const offered = [5e6, 15e6];
/** Each sample costs the nodes a request, which counts as their CPU time. */
const lagEveryMs = 250;
const settleSeconds = 1;
const bars = { ack: 0.7, cpu: 1.3, lagP99Ms: 1_000 } as const;

export async function measureModes(quorate: QuorateUnderTest, { rounds, seconds }: RunOptions): Promise<ModesResult[]> {
  await quorate.setBatchSize(spansPerBatch);
  const clients = quorate.cluster.nodes.map(({ http }) => new HttpClient(http));
  const ask = async <Answer>(client: HttpClient, path: string, body?: object): Promise<Answer> => {
    const headers = { 'content-type': 'application/json' };
    const sent =
      body === undefined ? {} : { method: 'POST' as const, headers, body: Buffer.from(JSON.stringify(body)) };
    return JSON.parse((await client.send({ path, timeoutMs: 10_000, ...sent })).body.toString('utf8')) as Answer;
  };
  const results: ModesResult[] = [];
  try {
    for (const bytesPerSecond of offered) {
      const phases = { cp: [] as Phase[], ap: [] as Phase[] };
      const lags: number[] = [];
      const order = openLoop(bytesPerSecond);
      for (let round = 1; round <= rounds; round += 1) {
        // The first of a pair is now the one and now the other.
        for (const mode of round % 2 === 0 ? (['ap', 'cp'] as const) : (['cp', 'ap'] as const)) {
          await ask(clients[0] as HttpClient, '/api/v1/cluster/mode', { mode });
          await quorate.load({ seconds: settleSeconds, ...order });
          const sampling = new AbortController();
          const sampled = mode === 'ap' ? sampleLag(clients, ask, sampling.signal) : Promise.resolve([]);
          const phase = await runPhase({ name: `${mode}, ${bytesPerSecond / 1e6} MB/s`, round }, quorate, {
            seconds,
            ...order,
          }).finally(() => sampling.abort());
          lags.push(...(await sampled));
          phases[mode].push(phase);
        }
      }
      results.push({ bytesPerSecond, ...phases, lag: summarizeLatency(lags) });
    }
    await ask(clients[0] as HttpClient, '/api/v1/cluster/mode', { mode: 'cp' });
  } finally {
    for (const client of clients) client.close();
  }
  return results;
}

interface View {
  readonly id: string;
  readonly members: readonly { readonly id: string; readonly uncopied: { readonly ageMs: number } | null }[];
}

/** The age of the oldest span that only one node has, in ms, of every node again and again. */
async function sampleLag(
  clients: readonly HttpClient[],
  ask: <Answer>(client: HttpClient, path: string) => Promise<Answer>,
  signal: AbortSignal,
): Promise<number[]> {
  const lags: number[] = [];
  while (!signal.aborted) {
    const views = await Promise.all(clients.map((client) => ask<View>(client, '/api/v1/cluster')));
    for (const { id, members } of views) lags.push(members.find((member) => member.id === id)?.uncopied?.ageMs ?? 0);
    await delay(lagEveryMs);
  }
  return lags;
}

export function renderModes(results: readonly ModesResult[]): string[] {
  const rows = results.map(({ bytesPerSecond, cp, ap, lag }) => {
    const acks = (phases: readonly Phase[], share: 'p50' | 'p99'): number[] =>
      phases.map(({ load }) => load.ack[share]);
    const cpu = (phases: readonly Phase[]): number[] => phases.map(({ cpuUsPerSpan }) => cpuUsPerSpan);
    const pair = (phases: readonly Phase[]): string =>
      `${formatFigure(summarizeRounds(acks(phases, 'p50')).median)} / ${formatFigure(summarizeRounds(acks(phases, 'p99')).median)}`;
    const ack = summarizeRatios(acks(ap, 'p50'), acks(cp, 'p50'));
    const work = summarizeRatios(cpu(ap), cpu(cp));
    return [
      `${bytesPerSecond / 1e6} MB/s`,
      pair(cp),
      pair(ap),
      `${formatRoundStats(ack)} ${formatVerdict(ack.median <= bars.ack)}`,
      `${formatRoundStats(work)} ${formatVerdict(work.median <= bars.cpu)}`,
      `${formatFigure(lag.p50)} / ${formatFigure(lag.p99)} ${formatVerdict(lag.p99 <= bars.lagP99Ms)}`,
    ];
  });
  const head = [
    'offered',
    'cp ack p50 / p99 ms',
    'ap ack p50 / p99 ms',
    `ap : cp, ack p50 (bar ${bars.ack})`,
    `ap : cp, CPU (bar ${bars.cpu})`,
    'ap lag p50 / p99 ms (bar 1,000)',
  ];
  return ['Mode AP beside mode CP, in turns:', ...formatTable(head, rows)];
}
