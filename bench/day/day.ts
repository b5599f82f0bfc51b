/**
 * The `day` section: loads a day of traffic into each store, restarts the stores, and measures and checks their
 * answers to the same questions.
 */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { formatCount } from '../../src/common/format.ts';
import { hourMs } from '../../src/common/units.ts';
import { exitWithUsageError, logProgress } from '../harness/command-line.ts';
import { measureStoredBytes, readMemoryMiB, startCpuMeter } from '../harness/measure.ts';
import { formatFigure, formatTable } from '../harness/table.ts';
import { median } from '../harness/statistics.ts';
import { type PeersOptions, type PeersSettings, preparePackedStores, withRunning } from '../peers/peers.ts';
import { orderForRound } from '../peers/rounds.ts';
import { QuorateStore, type Store, type StoreName, waitUntilIdle } from '../peers/stores.ts';
import { askQuestion, type Sample } from './answers.ts';
import { type Background, createBackground } from './background.ts';
import { createQuestionCases, type QuestionCase } from './questions.ts';
import { DayTraffic, type DayTruth } from './traffic.ts';

export interface DaySettings extends Omit<PeersSettings, 'parts'> {
  readonly isMessy: boolean;
}

interface Load {
  readonly program: string | undefined;
  readonly cpuUsPerSpan: number;
  readonly peakMemoryMiB: number;
}

/** A store is added only after its load has finished, so an interrupted load is never reused. */
interface Manifest {
  readonly truth: DayTruth;
  readonly otlpBytesPerSpan: number;
  readonly loads: Partial<Record<StoreName, Load>>;
}

interface StoreResult {
  readonly name: StoreName;
  readonly program: string | undefined;
  /** If true, `load` was measured by an earlier run. */
  readonly isReused: boolean;
  readonly load: Load | undefined;
  readonly diskBytesPerSpan: number;
  readonly peakQueryMemoryMiB: number;
}

interface QuestionResult {
  readonly label: string;
  /** The first run, followed by the repeats. */
  readonly samples: Partial<Record<StoreName, Sample[]>>;
}

export interface DayResult {
  readonly dataset: string;
  readonly isMessy: boolean;
  readonly spans: number;
  readonly bytesPerSpan: number;
  readonly stores: readonly StoreResult[];
  readonly questions: readonly QuestionResult[];
}

/** The value in the Helm chart. */
const columnCache = '200MiB';
const memorySampleIntervalMs = 100;

export async function measureDay(settings: DaySettings, options: PeersOptions): Promise<DayResult> {
  const { recording, programs, queryFilter, isMessy } = settings;
  const { spans, rounds, temporaryDirectory, persistentDirectory = temporaryDirectory } = options;
  const dataset = recording === null ? 'generator' : basename(recording);
  const directory = join(persistentDirectory, `quorate-day-${dataset}-${spans}${isMessy ? '-messy' : ''}`);
  const manifestPath = join(directory, 'manifest.json');
  let manifest = existsSync(manifestPath) ? (JSON.parse(readFileSync(manifestPath, 'utf8')) as Manifest) : null;
  // Checkouts of Quorate may reuse each other's store.
  const isLoaded = ([name, program]: [string, string]): boolean => {
    const load = manifest?.loads[name as StoreName];
    return load !== undefined && (name === 'Quorate' || load.program === program);
  };
  const missingNames = Object.entries(programs).flatMap((entry) => (isLoaded(entry) ? [] : [entry[0]]));
  for (const name of missingNames) {
    delete manifest?.loads[name as StoreName];
    if (manifest !== null) writeFileSync(manifestPath, JSON.stringify(manifest));
    rmSync(join(directory, name), { recursive: true, force: true });
  }
  mkdirSync(directory, { recursive: true });
  const stores = await preparePackedStores(programs, directory, { QUORATE_COLUMN_CACHE: columnCache });

  let background: Background | undefined;
  for (const store of stores) {
    if (!missingNames.includes(store.name)) {
      logProgress(`reusing the store of ${store.name} in ${directory}`);
      // Another version may have written the store, and its reindexing must not count as the cost of a question.
      if (store instanceof QuorateStore) await withRunning([store], () => store.waitUntilSettled());
      continue;
    }
    logProgress(`loading about ${formatCount(spans)} spans into ${store.name}`);
    background ??= createBackground(recording, spans);
    const toMs: number = manifest?.truth.range.toMs ?? hourMs * Math.floor(Date.now() / hourMs);
    const traffic = new DayTraffic(background, { toMs, isMessy });
    const { cpuUs, peakMemoryMiB } = await loadStore(store, traffic);
    manifest ??= { truth: traffic.computeTruth(), otlpBytesPerSpan: background.bytesPerSpan, loads: {} };
    manifest.loads[store.name] = {
      program: programs[store.name],
      cpuUsPerSpan: cpuUs / manifest.truth.spans,
      peakMemoryMiB,
    };
    writeFileSync(manifestPath, JSON.stringify(manifest));
  }
  if (manifest === null) throw new Error('no store has been loaded');

  const { truth, otlpBytesPerSpan, loads } = manifest;
  const cases = createQuestionCases(truth, rounds).filter(({ label }) => label.includes(queryFilter));
  if (cases.length === 0) exitWithUsageError(`--queries: no question has "${queryFilter}" in its label.`);
  const { result: questions, peaksMiB } = await withRunning(stores, async () => {
    await Promise.all(stores.map(waitUntilIdle));
    return withMemorySampling(stores, () => askQuestions(stores, cases));
  });
  const storeResults = stores.map(({ name }): StoreResult => {
    const { total, ballast } = measureStoredBytes(join(directory, name));
    return {
      name,
      program: programs[name],
      isReused: !missingNames.includes(name),
      load: loads[name],
      diskBytesPerSpan: (total - ballast) / truth.spans,
      peakQueryMemoryMiB: peaksMiB.get(name) ?? Number.NaN,
    };
  });
  return { dataset, isMessy, spans: truth.spans, bytesPerSpan: otlpBytesPerSpan, stores: storeResults, questions };
}

