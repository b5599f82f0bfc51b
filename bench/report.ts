/** Renders a benchmark result as text: the conditions, the budget table, each section, and any anomalies. */
import { type BudgetRow, buildBudgetRows, buildAmplificationRows } from './budget.ts';
import type { Phase } from './harness/phases.ts';
import { summarizeLatency, summarizeRounds, type RoundStats } from './harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable } from './harness/table.ts';
import { etcdValueBytes } from './load/sender.ts';
import { renderPacks } from './packs/packs.ts';
import type { BenchResult } from './result.ts';
import { renderSearches } from './search/searches.ts';
import { renderArchive } from './sections/archive.ts';
import { renderBadSearch } from './sections/bad-search.ts';
import { renderBesideArchive } from './sections/beside-archive.ts';
import { renderCells } from './sections/cells.ts';
import { renderDeletion } from './sections/deletion.ts';
import { renderAuthorization } from './sections/authorization.ts';
import { renderEvents } from './sections/events.ts';
import { renderGateway } from './sections/gateway.ts';
import { listLatencyPhases, renderLatency } from './sections/latency.ts';
import { renderSecurity } from './sections/security.ts';
import { renderModes } from './sections/modes.ts';
import { peakConcurrencies } from './sections/etcd-comparison.ts';
import { renderSmallExports } from './sections/small-exports.ts';
import { renderUi } from './sections/ui.ts';
import { renderTenants } from './tenants.ts';

export function renderReport(result: BenchResult): string {
  const lines = [...renderConditions(result), '', ...renderBudget(result)];
  if (result.matrix !== undefined) lines.push('', ...renderMatrix(result.matrix));
  if (result.small !== undefined) lines.push('', ...renderSmallExports(result.small));
  if (result.modes !== undefined) lines.push('', ...renderModes(result.modes));
  if (result.lock !== undefined) lines.push('', ...renderSecurity(result.lock));
  if (result.authorizer !== undefined) lines.push('', ...renderAuthorization(result.authorizer));
  if (result.events !== undefined) lines.push('', ...renderEvents(result.events));
  if (result.gateway !== undefined) lines.push('', ...renderGateway(result.gateway));
  if (result.cells !== undefined) lines.push('', ...renderCells(result.cells));
  if (result.latency !== undefined) lines.push('', ...renderLatency(result.latency));
  if (result.searches !== undefined) lines.push('', ...renderSearches(result.searches));
  if (result.badSearch !== undefined) lines.push('', ...renderBadSearch(result.badSearch));
  if (result.ui !== undefined) lines.push('', ...renderUi(result.ui));
  if (result.archive !== undefined) lines.push('', ...renderArchive(result.archive));
  if (result.besideArchive !== undefined) lines.push('', ...renderBesideArchive(result.besideArchive));
  if (result.deletion !== undefined) lines.push('', ...renderDeletion(result.deletion));
  if (result.packs !== undefined) lines.push('', ...renderPacks(result.packs));
  if (result.tenants !== undefined) lines.push('', ...renderTenants(result.tenants));
  lines.push('', ...renderAnomalies(result));
  return lines.join('\n');
}

function renderConditions({ machine, load, ...result }: BenchResult): string[] {
  const busyWarning =
    machine.loadAverage > 0.25 * machine.cpus ? ' (the machine was busy, so results may understate performance)' : '';
  const lines = [
    `${result.nodes === 1 ? '1 node' : `${result.nodes} nodes`}, CP, OTLP/protobuf over HTTP, round-robin across nodes, ${result.spansPerBatch} spans per export, ` +
      `${result.bytesPerSpan.toFixed(0)} bytes per span; ${result.seconds} s per phase, ${result.rounds} rounds`,
    `commit ${result.commit}, ${result.startedAt}; ${machine.cpus} CPUs (${machine.cpuModel}), shared by servers and generator; ` +
      `${(machine.memoryMiB / 1024).toFixed(0)} GiB; ${machine.fileSystem}; Node ${machine.node}; Linux ${machine.kernel}; ` +
      `load average before the run ${machine.loadAverage.toFixed(1)}${busyWarning}`,
  ];
  if (load === undefined) return lines;
  const sizes = load.disk[0]?.map(({ bytes }) => bytes) ?? [];
  const probeSummaries = sizes.map((bytes) => {
    const rounds = load.disk.flat().filter((probe) => probe.bytes === bytes);
    const median = (pick: (probe: (typeof rounds)[number]) => number): number =>
      summarizeRounds(rounds.map(pick)).median;
    return (
      `${bytes / 1024} KiB ${formatFigure(median(({ p50Ms }) => p50Ms))} / ${formatFigure(median(({ p99Ms }) => p99Ms))} ms ` +
      `(${formatFigure(median(({ bytesPerSecond }) => bytesPerSecond) / 1e6)} MB/s)`
    );
  });
  const formatIdleCores = (system: string): string =>
    formatFigure(
      summarizeRounds(load.phases.filter((phase) => phase.of !== system).map(({ idleOtherCores }) => idleOtherCores))
        .median,
    );
  const formatGeneratorCores = (system: string): string =>
    formatFigure(
      summarizeRounds(
        load.phases.filter((phase) => phase.of === system && phase.name.startsWith('peak')).map(getGeneratorCores),
      ).median,
    );
  return [
    ...lines,
    `${result.etcd ?? 'etcd'}, 3 members, the same data sent to the leader over gRPC as 64 KiB values, with equal bytes in flight ` +
      `(${peakConcurrencies.map((inFlight) => `${toEquivalentPuts(inFlight, result)} puts for ${inFlight} exports`).join(', ')}); ` +
      `half of its peak is ${formatFigure(load.halfOfEtcdBytesPerSecond / 1e6)} MB/s`,
    `append and fdatasync latency on the idle disk, p50 / p99: ${probeSummaries.join(', ')}`,
    `load generator CPU at peak (excluded from results): ${formatGeneratorCores('Quorate')} cores for Quorate, ${formatGeneratorCores('etcd')} for etcd; ` +
      `idle CPU while the other system is measured: ${formatIdleCores('Quorate')} cores for Quorate, ${formatIdleCores('etcd')} for etcd`,
  ];
}

