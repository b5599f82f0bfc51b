/**
 * Builds the budget table, with one row per performance target. A row without a measurement has a note that explains
 * why, and never counts as passed.
 */
import { MiB } from '../src/common/units.ts';
import type { SystemName } from './harness/system-under-test.ts';
import type { Phase } from './harness/phases.ts';
import {
  summarizeLatency,
  percentile,
  summarizeRatios,
  summarizeRounds,
  type RoundStats,
} from './harness/statistics.ts';
import { formatFigure } from './harness/table.ts';
import type { BenchResult } from './result.ts';
import { ackTargetProbeBytes, phaseNames, peakConcurrencies } from './sections/etcd-comparison.ts';
import type { StorageResult } from './sections/storage.ts';

export interface BudgetRow {
  readonly label: string;
  readonly unit: string;
  /** The target, formatted for display. Empty if the row has no target. */
  readonly target: string;
  readonly ours?: RoundStats;
  readonly theirs?: RoundStats;
  /** Ratio of Quorate (`ours`) to etcd (`theirs`), computed per round. */
  readonly ratio?: RoundStats;
  /** Whether the median meets the target. Absent if there is no target or no measurement. */
  readonly meetsTarget?: boolean;
  /** The reason for a missing measurement, or a caveat. */
  readonly note?: string;
}

const seeModesNote = 'see `make bench ONLY=modes`';
const notRunNote = 'not measured in this run (excluded by ONLY)';
/** The lookup and restart targets assume a store with this many spans. */
const targetStoreSpans = 10_000_000;

export function buildBudgetRows(result: BenchResult): BudgetRow[] {
  return [
    ...buildLoadRows(result),
    { label: 'AP: ack p50', unit: 'ms', target: '<= 0.7 x CP', note: seeModesNote },
    ...buildStorageRows(result.storage),
    buildFailoverRow(result),
    { label: 'AP: replication lag', unit: 'ms', target: 'p50 < 50, p99 < 1,000', note: seeModesNote },
  ];
}

