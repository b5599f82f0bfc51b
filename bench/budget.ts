/**
 * Builds the budget table, with one row per performance target. A row without a measurement has a note that explains
 * why, and never counts as passed.
 */
import { MiB } from '../src/common/units.ts';
import type { SystemName } from './harness/system-under-test.ts';
import { type PhaseMetric, phaseMetrics } from './harness/phases.ts';
import {
  summarizeLatency,
  percentile,
  summarizeRatios,
  summarizeRounds,
  type RoundStats,
  median,
} from './harness/statistics.ts';
import { formatFigure } from './harness/table.ts';
import type { BenchResult } from './registry.ts';
import { ackTargetProbeBytes, phaseNames, peakConcurrencies } from './sections/etcd-comparison.ts';

interface Measurements {
  readonly quorate?: RoundStats;
  readonly etcd?: RoundStats;
  /** Ratio of Quorate to etcd, computed per round. */
  readonly ratio?: RoundStats;
}

export interface BudgetRow extends Measurements {
  readonly label: string;
  readonly unit: string;
  /** The target, formatted for display. Empty if the row has no target. */
  readonly target: string;
  /** Whether the median meets the target. Absent if there is no target or no measurement. */
  readonly meetsTarget?: boolean;
  /** The reason for a missing measurement, or a caveat. */
  readonly note?: string;
}

const seeModesNote = 'see `make bench ONLY=modes`';
const notRunNote = 'not measured in this run (excluded by ONLY)';

export function buildBudgetRows(result: BenchResult): BudgetRow[] {
  return [
    ...buildLoadRows(result),
    { label: 'AP: ack p50', unit: 'ms', target: '<= 0.7 x CP', note: seeModesNote },
    buildFailoverRow(result),
    { label: 'AP: replication lag', unit: 'ms', target: 'p50 < 50, p99 < 1,000', note: seeModesNote },
  ];
}

function buildLoadRows({ load }: BenchResult): BudgetRow[] {
  const selectPhases = (system: SystemName) => (load?.phases ?? []).filter(({ of }) => of === system);
  const collect = (system: SystemName, name: string, metric: PhaseMetric): number[] =>
    selectPhases(system)
      .filter((phase) => phase.name === name)
      .map(metric);
  const compare = (name: string, metric: PhaseMetric): Measurements =>
    compareSystems((system) => collect(system, name, metric));
  const summarize = (name: string, metric: PhaseMetric): Measurements =>
    summarizeQuorate(collect('Quorate', name, metric));
  const collectPeakMemory = (system: SystemName): number[] =>
    Array.from(Map.groupBy(selectPhases(system), ({ round }) => round).values(), (phases) =>
      toMegabytes(Math.max(...phases.flatMap(({ memoryMiB }) => Object.values(memoryMiB)))),
    );
  const { megabytesPerSecond, cpuUsPerSpan, ackP50Ms, ackP99Ms, loopDelayP99Ms } = phaseMetrics;
  const { half, serial, halfEtcd, largeRead } = phaseNames;
  const peak = phaseNames.peak(peakConcurrencies[0]);
  const diskProbes = (load?.disk ?? []).flat().filter(({ bytes }) => bytes === ackTargetProbeBytes);
  const ackTargetMs = 3 * median(diskProbes.map(({ p50Ms }) => p50Ms)) + 3;
  const rows: BudgetRow[] = [
    ...peakConcurrencies.map((n) =>
      buildUntargetedRow(`CP ingest, ${n} exports in flight`, 'MB/s', compare(phaseNames.peak(n), megabytesPerSecond)),
    ),
    buildUntargetedRow('CPU per span, all nodes, at peak', 'us', compare(peak, cpuUsPerSpan)),
    buildUntargetedRow("CPU per span, at half of Quorate's peak", 'us', summarize(half, cpuUsPerSpan)),
    buildUntargetedRow('CPU per span, one serial writer', 'us', compare(serial, cpuUsPerSpan)),
    {
      ...buildRow("ack p50 at half of etcd's peak", 'ms', ackTargetMs, compare(halfEtcd, ackP50Ms)),
      target: `<= ${formatFigure(ackTargetMs)} (3 fdatasync + 3)`,
    },
    buildUntargetedRow("ack p99 at half of etcd's peak", 'ms', compare(halfEtcd, ackP99Ms)),
    buildRow('leader event-loop delay p99, at peak', 'ms', 25, summarize(peak, loopDelayP99Ms)),
    buildRow('leader event-loop delay p99, at half load', 'ms', 8, summarize(half, loopDelayP99Ms)),
    buildRow(
      'leader event-loop delay p99, at half load with a large read',
      'ms',
      8,
      summarize(largeRead, loopDelayP99Ms),
    ),
    buildUntargetedRow('peak memory per node', 'MB', compareSystems(collectPeakMemory)),
  ];
  return load === undefined ? rows.map(markNotRun) : rows;
}

function buildFailoverRow({ failover }: BenchResult): BudgetRow {
  const row = { label: 'leader killed (SIGKILL) to first ack, p99', unit: 'ms', target: '< 1,000' };
  if (failover === undefined) return { ...row, note: notRunNote };
  const { p50, p99, max } = summarizeLatency(failover.firstAckMs);
  const stats = { median: p99, min: percentile(failover.firstAckMs, 0), max, rounds: failover.rounds.length };
  const note = `${failover.rounds.length} kills, p50 ${formatFigure(p50)}; ${failover.missing} of ${failover.spans} acked spans missing`;
  return { ...row, quorate: stats, meetsTarget: p99 < 1_000 && failover.missing === 0, note };
}

const toMegabytes = (mebibytes: number): number => (mebibytes * MiB) / 1e6;
const markNotRun = ({ label, unit, target }: BudgetRow): BudgetRow => ({ label, unit, target, note: notRunNote });
const summarizeQuorate = (rounds: readonly number[]): Measurements => ({ quorate: summarizeRounds(rounds) });

function compareSystems(collectRounds: (system: SystemName) => readonly number[]): Measurements {
  const [quorateRounds, etcdRounds] = [collectRounds('Quorate'), collectRounds('etcd')];
  return {
    quorate: summarizeRounds(quorateRounds),
    etcd: summarizeRounds(etcdRounds),
    ratio: summarizeRatios(quorateRounds, etcdRounds),
  };
}

const buildUntargetedRow = (label: string, unit: string, measurements: Measurements): BudgetRow => ({
  label,
  unit,
  target: '',
  ...measurements,
});

/** Builds a row whose target is that Quorate's median is at most `max`. */
function buildRow(label: string, unit: string, max: number, measurements: Measurements): BudgetRow {
  return {
    label,
    unit,
    target: `<= ${max.toLocaleString('en')}`,
    ...measurements,
    ...checkUpperBound(measurements.quorate, max),
  };
}

function checkUpperBound(stats: RoundStats | undefined, max: number): Pick<BudgetRow, 'meetsTarget'> {
  return stats === undefined || stats.rounds === 0 ? {} : { meetsTarget: stats.median <= max };
}