const getGeneratorCores = ({ load }: Phase): number => load.generatorCores;

function toEquivalentPuts(
  inFlight: number,
  { bytesPerSpan, spansPerBatch }: Pick<BenchResult, 'bytesPerSpan' | 'spansPerBatch'>,
): number {
  return Math.ceil((inFlight * bytesPerSpan * spansPerBatch) / etcdValueBytes);
}

function renderBudget(result: BenchResult): string[] {
  const formatRowVerdict = (row: BudgetRow): string =>
    row.meetsTarget === undefined ? '' : formatVerdict(row.meetsTarget);
  const rows = [...buildBudgetRows(result), ...buildAmplificationRows(result)].map((row) => [
    row.label,
    row.unit,
    row.target,
    formatMedian(row.ours),
    formatRange(row.ours),
    formatMedian(row.theirs),
    formatRange(row.theirs),
    formatMedian(row.ratio),
    formatRange(row.ratio),
    formatRowVerdict(row),
    row.note ?? '',
  ]);
  return formatTable(
    ['', '', 'target', 'Quorate', 'min..max', 'etcd', 'min..max', 'ratio', 'min..max', '', ''],
    rows,
    10,
  );
}

function renderMatrix(phases: readonly Phase[]): string[] {
  const header = [
    'load',
    'spans/s',
    'MB/s',
    'CPU us/span',
    'ack p50 / p99 ms',
    'lookup p50 / p99 ms',
    'loop delay p99 ms',
    'cores: nodes + generator',
    'busiest node',
  ];
  const rows = phases.map((phase) => {
    const { load } = phase;
    const hasNoExports = load.spansAcked === 0;
    return [
      phase.name,
      hasNoExports ? '' : Math.round(load.spansPerSecond).toLocaleString('en'),
      hasNoExports ? '' : formatFigure(load.bytesPerSecond / 1e6),
      hasNoExports ? '' : formatFigure(phase.cpuUsPerSpan),
      formatP50P99(load.ack),
      formatP50P99(load.lookup),
      formatFigure(phase.leaderLoopDelayP99Ms),
      `${formatFigure(phase.cpuCores)} + ${formatFigure(load.generatorCores)}`,
      `${(100 * Math.max(...Object.values(phase.cpuSharePerServer))).toFixed(0)}%`,
    ];
  });
  return formatTable(header, rows);
}

/** Lists elections, retries, errors and similar events that would invalidate the results. */
function renderAnomalies({ load, matrix: matrixPhases = [], storage, badSearch, latency }: BenchResult): string[] {
  const searchPhases = [...(badSearch?.without ?? []), ...(badSearch?.beside ?? [])];
  const phases = [
    ...(load?.phases ?? []),
    ...matrixPhases,
    ...searchPhases,
    ...listLatencyPhases(latency?.trials ?? []),
  ];
  const sum = (pick: (phase: Phase) => number, subset = phases): number =>
    subset.reduce((total, phase) => total + pick(phase), 0);
  const countElections = (name: string): number =>
    sum(
      ({ elections: count }) => count,
      phases.filter((phase) => phase.of === name),
    );
  const formatCounts = (pick: (phase: Phase) => Readonly<Record<string, number>>): string => {
    const totals: Record<string, number> = {};
    for (const { of: system, ...phase } of phases) {
      for (const [key, count] of Object.entries(pick({ of: system, ...phase })))
        totals[`${system}: ${key}`] = (totals[`${system}: ${key}`] ?? 0) + count;
    }
    return (
      Object.entries(totals)
        .map(([key, count]) => `${count} x ${key}`)
        .join(', ') || 'none'
    );
  };
  const lookupCount =
    sum((phase) => phase.load.lookup.count) + (storage?.warm ?? []).reduce((total, { count }) => total + count, 0);
  const wrongLookupCount = sum((phase) => phase.load.lookupsWrong) + (storage?.lookupsWrong ?? 0);
  const largeReads = summarizeLatency(load?.largeTraceReads ?? []);
  return [
    `elections under load        Quorate ${countElections('Quorate') + (storage?.elections ?? 0)}, etcd ${countElections('etcd')}`,
    `retries by status           ${formatCounts((phase) => phase.load.retries)}`,
    `rejected without retry      ${formatCounts((phase) => phase.load.refused)}`,
    `errors                      ${formatCounts((phase) => phase.load.errors)}`,
    `acked but not found         ${wrongLookupCount} of ${lookupCount.toLocaleString('en')} lookups`,
    `skipped by the open loop    ${sum((phase) => phase.load.skipped)} requests`,
    ...(load === undefined
      ? []
      : [
          `100,000-span trace as JSON  read ${largeReads.count} times, median ${formatFigure(largeReads.p50 / 1_000)} s`,
        ]),
  ];
}

function formatMedian(stats: RoundStats | undefined): string {
  return stats === undefined || stats.rounds === 0 ? '' : formatFigure(stats.median);
}

function formatRange(stats: RoundStats | undefined): string {
  return stats === undefined || stats.rounds < 2 ? '' : `${formatFigure(stats.min)}..${formatFigure(stats.max)}`;
}

function formatP50P99({ count, p50, p99 }: { count: number; p50: number; p99: number }): string {
  return count === 0 ? '' : `${formatFigure(p50)} / ${formatFigure(p99)}`;
}