function buildLoadRows({ load }: BenchResult): BudgetRow[] {
  const collect = (name: string, system: SystemName, pick: (phase: Phase) => number): number[] =>
    (load?.phases ?? []).filter((phase) => phase.name === name && phase.of === system).map(pick);
  const compareSystems = (
    name: string,
    pick: (phase: Phase) => number,
  ): Pick<BudgetRow, 'ours' | 'theirs' | 'ratio'> => {
    const [quorateValues, etcdValues] = [collect(name, 'Quorate', pick), collect(name, 'etcd', pick)];
    return {
      ours: summarizeRounds(quorateValues),
      theirs: summarizeRounds(etcdValues),
      ratio: summarizeRatios(quorateValues, etcdValues),
    };
  };
  const summarizeQuorate = (name: string, pick: (phase: Phase) => number): Pick<BudgetRow, 'ours'> => ({
    ours: summarizeRounds(collect(name, 'Quorate', pick)),
  });
  const getMegabytesPerSecond = (phase: Phase): number => phase.load.bytesPerSecond / 1e6;
  const getCpuUsPerSpan = (phase: Phase): number => phase.cpuUsPerSpan;
  const getLoopDelayMs = (phase: Phase): number => phase.leaderLoopDelayP99Ms;
  const collectPeakMemory = (system: SystemName): number[] => {
    const byRound = Map.groupBy(
      (load?.phases ?? []).filter((phase) => phase.of === system),
      ({ round }) => round,
    );
    return [...byRound.values()].map((phases) =>
      toMegabytes(Math.max(...phases.flatMap(({ memoryMiB }) => Object.values(memoryMiB)))),
    );
  };
  const [inFlight] = peakConcurrencies;
  const fdatasyncStats = summarizeRounds(
    (load?.disk ?? [])
      .flat()
      .filter(({ bytes }) => bytes === ackTargetProbeBytes)
      .map(({ p50Ms }) => p50Ms),
  );
  const ackTargetMs = 3 * fdatasyncStats.median + 3;
  const peakMemory = { ours: collectPeakMemory('Quorate'), theirs: collectPeakMemory('etcd') };
  const rows: BudgetRow[] = [
    ...peakConcurrencies.map((n): BudgetRow => ({
      label: `CP ingest, ${n} exports in flight`,
      unit: 'MB/s',
      target: '',
      ...compareSystems(phaseNames.peak(n), getMegabytesPerSecond),
    })),
    buildUpperBoundRow(
      'CPU per span, all nodes, at peak',
      'us',
      6,
      compareSystems(phaseNames.peak(inFlight), getCpuUsPerSpan),
    ),
    buildUpperBoundRow(
      "CPU per span, at half of Quorate's peak",
      'us',
      9,
      summarizeQuorate(phaseNames.half, getCpuUsPerSpan),
    ),
    buildUpperBoundRow('CPU per span, one serial writer', 'us', 12, compareSystems(phaseNames.serial, getCpuUsPerSpan)),
    {
      ...buildUpperBoundRow(
        "ack p50 at half of etcd's peak",
        'ms',
        ackTargetMs,
        compareSystems(phaseNames.halfEtcd, ({ load: { ack } }) => ack.p50),
      ),
      target: `<= ${formatFigure(ackTargetMs)} (3 fdatasync + 3)`,
    },
    ((): BudgetRow => {
      const measurements = compareSystems(phaseNames.halfEtcd, ({ load: { ack } }) => ack.p99);
      const verdict = checkUpperBound(measurements.ratio, 0.5);
      return {
        label: "ack p99 at half of etcd's peak",
        unit: 'ms',
        target: '<= 0.5 x etcd',
        ...measurements,
        ...verdict,
      };
    })(),
    buildUpperBoundRow(
      'leader event-loop delay p99, at peak',
      'ms',
      25,
      summarizeQuorate(phaseNames.peak(inFlight), getLoopDelayMs),
    ),
    buildUpperBoundRow(
      'leader event-loop delay p99, at half load',
      'ms',
      8,
      summarizeQuorate(phaseNames.half, getLoopDelayMs),
    ),
    buildUpperBoundRow(
      'leader event-loop delay p99, at half load with a large read',
      'ms',
      8,
      summarizeQuorate(phaseNames.largeRead, getLoopDelayMs),
    ),
    buildUpperBoundRow('peak memory per node', 'MB', 200, {
      ours: summarizeRounds(peakMemory.ours),
      theirs: summarizeRounds(peakMemory.theirs),
      ratio: summarizeRatios(peakMemory.ours, peakMemory.theirs),
    }),
  ];
  return load === undefined ? rows.map(({ label, unit, target }) => ({ label, unit, target, note: notRunNote })) : rows;
}

