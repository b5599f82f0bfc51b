/** The report of the day benchmark. Times are medians of the rounds, and ratios divide those medians. */
import { formatCount, pluralize } from '../../src/common/format.ts';
import { geometricMean, median, sumBy } from '../harness/statistics.ts';
import { formatFigure, formatRatio, formatTable } from '../harness/table.ts';
import { describeStore, formatLoadRows, type StoreResult } from '../peers/loaded-stores.ts';
import type { StoreName } from '../peers/stores.ts';
import type { RunKind } from './cases.ts';
import type { DayRound, RunSample } from './day-rounds.ts';
import { dayColumnCache, type DayResult } from './day.ts';

/** The kernel counts CPU time in ticks. In a ratio, a shorter time counts as one tick, so that no ratio is 0. */
const cpuTickMs = 10;

const listSamples = ({ rounds }: DayResult): RunSample[] => rounds.flatMap(({ samples }) => samples);

const selectSamples = (result: DayResult, store: StoreName, label: string): RunSample[] =>
  listSamples(result).filter((sample) => sample.store === store && sample.label === label);

/** Returns NaN if there is no such run. */
const getMedianMs = (samples: readonly RunSample[], kind: RunKind, time: 'cpuMs' | 'wallMs'): number =>
  median(samples.filter((sample) => sample.kind === kind).map((sample) => sample[time]));

const divideCpuTimes = (dividend: readonly RunSample[], divisor: readonly RunSample[], kind: RunKind): number =>
  Math.max(cpuTickMs, getMedianMs(dividend, kind, 'cpuMs')) / Math.max(cpuTickMs, getMedianMs(divisor, kind, 'cpuMs'));

const formatSeconds = (ms: number): string => (Number.isNaN(ms) ? '-' : (ms / 1_000).toFixed(3));
const formatRuns = (format: (kind: RunKind) => string): string => `${format('first')} / ${format('repeat')}`;

/** Describes the first wrong or incomplete answer of each store to each question. */
export function listDayFailures(result: DayResult): string[] {
  return result.questions.flatMap(({ label }) =>
    result.stores.flatMap(({ name }) => {
      const failed = selectSamples(result, name, label).find(({ failure }) => failure !== null);
      return failed === undefined ? [] : [`FAILED: "${label}" on ${name}, ${failed.kind} run: ${failed.failure}`];
    }),
  );
}

export function renderDay(result: DayResult): string[] {
  const { dataset, isMessy, spans, stores, rounds } = result;
  const failures = listDayFailures(result);
  return [
    `A ${isMessy ? 'messy ' : ''}day of ${formatCount(spans)} spans (${dataset}) on one node, with a column cache of ${dayColumnCache}.`,
    ...stores.map(describeStore),
    '',
    `The first run / its repeat, as medians of ${pluralize(rounds.length, 'restart')}. The repeat of the chart moves it by one step.`,
    '"whole" is the share of the scanned spans that took the whole-span path in first runs.',
    ...renderTimes(result),
    ...renderPeerRatios(result),
    ...renderVariantRatios(result),
    '',
    ...renderResources(result),
    '',
    ...(failures.length === 0 ? ['Every answer was complete and correct.'] : failures),
  ];
}

function renderTimes(result: DayResult): string[] {
  const header = result.stores.flatMap(({ name }) => [`${name}, s`, 'CPU s', 'whole']);
  const rows = result.questions.map(({ label }) => [
    label,
    ...result.stores.flatMap(({ name }) => {
      const samples = selectSamples(result, name, label);
      const mark = samples.some(({ failure }) => failure !== null) ? 'FAILED ' : '';
      return [
        mark + formatRuns((kind) => formatSeconds(getMedianMs(samples, kind, 'wallMs'))),
        formatRuns((kind) => formatSeconds(getMedianMs(samples, kind, 'cpuMs'))),
        formatWholeSpanShare(samples),
      ];
    }),
  ]);
  return formatTable(['', ...header], rows);
}

