/**
 * What a span costs with one, two and three cells behind a gateway, at the same steady load for each cell. Nine nodes on one
 * machine say nothing of throughput. But the work that a span causes is the same on machines of their own.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { LocalCluster } from '../../cluster/local-cluster.ts';
import type { LocalGateway } from '../../cluster/local-gateway.ts';
import { logProgress } from '../harness/command-line.ts';
import { readCpuUs } from '../harness/measure.ts';
import type { RunOptions } from '../harness/phases.ts';
import { startGateway } from '../harness/testbed.ts';
import { summarizeRounds } from '../harness/statistics.ts';
import { formatRoundStats, formatTable } from '../harness/table.ts';
import { LoadGenerator } from '../load/generator.ts';
import { openLoop, spansPerBatch } from '../load/load-messages.ts';

/** How the nodes worked with so many cells. */
interface Round {
  readonly spansPerSecond: number;
  /** CPU time of all nodes of these cells. */
  readonly cpuUsPerSpan: number;
  /** CPU time of the busiest cell, as a multiple of the mean. */
  readonly busiest: number;
}

export interface CellsResult {
  /** For 1, 2, ... cells: the rounds. */
  readonly rounds: readonly (readonly Round[])[];
  readonly bytesPerSpan: number;
}

const cellsMax = 3;
/** About 20 exports a second for each cell, far from what it can take. */
const bytesPerSecond = 3_000_000;
const warmUpSeconds = 2;
/** The gateway looks at its file every second. */
const rereadMs = 1_500;

export async function measureCells(directory: string, { rounds, seconds }: RunOptions): Promise<CellsResult> {
  const file = join(directory, 'cells.json');
  const environment = { QUORATE_LOG_LEVEL: 'warn' };
  const clusters: LocalCluster[] = [];
  const generator = new LoadGenerator();
  let gateway: LocalGateway | undefined;
  /** The first `count` cells take exports, and the others are left alone. */
  const use = (count: number): void => {
    const cells = clusters.map(({ nodes }, at) => ({
      name: `c${at + 1}`,
      state: at < count ? 'write' : 'gone',
      urls: nodes.map((node) => node.http),
    }));
    writeFileSync(file, JSON.stringify({ cells }));
  };
  try {
    for (let at = 1; at <= cellsMax; at += 1) {
      logProgress(`starting cell ${at} of ${cellsMax}`);
      clusters.push(await LocalCluster.start({ data: join(directory, `cell-${at}`), environment }));
    }
    use(cellsMax);
    gateway = await startGateway(['--cells', file]);
    await generator.setUp({
      target: { kind: 'quorate', nodes: [{ http: gateway.http, grpc: gateway.grpc }], credentials: null },
      batches: 96,
      spansPerBatch,
      seed: 14,
    });
    const load = (count: number, forSeconds: number) =>
      generator.run({ seconds: forSeconds, ...openLoop(count * bytesPerSecond) });
    const found: Round[][] = Array.from({ length: cellsMax }, () => []);
    for (let round = 1; round <= rounds; round += 1)
      for (let count = 1; count <= cellsMax; count += 1) {
        logProgress(`round ${round} of ${rounds}: ${count} cells`);
        use(count);
        await delay(rereadMs);
        await load(count, warmUpSeconds);
        const spent = (): number[] =>
          clusters
            .slice(0, count)
            .map(({ nodes }) => nodes.reduce((sum, { process: one }) => sum + readCpuUs(one?.pid ?? 0), 0));
        const before = spent();
        const { spansAcked } = await load(count, seconds);
        const each = spent().map((us, at) => us - (before[at] ?? 0));
        const all = each.reduce((sum, us) => sum + us, 0);
        found[count - 1]?.push({
          spansPerSecond: spansAcked / seconds,
          cpuUsPerSpan: all / spansAcked,
          busiest: (Math.max(...each) * count) / all,
        });
      }
    return { rounds: found, bytesPerSpan: generator.bytesPerSpan };
  } finally {
    generator.stop();
    await gateway?.stop();
    await Promise.all(clusters.map((cluster) => cluster.stop()));
  }
}

export function renderCells({ rounds }: CellsResult): string[] {
  const [single = []] = rounds;
  const rows = rounds.map((own, at) => {
    const all = (read: (round: Round) => number): string => formatRoundStats(summarizeRounds(own.map(read)));
    // A round is compared with the one beside it.
    const efficiency = own.map(
      ({ cpuUsPerSpan, busiest }, round) =>
        (100 * (single[round]?.cpuUsPerSpan ?? Number.NaN)) / cpuUsPerSpan / busiest,
    );
    return [
      String(at + 1),
      all(({ spansPerSecond }) => spansPerSecond / 1_000),
      all(({ cpuUsPerSpan }) => cpuUsPerSpan),
      all(({ busiest }) => busiest),
      `${formatRoundStats(summarizeRounds(efficiency))} %`,
    ];
  });
  return [
    'Cells of three nodes behind a gateway, with the same steady load for each cell:',
    ...formatTable(['cells', '1,000 spans/s', 'CPU us a span', 'busiest cell, x the mean', 'efficiency'], rows),
    'The efficiency is computed from CPU time, and not seen on nine machines.',
  ];
}
