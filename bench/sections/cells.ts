/**
 * Measures CPU time per span with one, two and three cells behind a gateway, at the same steady load per cell.
 * Throughput is meaningless with nine nodes on one machine, but the work per span is the same as on separate machines.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import type { LocalGateway } from '../../src/cli/dev/local-gateway.ts';
import { logProgress } from '../harness/command-line.ts';
import { getPid, startCpuMeter } from '../harness/measure.ts';
import type { SectionContext } from '../harness/section-context.ts';
import { startGateway } from '../harness/testbed.ts';
import { sum } from '../harness/statistics.ts';
import { formatTable, formatRounds } from '../harness/table.ts';
import { LoadGenerator } from '../load/generator.ts';
import { openLoop, spansPerBatch, toGatewayTarget } from '../load/load-messages.ts';

/** One measurement with a given number of cells. */
interface Round {
  readonly spansPerSecond: number;
  /** Summed over all nodes of the active cells. */
  readonly cpuUsPerSpan: number;
  /** CPU time of the busiest cell, as a multiple of the mean. */
  readonly busiest: number;
}

export interface CellsResult {
  /** `rounds[n - 1]` holds the measurements with n cells. */
  readonly rounds: readonly (readonly Round[])[];
  readonly bytesPerSpan: number;
}

const maxCells = 3;
/** About 20 exports per second per cell, well below capacity. */
const bytesPerSecond = 3_000_000;
const warmUpSeconds = 2;
/** The gateway reloads the cells file every second. */
const reloadWaitMs = 1_500;

export async function measureCells({ testbed: { directory }, rounds, seconds }: SectionContext): Promise<CellsResult> {
  const file = join(directory, 'cells.json');
  const environment = { QUORATE_PACK_AFTER: 'off', QUORATE_LOG_LEVEL: 'warn' };
  const clusters: LocalCluster[] = [];
  const generator = new LoadGenerator();
  let gateway: LocalGateway | undefined;
  /** Routes exports to the first `cellCount` cells and leaves the others idle. */
  const activateCells = (cellCount: number): void => {
    const cells = clusters.map(({ nodes }, index) => ({
      name: `c${index + 1}`,
      state: index < cellCount ? 'write' : 'gone',
      urls: nodes.map((node) => node.http),
    }));
    writeFileSync(file, JSON.stringify({ cells }));
  };
  try {
    for (let index = 1; index <= maxCells; index += 1) {
      logProgress(`starting cell ${index} of ${maxCells}`);
      clusters.push(await LocalCluster.start({ data: join(directory, `cell-${index}`), environment }));
    }
    activateCells(maxCells);
    gateway = await startGateway(['--cells', file]);
    await generator.setUp({ target: toGatewayTarget(gateway), batches: 96, spansPerBatch, seed: 14 });
    const runLoad = (cellCount: number, durationSeconds: number) =>
      generator.run({ seconds: durationSeconds, ...openLoop(cellCount * bytesPerSecond) });
    const results: Round[][] = Array.from({ length: maxCells }, () => []);
    for (let round = 1; round <= rounds; round += 1)
      for (let cellCount = 1; cellCount <= maxCells; cellCount += 1) {
        logProgress(`round ${round} of ${rounds}: ${cellCount} cells`);
        activateCells(cellCount);
        await delay(reloadWaitMs);
        await runLoad(cellCount, warmUpSeconds);
        const cpuMeters = clusters.slice(0, cellCount).map(({ nodes }) => startCpuMeter(nodes.map(getPid)));
        const { spansAcked } = await runLoad(cellCount, seconds);
        const usedUs = cpuMeters.map((readUsedUs) => readUsedUs());
        const totalUs = sum(usedUs);
        results[cellCount - 1]?.push({
          spansPerSecond: spansAcked / seconds,
          cpuUsPerSpan: totalUs / spansAcked,
          busiest: (Math.max(...usedUs) * cellCount) / totalUs,
        });
      }
    return { rounds: results, bytesPerSpan: generator.bytesPerSpan };
  } finally {
    generator.stop();
    await gateway?.stop();
    await Promise.all(clusters.map((cluster) => cluster.stop()));
  }
}

export function renderCells({ rounds }: CellsResult): string[] {
  const [singleCellRounds = []] = rounds;
  const rows = rounds.map((cellRounds, index) => {
    // Compare each round with the same round of the single-cell run.
    const efficiency = cellRounds.map(
      ({ cpuUsPerSpan, busiest }, round) =>
        (100 * (singleCellRounds[round]?.cpuUsPerSpan ?? Number.NaN)) / cpuUsPerSpan / busiest,
    );
    return [
      String(index + 1),
      formatRounds(cellRounds.map(({ spansPerSecond }) => spansPerSecond / 1_000)),
      formatRounds(cellRounds.map(({ cpuUsPerSpan }) => cpuUsPerSpan)),
      formatRounds(cellRounds.map(({ busiest }) => busiest)),
      `${formatRounds(efficiency)}%`,
    ];
  });
  return [
    'Cells of three nodes behind a gateway, with the same steady load for each cell:',
    ...formatTable(['cells', '1,000 spans/s', 'CPU us per span', 'busiest cell / mean', 'efficiency'], rows),
    'Efficiency is estimated from CPU time on one machine, not measured on nine separate machines.',
  ];
}
