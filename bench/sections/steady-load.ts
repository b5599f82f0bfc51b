/**
 * The cost of a small cluster: an open loop of small exports at 200 and 2,000 spans per second, where almost every
 * export is its own commit. The scrub is measured separately, because its share depends on the size of the store.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { MiB } from '../../src/common/units.ts';
import { fetchMetric } from '../../test/support/metrics.ts';
import { logProgress } from '../harness/command-line.ts';
import { startCpuMeter, timeMs } from '../harness/measure.ts';
import { type Phase, phaseMetrics, runPhase } from '../harness/phases.ts';
import type { SectionContext } from '../harness/section-context.ts';
import { sum, sumBy } from '../harness/statistics.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { formatColumns, formatFigure, formatMedian, formatRounds } from '../harness/table.ts';

/** Averages per node. */
interface IdleUsage {
  readonly cpuCores: number;
  readonly scrubbedBytesPerSecond: number;
}

interface Trial {
  readonly spansPerSecond: number;
  readonly phases: readonly Phase[];
  readonly idle: IdleUsage;
  readonly scrubbing: IdleUsage;
}

export interface SteadyLoadResult {
  readonly nodes: number;
  readonly bytesPerSpan: number;
  readonly spansPerBatch: number;
  readonly phaseSeconds: number;
  readonly trials: readonly Trial[];
}

const spanRates = [200, 2_000];
const spansPerBatch = 12;
/** At these rates, index flushes and packing are up to two minutes apart, so phases are longer than `--seconds`. */
const phaseLengthFactor = 6;

export async function measureSteadyLoad({ testbed, rounds, seconds }: SectionContext): Promise<SteadyLoadResult> {
  const phaseSeconds = phaseLengthFactor * seconds;
  const trials: Trial[] = [];
  let bytesPerSpan = Number.NaN;
  for (const spansPerSecond of spanRates) {
    const quorate = await testbed.startQuorate(
      { QUORATE_SCRUB_BYTES_PER_SECOND: '0', QUORATE_PACK_AFTER: '10s' },
      { name: 'steady' },
    );
    await quorate.setBatchSize(spansPerBatch);
    ({ bytesPerSpan } = quorate.generator);
    const spec = {
      seconds: phaseSeconds,
      ingest: { kind: 'open', bytesPerSecond: spansPerSecond * bytesPerSpan, isCoarse: true },
    } as const;
    const name = `${spansPerSecond} spans/s`;
    logProgress(`warming up at ${name}`);
    await quorate.runLoad(spec);
    const phases: Phase[] = [];
    for (let round = 1; round <= rounds; round += 1) phases.push(await runPhase({ name, round }, quorate, spec));
    quorate.generator.stop();

    logProgress('measuring the idle nodes, without and with the scrub');
    const idle = await measureIdle(quorate, phaseSeconds / 2);
    await quorate.cluster.stop();
    for (const node of quorate.cluster.nodes) {
      const { QUORATE_SCRUB_BYTES_PER_SECOND: _, ...environment } = node.environment;
      node.environment = { ...environment, QUORATE_SCRUB_REST_MS: '1s' };
    }
    await quorate.cluster.startAll();
    trials.push({ spansPerSecond, phases, idle, scrubbing: await measureIdle(quorate, phaseSeconds / 2) });
    await testbed.removeCluster(quorate.cluster);
  }
  return { nodes: testbed.nodeIds.length, bytesPerSpan, spansPerBatch, phaseSeconds, trials };
}

/** Lets deferred work finish for `seconds`, and then measures for as long. */
async function measureIdle({ cluster, servers }: QuorateUnderTest, seconds: number): Promise<IdleUsage> {
  const fetchScrubbedBytes = async (): Promise<number> =>
    sum(await Promise.all(cluster.nodes.map(({ http }) => fetchMetric(http, 'quorate_scrub_bytes_total'))));
  await delay(seconds * 1_000);
  const startBytes = await fetchScrubbedBytes();
  const readUsedUs = startCpuMeter(servers.map(({ pid }) => pid));
  const nodeSeconds = (servers.length * (await timeMs(() => delay(seconds * 1_000)))) / 1_000;
  const cpuCores = readUsedUs() / 1e6 / nodeSeconds;
  return { cpuCores, scrubbedBytesPerSecond: ((await fetchScrubbedBytes()) - startBytes) / nodeSeconds };
}

export const renderSteadyLoad = ({ nodes, phaseSeconds, trials }: SteadyLoadResult): string[] => [
  `Open loop with ${spansPerBatch} spans per export, with packing and without the scrub, in phases of ${phaseSeconds} s. CPU is the mean share of a core per node:`,
  ...formatColumns(trials, {
    'offered spans/s': ({ spansPerSecond }) => formatFigure(spansPerSecond),
    'acked spans/s': ({ phases }) => formatMedian(phases.map(({ load }) => load.spansPerSecond)),
    // A median would leave out the packing that occurs in only some phases.
    'CPU %': ({ phases }) => formatFigure((100 * sumBy(phases, ({ cpuCores }) => cpuCores)) / phases.length / nodes),
    'ack p50 ms': ({ phases }) => formatRounds(phases.map(phaseMetrics.ackP50Ms)),
    'ack p99 ms': ({ phases }) => formatRounds(phases.map(phaseMetrics.ackP99Ms)),
    'peak memory MiB': ({ phases }) =>
      formatFigure(Math.max(...phases.flatMap(({ memoryMiB }) => Object.values(memoryMiB)))),
  }),
  '',
  'The same nodes without load:',
  ...formatColumns(trials, {
    'after spans/s': ({ spansPerSecond }) => formatFigure(spansPerSecond),
    'idle CPU %': ({ idle }) => formatFigure(100 * idle.cpuCores),
    'CPU % while scrubbing': ({ scrubbing }) => formatFigure(100 * scrubbing.cpuCores),
    'scrubbed MiB/s': ({ scrubbing }) => formatFigure(scrubbing.scrubbedBytesPerSecond / MiB),
  }),
];
