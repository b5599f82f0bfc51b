/** Renders a benchmark result as text: the conditions, the budget table, each section, and any anomalies. */
import { formatCount, pluralize } from '../src/common/format.ts';
import { buildBudgetRows } from './budget.ts';
import { summarizeLatency, type RoundStats, sumBy } from './harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable, formatMedian, formatRange } from './harness/table.ts';
import { type BenchResult, sections } from './registry.ts';
import { peakConcurrencies, toEquivalentPuts } from './sections/etcd-comparison.ts';
import { listLatencyPhases } from './sections/latency.ts';

export function renderReport(result: BenchResult): string {
  const renderedSections = sections.flatMap(([key, section]) =>
    result[key] === undefined || section.render === undefined ? [] : [section.render(result[key])],
  );
  return [renderConditions(result), renderBudget(result), ...renderedSections, renderAnomalies(result)]
    .filter((lines) => lines.length > 0)
    .map((lines) => lines.join('\n'))
    .join('\n\n');
}

function renderConditions({ machine, load, ...result }: BenchResult): string[] {
  const busyWarning =
    machine.loadAverage > 0.25 * machine.cpus ? ' (the machine was busy, so results may understate performance)' : '';
  const lines = [
    `${pluralize(result.nodes, 'node')}, CP, OTLP/protobuf over HTTP, round-robin across nodes, ${result.spansPerBatch} spans per export, ` +
      `${result.bytesPerSpan.toFixed(0)} bytes per span; ${result.seconds} s per phase, ${result.rounds} rounds`,
    `commit ${result.commit}, ${result.startedAt}; ${machine.cpus} CPUs (${machine.cpuModel}), shared by servers and generator; ` +
      `${(machine.memoryMiB / 1024).toFixed(0)} GiB; ${machine.fileSystem}; Node ${machine.node}; Linux ${machine.kernel}; ` +
      `load average before the run ${machine.loadAverage.toFixed(1)}${busyWarning}`,
  ];
  if (load === undefined) return lines;
  const probesBySize = Map.groupBy(load.disk.flat(), ({ bytes }) => bytes);
  const probeSummaries = Array.from(probesBySize, ([bytes, probes]) => {
    const latencies = [probes.map(({ p50Ms }) => p50Ms), probes.map(({ p99Ms }) => p99Ms)].map(formatMedian);
    const throughput = formatMedian(probes.map(({ bytesPerSecond }) => bytesPerSecond / 1e6));
    return `${bytes / 1024} KiB ${latencies.join(' / ')} ms (${throughput} MB/s)`;
  });
  const formatIdleCores = (system: string): string =>
    formatMedian(load.phases.filter(({ of }) => of !== system).map(({ idleOtherCores }) => idleOtherCores));
  const peakPhases = load.phases.filter(({ name }) => name.startsWith('peak'));
  const formatGeneratorCores = (system: string): string =>
    formatMedian(peakPhases.filter(({ of }) => of === system).map((phase) => phase.load.generatorCores));
  const bytesPerExport = result.bytesPerSpan * result.spansPerBatch;
  return [
    ...lines,
    `${result.etcd ?? 'etcd'}, 3 members, the same data sent to the leader over gRPC as 64 KiB values, with equal bytes in flight ` +
      `(${peakConcurrencies.map((inFlight) => `${toEquivalentPuts(inFlight, bytesPerExport)} puts for ${inFlight} exports`).join(', ')}); ` +
      `half of its peak is ${formatFigure(load.halfOfEtcdBytesPerSecond / 1e6)} MB/s`,
    `append and fdatasync latency on the idle disk, p50 / p99: ${probeSummaries.join(', ')}`,
    `load generator CPU at peak (excluded from results): ${formatGeneratorCores('Quorate')} cores for Quorate, ${formatGeneratorCores('etcd')} for etcd; ` +
      `idle CPU while the other system is measured: ${formatIdleCores('Quorate')} cores for Quorate, ${formatIdleCores('etcd')} for etcd`,
  ];
}

/** Returns no lines if the run has measured none of the targets. */
function renderBudget(result: BenchResult): string[] {
  const budgetRows = buildBudgetRows(result);
  if (budgetRows.every(({ quorate }) => quorate === undefined || quorate.rounds === 0)) return [];
  const formatCells = (stats: RoundStats | undefined): string[] =>
    stats === undefined || stats.rounds === 0
      ? ['', '']
      : [formatFigure(stats.median), stats.rounds === 1 ? '' : formatRange(stats)];
  const rows = budgetRows.map((row) => [
    row.label,
    row.unit,
    row.target,
    ...[row.quorate, row.etcd, row.ratio].flatMap(formatCells),
    row.meetsTarget === undefined ? '' : formatVerdict(row.meetsTarget),
    row.note ?? '',
  ]);
  return formatTable(
    ['', '', 'target', 'Quorate', 'min..max', 'etcd', 'min..max', 'ratio', 'min..max', '', ''],
    rows,
    10,
  );
}

/** Lists elections, retries, errors and similar events that would invalidate the results. */
function renderAnomalies({ load, latency, steady }: BenchResult): string[] {
  const latencyPhases = latency?.trials.flatMap(listLatencyPhases);
  const steadyPhases = steady?.trials.flatMap((trial) => trial.phases);
  const phases = [load?.phases, latencyPhases, steadyPhases].flatMap((list) => list ?? []);
  const countElections = (system: string): number =>
    sumBy(phases, ({ of, elections }) => (of === system ? elections : 0));
  const formatTotals = (field: 'retries' | 'refused' | 'errors'): string => {
    const totals = new Map<string, number>();
    for (const phase of phases)
      for (const [reason, count] of Object.entries(phase.load[field])) {
        const key = `${phase.of}: ${reason}`;
        totals.set(key, (totals.get(key) ?? 0) + count);
      }
    return Array.from(totals, ([key, count]) => `${count} x ${key}`).join(', ') || 'none';
  };
  const loads = phases.map((phase) => phase.load);
  const lookupCount = sumBy(loads, ({ lookup }) => lookup.count);
  const wrongLookupCount = sumBy(loads, ({ lookupsWrong }) => lookupsWrong);
  const lines = [
    `elections under load        Quorate ${countElections('Quorate')}, etcd ${countElections('etcd')}`,
    `retries by status           ${formatTotals('retries')}`,
    `rejected without retry      ${formatTotals('refused')}`,
    `errors                      ${formatTotals('errors')}`,
    `acked but not found         ${wrongLookupCount} of ${formatCount(lookupCount)} lookups`,
    `skipped by the open loop    ${sumBy(loads, ({ skipped }) => skipped)} requests`,
  ];
  if (load === undefined) return lines;
  const { count, p50 } = summarizeLatency(load.largeTraceReads);
  return [...lines, `100,000-span trace as JSON  read ${count} times, median ${formatFigure(p50 / 1_000)} s`];
}
