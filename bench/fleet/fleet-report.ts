/** The report of the fleet benchmark. Times are medians of the rounds, and ratios divide those medians. */
import { formatCount, pluralize } from '../../src/common/format.ts';
import { geometricMean, median, sumBy } from '../harness/statistics.ts';
import { formatFigure, formatRatio, formatTable } from '../harness/table.ts';
import { describeStore, formatLoadRows } from '../peers/loaded-stores.ts';
import type { StoreName } from '../peers/stores.ts';
import type { JobSample, RunTimes, Session } from './fleet-rounds.ts';
import type { FleetPart, FleetResult, PartResult } from './fleet.ts';
import { type LiveSession, liveSpansPerSecond } from './live.ts';

/** The first run of a job, or the mean of all its runs. */
type RunSelection = 'first' | 'all';

const titles: Readonly<Record<FleetPart, string>> = {
  everyday: 'Everyday jobs.',
  further: 'Further jobs, on other columns and with odd time ranges.',
  clients: "Jobs through other clients, without the client's CPU time. VictoriaTraces answers them over HTTP.",
  gateway: "Everyday jobs through a gateway, including the gateway's CPU time. VictoriaTraces answers them directly.",
  live: `Everyday jobs while ${formatCount(liveSpansPerSecond)} spans per second arrive, less the CPU time of the ingest.`,
};

const formatRuns = (format: (runs: RunSelection) => string): string => `${format('first')} / ${format('all')}`;

const hasFailed = (samples: readonly JobSample[]): boolean => samples.some(({ failure }) => failure !== null);

const listLabels = (sessions: readonly Session[]): string[] => [
  ...new Set(sessions.flatMap(({ samples }) => samples.map(({ label }) => label))),
];

const selectSamples = (sessions: readonly Session[], store: StoreName, label: string): JobSample[] =>
  sessions
    .filter((session) => session.store === store)
    .flatMap(({ samples }) => samples.filter((sample) => sample.label === label));

/** Returns NaN if there are no samples. */
function getMedianMs(samples: readonly JobSample[], selection: RunSelection, time: keyof RunTimes): number {
  const selectedRuns = samples.map(({ runs }) => (selection === 'first' ? runs.slice(0, 1) : runs));
  return median(selectedRuns.map((runs) => sumBy(runs, (run) => run[time]) / runs.length));
}

/** Divides Quorate's CPU time by the peer's, for the jobs that both have answered correctly. */
function computeRatios(sessions: readonly Session[], peer: StoreName): Map<string, Record<RunSelection, number>> {
  const ratios = new Map<string, Record<RunSelection, number>>();
  for (const label of listLabels(sessions)) {
    const ours = selectSamples(sessions, 'Quorate', label);
    const theirs = selectSamples(sessions, peer, label);
    if (theirs.length === 0 || hasFailed(ours) || hasFailed(theirs)) continue;
    const divide = (runs: RunSelection): number =>
      getMedianMs(ours, runs, 'cpuMs') / getMedianMs(theirs, runs, 'cpuMs');
    ratios.set(label, { first: divide('first'), all: divide('all') });
  }
  return ratios;
}

/** Describes the first wrong or incomplete answer of each store to each job. */
export function listFleetFailures({ parts, stores }: FleetResult): string[] {
  return parts.flatMap(({ part, sessions }) =>
    listLabels(sessions).flatMap((label) =>
      stores.flatMap(({ name }) => {
        const failed = selectSamples(sessions, name, label).find(({ failure }) => failure !== null);
        return failed === undefined ? [] : [`FAILED: "${label}" on ${name}, part ${part}: ${failed.failure}`];
      }),
    ),
  );
}

