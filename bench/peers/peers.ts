/** The `peers` section: query latency and CPU time per span, compared with another checkout and with VictoriaTraces. */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { formatCount, pluralize } from '../../src/common/format.ts';
import { exitWithUsageError, findProgram, logProgress } from '../harness/command-line.ts';
import { summarizeRatios } from '../harness/statistics.ts';
import { formatRounds, formatRoundStats, formatTable } from '../harness/table.ts';
import { replayExports } from '../packs/dataset.ts';
import { createQueryCases, type QueryCase } from './query-cases.ts';
import { measureFirstQueries, measureLoading, measureColdQueries, measureRepeatedQueries, type Row } from './rounds.ts';
import {
  QuorateStore,
  type Store,
  type StoreName,
  storeNames,
  toTraceExports,
  VictoriaTracesStore,
  waitUntilIdle,
} from './stores.ts';
import { createWorkload, type TimeRange, type Workload } from './workload.ts';

export const peersParts = ['cpu', 'packed', 'restart', 'cold', 'recent'] as const;
type Part = (typeof peersParts)[number];

const titles: Readonly<Record<Part, string>> = {
  cpu: 'CPU us per span, including packing and merging',
  packed: 'Repeated queries on packed spans, ms',
  restart: 'The first query after a restart, on packed spans, ms',
  cold: 'Queries on packed spans with a cold column cache, CPU ms of all threads',
  recent: 'Repeated queries on recent, unpacked spans, ms',
};

export interface PeersSettings {
  readonly parts: readonly string[];
  /** Null for the project's generator. */
  readonly recording: string | null;
  readonly programs: Readonly<Partial<Record<StoreName, string>>>;
  /** Selects the queries whose label contains this text. */
  readonly queryFilter: string;
}

export interface PeersOptions {
  readonly spans: number;
  readonly rounds: number;
  readonly temporaryDirectory: string;
  /** Where the packed stores are kept for the next run. */
  readonly persistentDirectory: string | undefined;
}

type Tables = Partial<Record<Part, readonly Row[]>>;

export interface PeersResult {
  readonly dataset: string;
  readonly spans: number;
  readonly bytesPerSpan: number;
  readonly programs: PeersSettings['programs'];
  readonly tables: Tables;
}

/** Describes a completed load. It is written last, so an interrupted load is never reused. */
interface Manifest {
  readonly programs: PeersSettings['programs'];
  readonly range: TimeRange;
}

/** Exits with a usage error if the binary does not exist. `parsePacksFlags` checks the flags that both sections use. */
export function parsePeersFlags(flags: {
  parts: string;
  recording?: string;
  program?: string;
  baseline?: string;
  'victoria-traces'?: string;
  queries?: string;
}): PeersSettings {
  const { recording = null, baseline, 'victoria-traces': victoriaTraces, queries = '' } = flags;
  if (victoriaTraces !== undefined && !existsSync(victoriaTraces))
    exitWithUsageError(`--victoria-traces: ${victoriaTraces} does not exist.`);
  const programs = {
    Quorate: resolve(flags.program ?? currentProgramPath),
    ...(baseline !== undefined && { baseline: findProgram(baseline) }),
    ...(victoriaTraces !== undefined && { VictoriaTraces: resolve(victoriaTraces) }),
  };
  return { parts: flags.parts.split(','), recording, programs, queryFilter: queries };
}

export async function measurePeers(settings: PeersSettings, options: PeersOptions): Promise<PeersResult> {
  const { parts, recording, programs, queryFilter } = settings;
  const { rounds, temporaryDirectory, persistentDirectory = temporaryDirectory } = options;
  const workload = createWorkload(recording, options.spans);
  const spans = workload.spans.length * workload.passCount;
  const dataset = recording === null ? 'generator' : basename(recording);
  const selectQueries = (range: TimeRange): QueryCase[] =>
    createQueryCases(workload, range).filter(({ label }) => label.includes(queryFilter));
  if (selectQueries(workload.range).length === 0)
    exitWithUsageError(`--queries: no query has "${queryFilter}" in its label.`);
  const tables: Tables = {};
  // Each part is printed as soon as it finishes, so that a failure in a later part does not lose it.
  const record = (part: Part, rows: readonly Row[]): void => {
    tables[part] = rows;
    logProgress(renderPart(part, tables).join('\n'));
  };

  if (['cpu', 'packed', 'restart', 'cold'].some((part) => parts.includes(part))) {
    const directory = join(persistentDirectory, `quorate-peers-${dataset}-${spans}`);
    const manifestPath = join(directory, 'manifest.json');
    const manifest = parts.includes('cpu') ? null : readManifest(manifestPath, programs);
    if (manifest === null) rmSync(directory, { recursive: true, force: true });
    else logProgress(`reusing the stores in ${directory}`);
    mkdirSync(directory, { recursive: true });
    await withRunning(await preparePackedStores(programs, directory), async (stores) => {
      await Promise.all(stores.map(waitUntilIdle));
      if (manifest === null) {
        record('cpu', await measureLoading(stores, workload, parts.includes('cpu') ? rounds : 1));
        writeFileSync(manifestPath, JSON.stringify({ programs, range: workload.range } satisfies Manifest));
      }
      const queries = selectQueries((manifest ?? workload).range);
      if (parts.includes('packed')) record('packed', await measureRepeatedQueries(stores, queries, rounds));
      const nodes = stores.filter(({ dialect }) => dialect === 'quorate');
      if (parts.includes('restart')) record('restart', await measureFirstQueries(nodes, queries, rounds));
      if (!parts.includes('cold')) return;
      for (const node of nodes)
        if (node instanceof QuorateStore && node.name === 'Quorate') await node.shrinkColumnCache();
      // The search that evicts the columns reads the same ones as any other full-text search.
      const coldQueries = queries.filter(({ label }) => !label.startsWith('text'));
      record('cold', await measureColdQueries(nodes, coldQueries, rounds));
    });
  }
  if (parts.includes('recent'))
    record('recent', await measureRecent(programs, workload, selectQueries(workload.range), options));
  return { dataset, spans, bytesPerSpan: workload.bytesPerSpan, programs, tables };
}

