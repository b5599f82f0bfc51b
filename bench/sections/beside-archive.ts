/**
 * Measures how much archiving slows down exports, lookups and heartbeats. Lookup latency reflects heartbeat latency,
 * because a linearizable lookup waits for a heartbeat round from the leader's event loop. Two clusters, one with an
 * archive and one without, receive the same load in two ways:
 *
 * - Alternating. The ratio includes the CPU time that the archive writer takes on a small machine.
 * - Concurrently, with half the load each. Both clusters compete with the writer, so the ratio shows only the cost
 *   within the nodes.
 */
import { join } from 'node:path';
import type { ArchiveStatus } from '../../src/archive/archive-status.ts';
import { formatCount } from '../../src/common/format.ts';
import { getJson } from '../../test/support/json-spans.ts';
import { eventually } from '../../test/support/quorate-client.ts';
import { logProgress } from '../harness/command-line.ts';
import type { SectionContext } from '../harness/section-context.ts';
import { sumBy } from '../harness/statistics.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { formatComparison, type Phase, runPhase, type Comparison, phaseMetrics } from '../harness/phases.ts';
import { formatTable } from '../harness/table.ts';
import { type LoadShape, openLoop, spansPerBatch } from '../load/load-messages.ts';

export interface BesideArchiveResult {
  /** The two clusters receive the full load alternately. */
  readonly byTurns: Comparison;
  /** The two clusters receive half the load each, concurrently. */
  readonly together: Comparison;
  /** Number of spans archived during the measured phases. */
  readonly archived: number;
}

/** About 14,000 spans per second, which keeps the writer busy about half the time. */
const fullBytesPerSecond = 4e6;
const createLoad = (bytesPerSecond: number): LoadShape => ({
  ...openLoop(bytesPerSecond),
  lookupsInFlight: 3,
  lookupPauseMs: 20,
});
const archiveInterval = '5s';
const warmUpSeconds = 5;

export async function measureBesideArchive({ testbed, rounds, seconds }: SectionContext): Promise<BesideArchiveResult> {
  logProgress('starting a cluster with an archive, and one without');
  const environment = { QUORATE_ARCHIVE: join(testbed.directory, 'files'), QUORATE_ARCHIVE_EVERY: archiveInterval };
  const baselineCluster = await testbed.startQuorate({}, { name: 'plain' });
  const archivingCluster = await testbed.startQuorate(environment, { name: 'archiving' });
  for (const system of [baselineCluster, archivingCluster]) {
    await system.setBatchSize(spansPerBatch);
    await system.runLoad({ seconds: warmUpSeconds, ...createLoad(fullBytesPerSecond) });
  }
  const measure = (name: string, round: number, system: QuorateUnderTest, bytesPerSecond: number): Promise<Phase> =>
    runPhase({ name, round }, system, { seconds, ...createLoad(bytesPerSecond) });
  // Wait for the writer to catch up, or it would slow down the baseline cluster too.
  const waitForArchive = (): Promise<boolean> =>
    eventually(
      'all spans to be archived',
      async () => (await fetchArchivedSpanCount(archivingCluster)) >= archivingCluster.acked.spans,
      { timeoutMs: 120_000 },
    );
  const alternating: Comparison = { without: [], beside: [] };
  const concurrent: Comparison = { without: [], beside: [] };
  let archivedSpanCount = 0;
  for (let round = 1; round <= rounds; round += 1) {
    await waitForArchive();
    alternating.without.push(await measure('without archiving', round, baselineCluster, fullBytesPerSecond));
    const startArchivedCount = await fetchArchivedSpanCount(archivingCluster);
    alternating.beside.push(await measure('with archiving', round, archivingCluster, fullBytesPerSecond));
    const [baseline, withArchive] = await Promise.all([
      measure('half load, without archiving', round, baselineCluster, fullBytesPerSecond / 2),
      measure('half load, with archiving', round, archivingCluster, fullBytesPerSecond / 2),
    ]);
    concurrent.without.push(baseline);
    concurrent.beside.push(withArchive);
    archivedSpanCount += (await fetchArchivedSpanCount(archivingCluster)) - startArchivedCount;
  }
  await waitForArchive();
  await Promise.all([baselineCluster.cluster.stop(), archivingCluster.cluster.stop()]);
  return { byTurns: alternating, together: concurrent, archived: archivedSpanCount };
}

export async function fetchArchivedSpanCount({ cluster }: QuorateUnderTest): Promise<number> {
  const status = await getJson<{ archive: ArchiveStatus | null }>(`${cluster.node('n1').http}/api/v1/cluster`);
  return status.archive?.spans ?? 0;
}

export function renderBesideArchive({ byTurns, together, archived }: BesideArchiveResult): string[] {
  const archivingPhases = [...byTurns.beside, ...together.beside];
  const phases = [...byTurns.without, ...together.without, ...archivingPhases];
  const ackedSpans = sumBy(archivingPhases, ({ load }) => load.spansAcked);
  return [
    `Latency in ms while archiving one file every ${archiveInterval}:`,
    ...renderComparison('alternating, full load', byTurns),
    ...renderComparison('concurrent, half load each', together),
    `${formatCount(archived)} of ${formatCount(ackedSpans)} spans were archived during the measurement. ` +
      `${sumBy(phases, ({ elections }) => elections)} elections, ${sumBy(phases, ({ load }) => load.lookupsWrong)} incorrect lookups.`,
  ];
}

function renderComparison(name: string, { without, beside }: Comparison): string[] {
  const rows = Object.entries({
    'lookup p50': phaseMetrics.lookupP50Ms,
    'lookup p99': phaseMetrics.lookupP99Ms,
    'export p50': phaseMetrics.ackP50Ms,
    'export p99': phaseMetrics.ackP99Ms,
    'leader event-loop delay p99': phaseMetrics.loopDelayP99Ms,
  }).map(([label, metric]) => [label, ...formatComparison(without, beside, metric)]);
  return formatTable([name, 'without archiving', 'with archiving', 'ratio'], rows);
}