function formatWholeSpanShare(samples: readonly RunSample[]): string {
  const scans = samples.filter(({ kind }) => kind === 'first').map(({ scannedSpans }) => scannedSpans);
  const spans = sumBy(scans, ({ columns, whole }) => columns + whole);
  return spans === 0 ? '-' : `${formatFigure((100 * sumBy(scans, ({ whole }) => whole)) / spans)}%`;
}

function renderPeerRatios(result: DayResult): string[] {
  const peers = result.stores.map(({ name }) => name).filter((name) => name !== 'Quorate');
  const labels = result.questions.filter(({ role }) => role.kind === 'plain').map(({ label }) => label);
  if (peers.length === 0 || labels.length === 0) return [];
  const computeRatio = (label: string, peer: StoreName, kind: RunKind): number =>
    divideCpuTimes(selectSamples(result, 'Quorate', label), selectSamples(result, peer, label), kind);
  const computeMean = (peer: StoreName, kind: RunKind): number =>
    geometricMean(labels.map((label) => computeRatio(label, peer, kind)));
  const rows = labels.map((label) => [
    label,
    ...peers.map((peer) => formatRuns((kind) => formatRatio(computeRatio(label, peer, kind)))),
  ]);
  const meanRow = [
    `geometric mean of ${pluralize(labels.length, 'question')}`,
    ...peers.map((peer) => formatRuns((kind) => formatRatio(computeMean(peer, kind)))),
  ];
  return [
    '',
    "Quorate's CPU time divided by that of each peer, for the first run / its repeat.",
    ...formatTable(['', ...peers], [...rows, meanRow]),
  ];
}

function renderVariantRatios(result: DayResult): string[] {
  const nodes = result.stores.map(({ name }) => name).filter((name) => name !== 'VictoriaTraces');
  const rows = result.questions.flatMap(({ label, role }) => {
    if (role.kind !== 'variant') return [];
    const figures = nodes.flatMap((name) => {
      const variant = selectSamples(result, name, label);
      const plain = selectSamples(result, name, role.plainLabel);
      return [
        formatRatio(divideCpuTimes(variant, plain, 'first')),
        formatRatio(divideCpuTimes(variant, plain, 'rescan')),
        [variant, plain].map((samples) => formatSeconds(getMedianMs(samples, 'rescan', 'cpuMs'))).join(' / '),
      ];
    });
    return [[label, role.plainLabel, ...figures]];
  });
  if (rows.length === 0) return [];
  const header = nodes.flatMap((name) => [`${name}, first`, 'rescan', 'rescan CPU s']);
  return [
    '',
    'The CPU time of each variant divided by that of its plain question. First runs favor the variant, which is asked',
    'later. In a rescan, both find the node warm, and neither can use cached results.',
    ...formatTable(['', 'plain question', ...header], rows, 1),
  ];
}

function renderResources({ stores, rounds }: DayResult): string[] {
  const formatRow = (label: string, pick: (store: StoreResult) => number): string[] => [
    label,
    ...stores.map((store) => formatFigure(pick(store))),
  ];
  const listByRound = (name: StoreName, figure: Exclude<keyof DayRound, 'samples'>): number[] =>
    rounds.map((round) => round[figure][name] ?? Number.NaN);
  return formatTable(
    ['', ...stores.map(({ name }) => name)],
    [
      ...formatLoadRows(stores),
      formatRow('CPU s from the start until idle', ({ name }) => median(listByRound(name, 'warmUpCpuMs')) / 1_000),
      formatRow('peak anonymous memory during the plain questions, MiB', ({ name }) =>
        Math.max(...listByRound(name, 'sharedPeaksMiB')),
      ),
      formatRow('peak anonymous memory during the variants and jobs, MiB', ({ name }) =>
        Math.max(...listByRound(name, 'variantPeaksMiB')),
      ),
    ],
  );
}
