/**
 * Compares AP and CP mode on the same cluster under the same open-loop load. The modes alternate, so that background
 * load affects both. In AP mode, it also samples the replication lag: the age of the oldest unreplicated span.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { HttpClient } from '../../test/support/http.ts';
import { fetchJson, withBackground, postJson } from '../harness/clients.ts';
import { type Phase, runPhase, comparePhases, phaseMetrics } from '../harness/phases.ts';
import type { SharedClusterContext } from '../harness/section-context.ts';
import { summarizeLatency, type LatencyStats } from '../harness/statistics.ts';
import { formatFigure, formatRoundStats, formatVerdict, formatTable, formatMedian } from '../harness/table.ts';
import { openLoop, spansPerBatch } from '../load/load-messages.ts';

/** The phases at one load level, one per round. */
export interface ModesResult {
  readonly bytesPerSecond: number;
  readonly cp: readonly Phase[];
  readonly ap: readonly Phase[];
  /** Replication lag in milliseconds, over all rounds and nodes. */
  readonly lag: LatencyStats;
}

const offeredBytesPerSecond = [5e6, 15e6];
/** Each sample is a request, which adds to the nodes' measured CPU time. */
const lagSampleIntervalMs = 250;
const settleSeconds = 1;
const targets = { ack: 0.7, cpu: 1.3, lagP99Ms: 1_000 } as const;

export async function measureModes({ quorate, rounds, seconds }: SharedClusterContext): Promise<ModesResult[]> {
  await quorate.setBatchSize(spansPerBatch);
  const clients = quorate.cluster.nodes.map(({ http }) => new HttpClient(http));
  const setMode = (mode: 'cp' | 'ap') => postJson(clients[0] as HttpClient, '/api/v1/cluster/mode', { mode });
  try {
    const results: ModesResult[] = [];
    for (const bytesPerSecond of offeredBytesPerSecond) {
      const phases = { cp: [] as Phase[], ap: [] as Phase[] };
      const lags: number[] = [];
      const spec = openLoop(bytesPerSecond);
      for (let round = 1; round <= rounds; round += 1) {
        // Alternate which mode goes first.
        for (const mode of round % 2 === 0 ? (['ap', 'cp'] as const) : (['cp', 'ap'] as const)) {
          await setMode(mode);
          await quorate.runLoad({ seconds: settleSeconds, ...spec });
          const [lagSamples, phase] = await withBackground(
            async (signal) => (mode === 'ap' ? sampleLag(clients, signal) : []),
            () => runPhase({ name: `${mode}, ${bytesPerSecond / 1e6} MB/s`, round }, quorate, { seconds, ...spec }),
          );
          lags.push(...lagSamples);
          phases[mode].push(phase);
        }
      }
      results.push({ bytesPerSecond, ...phases, lag: summarizeLatency(lags) });
    }
    await setMode('cp');
    return results;
  } finally {
    for (const client of clients) client.close();
  }
}

/** `uncopied` describes a member's unreplicated spans. */
interface ClusterView {
  readonly id: string;
  readonly members: readonly { readonly id: string; readonly uncopied: { readonly ageMs: number } | null }[];
}

/** Polls every node for the age of its oldest unreplicated span, in milliseconds, until `signal` is aborted. */
async function sampleLag(clients: readonly HttpClient[], signal: AbortSignal): Promise<number[]> {
  const lags: number[] = [];
  while (!signal.aborted) {
    const statuses = await Promise.all(
      clients.map((client) => fetchJson<ClusterView>(client, '/api/v1/cluster', 10_000)),
    );
    for (const { id, members } of statuses) lags.push(members.find((member) => member.id === id)?.uncopied?.ageMs ?? 0);
    await delay(lagSampleIntervalMs);
  }
  return lags;
}

export function renderModes(results: readonly ModesResult[]): string[] {
  const rows = results.map(({ bytesPerSecond, cp, ap, lag }) => {
    const { ackP50Ms, ackP99Ms, cpuUsPerSpan } = phaseMetrics;
    const formatP50P99 = (phases: readonly Phase[]): string =>
      `${formatMedian(phases.map(ackP50Ms))} / ${formatMedian(phases.map(ackP99Ms))}`;
    const [ackRatio, cpuRatio] = [comparePhases(cp, ap, ackP50Ms), comparePhases(cp, ap, cpuUsPerSpan)];
    return [
      `${bytesPerSecond / 1e6} MB/s`,
      formatP50P99(cp),
      formatP50P99(ap),
      `${formatRoundStats(ackRatio)} ${formatVerdict(ackRatio.median <= targets.ack)}`,
      `${formatRoundStats(cpuRatio)} ${formatVerdict(cpuRatio.median <= targets.cpu)}`,
      `${formatFigure(lag.p50)} / ${formatFigure(lag.p99)} ${formatVerdict(lag.p99 <= targets.lagP99Ms)}`,
    ];
  });
  const header = [
    'offered load',
    'CP ack p50 / p99 ms',
    'AP ack p50 / p99 ms',
    `AP / CP, ack p50 (target <= ${targets.ack})`,
    `AP / CP, CPU (target <= ${targets.cpu})`,
    'AP lag p50 / p99 ms (target p99 <= 1,000)',
  ];
  return ['AP mode compared with CP mode, in alternating phases:', ...formatTable(header, rows)];
}