/** Runs the store alone. The CPU time includes the background work that the load causes. */
function loadStore(store: Store, traffic: DayTraffic): Promise<{ cpuUs: number; peakMemoryMiB: number }> {
  return withRunning([store], async () => {
    await waitUntilIdle(store);
    const { result: cpuUs, peaksMiB } = await withMemorySampling([store], async () => {
      const readUsedUs = startCpuMeter([store.pid]);
      await store.load(traffic.generateExports());
      return readUsedUs() + (await store.finishLoading());
    });
    return { cpuUs, peakMemoryMiB: peaksMiB.get(store.name) ?? Number.NaN };
  });
}

/** Samples anonymous memory while `body` runs, because the kernel's own peak includes mapped files. */
async function withMemorySampling<Result>(
  stores: readonly Store[],
  body: () => Promise<Result>,
): Promise<{ result: Result; peaksMiB: ReadonlyMap<StoreName, number> }> {
  const peaksMiB = new Map<StoreName, number>();
  const sample = (): void => {
    for (const store of stores)
      try {
        const memoryMiB = readMemoryMiB(store.pid);
        if (memoryMiB > (peaksMiB.get(store.name) ?? 0)) peaksMiB.set(store.name, memoryMiB);
      } catch {
        // The store has no process while it restarts.
      }
  };
  const timer = setInterval(sample, memorySampleIntervalMs);
  const result = await body().finally(() => clearInterval(timer));
  sample();
  return { result, peaksMiB };
}

async function askQuestions(stores: readonly Store[], cases: readonly QuestionCase[]): Promise<QuestionResult[]> {
  const results: QuestionResult[] = [];
  for (const { label, runs } of cases) {
    logProgress(label);
    const samples: QuestionResult['samples'] = {};
    for (const [round, question] of runs.entries())
      for (const store of orderForRound(stores, round))
        (samples[store.name] ??= []).push(await askQuestion(store, question));
    results.push({ label, samples });
  }
  return results;
}

/** Describes the first wrong or incomplete answer of each store to each question. */
export const listDayFailures = ({ questions }: DayResult): string[] =>
  questions.flatMap(({ label, samples }) =>
    Object.entries(samples).flatMap(([name, runs]) => {
      const run = runs.findIndex(({ failure }) => failure !== null);
      return run === -1 ? [] : [`FAILED: "${label}" on ${name}, run ${run + 1}: ${runs[run]?.failure}`];
    }),
  );

export function renderDay(result: DayResult): string[] {
  const { dataset, isMessy, spans, stores, questions } = result;
  const failures = listDayFailures(result);
  const formatRow = (label: string, pick: (store: StoreResult) => number | undefined): string[] => [
    label,
    ...stores.map((store) => formatFigure(pick(store) ?? Number.NaN)),
  ];
  return [
    `A ${isMessy ? 'messy ' : ''}day of ${formatCount(spans)} spans (${dataset}) on one node, with a column cache of ${columnCache}.`,
    ...stores.map(
      ({ name, program, isReused }) => `${name}: ${program}${isReused ? ' (loaded by an earlier run)' : ''}`,
    ),
    '',
    'The first run / the median of the repeats. Each repeat of the chart moves it by one step.',
    ...renderQuestions(stores, questions),
    '',
    ...formatTable(
      ['', ...stores.map(({ name }) => name)],
      [
        formatRow('CPU us per ingested span, including background work', ({ load }) => load?.cpuUsPerSpan),
        formatRow('bytes per span on disk', ({ diskBytesPerSpan }) => diskBytesPerSpan),
        formatRow('peak anonymous memory while loading, MiB', ({ load }) => load?.peakMemoryMiB),
        formatRow('peak anonymous memory while answering, MiB', ({ peakQueryMemoryMiB }) => peakQueryMemoryMiB),
      ],
    ),
    '',
    ...(failures.length === 0 ? ['Every answer was complete and correct.'] : failures),
  ];
}

function renderQuestions(stores: readonly StoreResult[], questions: readonly QuestionResult[]): string[] {
  const formatSeconds = (ms: number): string => (ms / 1_000).toFixed(3);
  const formatRuns = ([firstMs = Number.NaN, ...repeatsMs]: readonly number[]): string =>
    `${formatSeconds(firstMs)} / ${formatSeconds(median(repeatsMs))}`;
  const rows = questions.map(({ label, samples }) => [
    label,
    ...stores.flatMap(({ name }) => {
      const runs = samples[name] ?? [];
      const mark = runs.some(({ failure }) => failure !== null) ? 'FAILED ' : '';
      return [mark + formatRuns(runs.map(({ wallMs }) => wallMs)), formatRuns(runs.map(({ cpuMs }) => cpuMs))];
    }),
  ]);
  return formatTable(['', ...stores.flatMap(({ name }) => [`${name}, s`, 'CPU s'])], rows);
}