export function renderFleet(result: FleetResult): string[] {
  const { seed, spans, rounds, stores, parts } = result;
  const names = stores.map(({ name }) => name);
  const failures = listFleetFailures(result);
  return [
    `A fleet of ${formatCount(spans)} spans (seed ${seed}) on one node.`,
    ...stores.map(describeStore),
    '',
    ...formatTable(['', ...names], formatLoadRows(stores)),
    '',
    `Times are CPU ms of all threads, for the first run / the mean of all runs, as medians of ${pluralize(rounds, 'restart')}.`,
    'Only "elapsed" is the response time, in ms. Ratios divide the CPU time of Quorate by that of a peer.',
    ...parts.flatMap((part) => ['', ...renderFleetPart(part)]),
    '',
    ...(failures.length === 0 ? ['Every answer was complete and correct.'] : failures),
  ];
}

export function renderFleetPart(result: PartResult): string[] {
  const names = [...new Set(result.sessions.map(({ store }) => store))];
  return [titles[result.part], ...renderJobs(result.sessions, names), '', ...renderResources(result, names)];
}

function renderJobs(sessions: readonly Session[], names: readonly StoreName[]): string[] {
  const peers = names
    .filter((name) => name !== 'Quorate')
    .map((name) => ({ name, ratios: computeRatios(sessions, name) }));
  const formatTimes = (name: StoreName, label: string, time: keyof RunTimes): string => {
    const samples = selectSamples(sessions, name, label);
    if (samples.length === 0) return '';
    return (hasFailed(samples) ? 'FAILED ' : '') + formatRuns((runs) => formatFigure(getMedianMs(samples, runs, time)));
  };
  const rows = listLabels(sessions).map((label) => [
    label,
    formatTimes('Quorate', label, 'wallMs'),
    ...names.map((name) => formatTimes(name, label, 'cpuMs')),
    ...peers.map(({ ratios }) => {
      const ratio = ratios.get(label);
      return ratio === undefined ? '' : formatRuns((runs) => formatRatio(ratio[runs]));
    }),
  ]);
  const summaries = peers
    .filter(({ ratios }) => ratios.size > 0)
    .map(({ name, ratios }) => {
      const listRatios = (runs: RunSelection): number[] => Array.from(ratios.values(), (ratio) => ratio[runs]);
      const mean = formatRuns((runs) => formatRatio(geometricMean(listRatios(runs))));
      const worst = formatRuns((runs) => formatRatio(Math.max(...listRatios(runs))));
      const ahead = formatRuns((runs) => String(listRatios(runs).filter((ratio) => ratio < 1).length));
      return `Quorate / ${name}, geometric mean of ${pluralize(ratios.size, 'job')}: ${mean} (worst ${worst}, ahead in ${ahead})`;
    });
  return [...formatTable(['', 'elapsed', ...names, ...peers.map(({ name }) => `/ ${name}`)], rows), ...summaries];
}

function renderResources(result: PartResult, names: readonly StoreName[]): string[] {
  const formatRows = <Item extends Session>(
    sessions: readonly Item[],
    figures: Readonly<Record<string, (storeSessions: Item[]) => number>>,
  ): string[][] =>
    Object.entries(figures).map(([label, summarize]) => [
      label,
      ...names.map((name) => formatFigure(summarize(sessions.filter(({ store }) => store === name)))),
    ]);
  const rows = formatRows<Session>(result.sessions, {
    'CPU s from the start until the first job': (all) => median(all.map(({ startCpuMs }) => startCpuMs)) / 1_000,
    'peak anonymous memory, MiB': (all) => Math.max(...all.map(({ peakAnonymousMiB }) => peakAnonymousMiB)),
    'peak resident memory, MiB': (all) => Math.max(...all.map(({ peakResidentMiB }) => peakResidentMiB)),
  });
  if (result.part === 'live')
    rows.push(
      ...formatRows<LiveSession>(result.sessions, {
        'spans per second': (all) => median(all.map(({ spansPerSecond }) => spansPerSecond)),
        'cores for the ingest alone': (all) => median(all.map(({ ingestCores }) => ingestCores)),
        'expired log entries': (all) => Math.max(...all.map(({ expiredEntries }) => expiredEntries)),
      }),
    );
  return formatTable(['', ...names], rows);
}
