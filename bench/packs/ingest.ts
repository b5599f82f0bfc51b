/**
 * Measures what background packing costs ingest. Each variant gets a new cluster in each round, and receives the load
 * generator's spans: first at peak load, which builds up a backlog, and then at half of the baseline's peak.
 */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { hourMs } from '../../src/common/units.ts';
import { fetchPackingStatus } from '../../test/support/node-packing.ts';
import { eventually } from '../../test/support/quorate-client.ts';
import { measureLevelBytes, readMemoryMiB, getPid, startCpuMeter } from '../harness/measure.ts';
import { type Phase, runPhase, type RunOptions } from '../harness/phases.ts';
import { sum, sumBy } from '../harness/statistics.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { formatTable, formatRounds } from '../harness/table.ts';
import type { Testbed } from '../harness/testbed.ts';
import { openLoop, peakLoad, spansPerBatch } from '../load/load-messages.ts';

interface Variant {
  readonly name: string;
  readonly program: string;
  readonly packAfter: '1s' | 'off';
}

export interface IngestRun {
  readonly variant: string;
  readonly peak: Phase;
  readonly fixedRate: Phase;
  /** The size of the entries that each node packed during the fixed-rate phase, on average. */
  readonly packedBytesAtFixedRate: number;
  /** The share of the log that was packed in the end. The entries of the open index window are never eligible. */
  readonly packedShare: number;
  /** The CPU time of all nodes, from the start of the load until they had packed their backlog. */
  readonly totalCpuUsPerSpan: number;
  /** The peak of any node over the same period. */
  readonly memoryMiB: number;
}

const warmUpSeconds = 2;

export async function measureIngest(
  testbed: Testbed,
  baselineProgram: string,
  { rounds, seconds }: RunOptions,
): Promise<IngestRun[]> {
  const variants: Variant[] = [
    { name: 'baseline', program: baselineProgram, packAfter: 'off' },
    { name: 'packing off', program: currentProgramPath, packAfter: 'off' },
    { name: 'packing on', program: currentProgramPath, packAfter: '1s' },
  ];
  if (baselineProgram === currentProgramPath) variants.shift();
  const runs: IngestRun[] = [];
  for (let round = 1; round <= rounds; round += 1)
    for (const variant of variants) {
      const { program, packAfter } = variant;
      const quorate = await testbed.startQuorate({ QUORATE_PACK_AFTER: packAfter }, { name: 'ingest', program });
      await quorate.setBatchSize(spansPerBatch);
      runs.push(await runVariant(quorate, variant, { round, seconds, referencePeak: runs[0]?.peak }));
      quorate.generator.stop();
      await testbed.removeCluster(quorate.cluster);
    }
  return runs;
}

async function runVariant(
  quorate: QuorateUnderTest,
  { name, packAfter }: Variant,
  { round, seconds, referencePeak }: { round: number; seconds: number; referencePeak: Phase | undefined },
): Promise<IngestRun> {
  const { servers, cluster } = quorate;
  const fetchStatuses = async () => (packAfter === 'off' ? [] : Promise.all(cluster.nodes.map(fetchPackingStatus)));
  const fetchPackedBytes = async (): Promise<number> =>
    sumBy(await fetchStatuses(), ({ entryBytes }) => entryBytes / servers.length);

  const readUsedUs = startCpuMeter(cluster.nodes.map(getPid));
  await quorate.runLoad({ ...peakLoad, seconds: warmUpSeconds });
  const peak = await runPhase({ name: `${name}, peak`, round }, quorate, { ...peakLoad, seconds });
  const packedBytesBefore = await fetchPackedBytes();
  const halfOfPeak = { ...openLoop((referencePeak ?? peak).load.bytesPerSecond / 2), seconds };
  const fixedRate = await runPhase({ name: `${name}, fixed rate`, round }, quorate, halfOfPeak);
  const packedBytesAtFixedRate = (await fetchPackedBytes()) - packedBytesBefore;

  let memoryMiB = Math.max(...Object.values(peak.memoryMiB), ...Object.values(fixedRate.memoryMiB));
  // Let the newest entries reach the packing age.
  await delay(2_000);
  const isDrained = async (): Promise<boolean> => {
    memoryMiB = Math.max(memoryMiB, ...servers.map(({ pid }) => readMemoryMiB(pid)));
    return (await fetchStatuses()).every(({ pendingBytes }) => pendingBytes === 0);
  };
  await eventually('the backlog to be packed', isDrained, { timeoutMs: hourMs, intervalMs: 250 });
  const totalCpuUsPerSpan = readUsedUs() / quorate.acked.spans;
  const packedBytes = await fetchPackedBytes();
  const unpackedBytes = measureLevelBytes(join(cluster.node('n1').data, 'log'));
  const packedShare = packedBytes / (packedBytes + unpackedBytes);
  return { variant: name, peak, fixedRate, packedBytesAtFixedRate, packedShare, totalCpuUsPerSpan, memoryMiB };
}

const countAnomalies = ({ elections, load }: Phase): number =>
  elections + load.skipped + sum(Object.values(load.errors));

const measures: Readonly<Record<string, (run: IngestRun) => number>> = {
  'peak spans/s': ({ peak }) => peak.load.spansPerSecond,
  'CPU us/span at peak, all nodes': ({ peak }) => peak.cpuUsPerSpan,
  'fixed rate, spans/s': ({ fixedRate }) => fixedRate.load.spansPerSecond,
  'ack p50 ms at that rate': ({ fixedRate }) => fixedRate.load.ack.p50,
  'ack p99 ms at that rate': ({ fixedRate }) => fixedRate.load.ack.p99,
  'MB packed per node at that rate': ({ packedBytesAtFixedRate }) => packedBytesAtFixedRate / 1e6,
  'CPU us/span overall, including the backlog': ({ totalCpuUsPerSpan }) => totalCpuUsPerSpan,
  '% of the log packed at the end': ({ packedShare }) => 100 * packedShare,
  'peak memory per node, MiB': ({ memoryMiB }) => memoryMiB,
  'elections, errors and skipped exports': ({ peak, fixedRate }) => countAnomalies(peak) + countAnomalies(fixedRate),
};

export function renderIngest(runs: readonly IngestRun[]): string[] {
  const runsByVariant = Map.groupBy(runs, ({ variant }) => variant);
  return [
    "Ingest of the generator's spans, median (min..max):",
    ...formatTable(
      ['', ...runsByVariant.keys()],
      Object.entries(measures).map(([label, read]) => [
        label,
        ...Array.from(runsByVariant.values(), (variantRuns) => formatRounds(variantRuns.map(read))),
      ]),
    ),
  ];
}