/** Returns null unless each of `programs` has a loaded store. Checkouts of Quorate may reuse each other's store. */
function readManifest(path: string, programs: PeersSettings['programs']): Manifest | null {
  if (!existsSync(path)) return null;
  const manifest = JSON.parse(readFileSync(path, 'utf8')) as Manifest;
  const isLoaded = (name: StoreName): boolean =>
    name === 'Quorate' || programs[name] === undefined || programs[name] === manifest.programs[name];
  return storeNames.every(isLoaded) ? manifest : null;
}

/** `environment` and `packAfter` apply to the Quorate nodes. If `packAfter` is null, they use their default. */
export async function preparePackedStores(
  programs: PeersSettings['programs'],
  directory: string,
  environment: Readonly<Record<string, string>> = {},
  packAfter: string | null = '1s',
): Promise<Store[]> {
  const stores: Store[] = [];
  for (const name of storeNames) {
    const [program, data] = [programs[name], join(directory, name)];
    if (program === undefined) continue;
    if (name === 'VictoriaTraces') stores.push(new VictoriaTracesStore(program, data));
    else stores.push(await QuorateStore.prepare(name, program, data, packAfter, environment));
  }
  return stores;
}

export async function withRunning<Result>(
  stores: readonly Store[],
  body: (stores: readonly Store[]) => Promise<Result>,
): Promise<Result> {
  try {
    for (const store of stores) await store.start();
    return await body(stores);
  } finally {
    await Promise.all(stores.map((store) => store.stop()));
  }
}

/** This checkout is loaded last, and packs after five minutes. The measurement ends once it starts packing. */
async function measureRecent(
  { Quorate: measuredProgram = currentProgramPath, baseline }: PeersSettings['programs'],
  { bodies, passCount }: Workload,
  queries: readonly QueryCase[],
  { rounds, temporaryDirectory }: PeersOptions,
): Promise<Row[]> {
  const prepare = (name: StoreName, program: string, packAfter: string) =>
    QuorateStore.prepare(name, program, join(temporaryDirectory, `recent-${name}`), packAfter);
  const quorate = await prepare('Quorate', measuredProgram, '5m');
  const stores = baseline === undefined ? [quorate] : [await prepare('baseline', baseline, 'off'), quorate];
  return withRunning(stores, async () => {
    logProgress('loading recent spans');
    for (const store of stores) await store.load(toTraceExports(replayExports(bodies, passCount)));
    return measureRepeatedQueries(stores, queries, rounds, async () => !(await quorate.hasPacks()));
  });
}

function renderPart(part: Part, tables: Tables): string[] {
  const rows = tables[part] ?? [];
  const names = storeNames.filter((name) => rows.some(({ samples }) => name in samples));
  if (names.length === 0) return [`${titles[part]}: no round finished before the node started packing.`];
  const formatRatio = (numerators: readonly number[] = [], denominators: readonly number[] = []): string =>
    Math.min(numerators.length, denominators.length) === 0
      ? ''
      : formatRoundStats(summarizeRatios(numerators, denominators));
  const columns = new Map<string, (row: Row) => string>();
  for (const name of names) columns.set(name, ({ samples }) => (samples[name] ? formatRounds(samples[name]) : ''));
  for (const name of names.filter((peer) => peer !== 'Quorate'))
    if (part === 'cpu') columns.set(`Quorate / ${name}`, ({ samples }) => formatRatio(samples.Quorate, samples[name]));
    else columns.set(`speedup over ${name}`, ({ samples }) => formatRatio(samples[name], samples.Quorate));
  const { packed } = tables;
  if (part === 'recent' && packed !== undefined)
    columns.set('recent / packed', ({ label, samples }) =>
      formatRatio(samples.Quorate, packed.find((row) => row.label === label)?.samples.Quorate),
    );
  const cells = rows.map((row) => [row.label, ...Array.from(columns.values(), (formatCell) => formatCell(row))]);
  return [
    `${titles[part]}, median (min..max) of ${pluralize(rows.at(-1)?.samples.Quorate?.length ?? 0, 'round')}:`,
    ...formatTable(['', ...columns.keys()], cells),
    ...rows.flatMap(({ label, caveats }) =>
      Object.entries(caveats).map(([name, caveat]) => `Not checked: "${label}" on ${name} (${caveat}).`),
    ),
  ];
}

export const renderPeers = ({ dataset, spans, programs, tables }: PeersResult): string[] => [
  `Peers, with ${formatCount(spans)} spans (${dataset}) on one node.`,
  ...Object.entries(programs).map(([name, program]) => `${name}: ${program}`),
  ...peersParts.flatMap((part) => (part in tables ? ['', ...renderPart(part, tables)] : [])),
];