function buildStorageRows(storage: StorageResult | undefined): BudgetRow[] {
  const { spans, otlpBytes = Number.NaN, storedBytes = [], writtenBytes = [] } = storage ?? {};
  const sizeSuffix = spans === undefined ? '' : `, ${(spans / 1e6).toFixed(1)} M spans`;
  const smallStoreNote =
    spans !== undefined && spans < targetStoreSpans ? { note: 'the target assumes 10 M spans' } : {};
  const warm = storage?.warm ?? [];
  const cold = storage?.cold ?? [];
  const summarizeP50 = (rounds: readonly { p50: number }[]): { ours: RoundStats } => ({
    ours: summarizeRounds(rounds.map((round) => round.p50)),
  });
  const summarizeP99 = (rounds: readonly { p99: number }[]): { ours: RoundStats } => ({
    ours: summarizeRounds(rounds.map((round) => round.p99)),
  });
  const summarizeValues = (values: readonly number[]): { ours: RoundStats } => ({ ours: summarizeRounds(values) });
  const rows: BudgetRow[] = [
    { ...buildUpperBoundRow(`lookup p50, warm${sizeSuffix}`, 'ms', 3, summarizeP50(warm)), ...smallStoreNote },
    { ...buildUpperBoundRow(`lookup p99, warm${sizeSuffix}`, 'ms', 15, summarizeP99(warm)), ...smallStoreNote },
    {
      ...buildUpperBoundRow(`lookup p99, cold${sizeSuffix}`, 'ms', 50, summarizeP99(cold)),
      ...smallStoreNote,
      ...(cold.length === 0 ? { note: 'requires write access to /proc/sys/vm/drop_caches' } : {}),
    },
    buildUpperBoundRow(
      'stored bytes relative to OTLP bytes, per node',
      '%',
      25.5,
      summarizeValues(storedBytes.map((bytes) => (100 * bytes) / otlpBytes)),
    ),
    buildUpperBoundRow(
      'bytes written per stored byte, per node',
      'x',
      2.2,
      summarizeValues(storedBytes.map((bytes, node) => (writtenBytes[node] ?? Number.NaN) / bytes)),
    ),
    buildUpperBoundRow(
      `idle memory per node${sizeSuffix}`,
      'MB',
      200,
      summarizeValues((storage?.memoryMiB ?? []).map(toMegabytes)),
    ),
    {
      ...buildUpperBoundRow(
        `restart to ready, after a clean shutdown${sizeSuffix}`,
        'ms',
        1_000,
        summarizeValues(storage?.restartMs.clean ?? []),
      ),
      ...smallStoreNote,
    },
    {
      ...buildUpperBoundRow(
        `restart to ready, after SIGKILL${sizeSuffix}`,
        'ms',
        1_000,
        summarizeValues(storage?.restartMs.killed ?? []),
      ),
      ...smallStoreNote,
    },
  ];
  return storage === undefined
    ? rows.map(({ label, unit, target }) => ({ label, unit, target, note: notRunNote }))
    : rows;
}

/** Returns the rows that compare space and write amplification. They have no targets. */
export function buildAmplificationRows({ load, storage }: BenchResult): BudgetRow[] {
  const etcdAmplification = load?.etcdDisk ?? [];
  const summarizeAmplification = (bytes: readonly number[] | undefined): RoundStats =>
    summarizeRounds((bytes ?? []).map((nodeBytes) => nodeBytes / (storage?.otlpBytes ?? Number.NaN)));
  return [
    {
      label: 'bytes stored per OTLP byte, per node',
      unit: 'x',
      target: '',
      ours: summarizeAmplification(storage?.storedBytes),
      theirs: summarizeRounds(etcdAmplification.map(({ storedShare }) => storedShare)),
    },
    {
      label: 'bytes written per OTLP byte, per node',
      unit: 'x',
      target: '',
      ours: summarizeAmplification(storage?.writtenBytes),
      theirs: summarizeRounds(etcdAmplification.map(({ writtenShare }) => writtenShare)),
    },
  ];
}

function buildFailoverRow({ failover }: BenchResult): BudgetRow {
  const row = { label: 'leader killed (SIGKILL) to first ack, p99', unit: 'ms', target: '< 1,000' };
  if (failover === undefined) return { ...row, note: notRunNote };
  const { p50, p99, max } = summarizeLatency(failover.firstAckMs);
  const stats = { median: p99, min: percentile(failover.firstAckMs, 0), max, rounds: failover.rounds.length };
  const note = `${failover.rounds.length} kills, p50 ${formatFigure(p50)}; ${failover.missing} of ${failover.spans} acked spans missing`;
  return { ...row, ours: stats, meetsTarget: p99 < 1_000 && failover.missing === 0, note };
}

const toMegabytes = (mebibytes: number): number => (mebibytes * MiB) / 1e6;

function buildUpperBoundRow(
  label: string,
  unit: string,
  max: number,
  measurements: Pick<BudgetRow, 'ours' | 'theirs' | 'ratio'>,
): BudgetRow {
  return {
    label,
    unit,
    target: `<= ${max.toLocaleString('en')}`,
    ...measurements,
    ...checkUpperBound(measurements.ours, max),
  };
}

function checkUpperBound(stats: RoundStats | undefined, max: number): Pick<BudgetRow, 'meetsTarget'> {
  return stats === undefined || stats.rounds === 0 ? {} : { meetsTarget: stats.median <= max };
}
