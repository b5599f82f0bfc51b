/** Loads a data set into each store once, and keeps the stores and the true answers for later runs. */
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { logProgress } from '../harness/command-line.ts';
import { measureStoredBytes, startCpuMeter, syncDisk } from '../harness/measure.ts';
import { formatFigure } from '../harness/table.ts';
import { type PeersSettings, preparePackedStores, withRunning } from './peers.ts';
import { withMemorySampling } from './rounds.ts';
import { type OtlpExport, type Store, type StoreName, waitUntilIdle, waitUntilQuiet } from './stores.ts';

export interface DatasetFacts<Truth> {
  /** Must survive a round trip through JSON. */
  readonly truth: Truth;
  readonly otlpBytesPerSpan: number;
}

export interface Traffic<Truth> {
  readonly exports: IterableIterator<OtlpExport>;
  /** Is called after all exports have been generated. */
  describe(): DatasetFacts<Truth>;
}

export interface LoadPlan<Truth> {
  /** Where the stores are kept. Its name must identify the data set. */
  readonly directory: string;
  readonly temporaryDirectory: string;
  readonly programs: PeersSettings['programs'];
  /** Replace `programs` as the files to start, as a temporary package of a checkout does. */
  readonly executables?: PeersSettings['programs'];
  /** Applies to the Quorate nodes. */
  readonly environment?: Readonly<Record<string, string>>;
  /** Whether this checkout gets a new copy of the baseline's store, instead of loading its own. */
  readonly isBaselineCopied: boolean;
  /** If another store has been loaded, `earlier` is its truth, and the traffic must be the same again. */
  createTraffic(earlier: Truth | undefined): Traffic<Truth>;
}

interface Load {
  readonly program: string | undefined;
  readonly cpuUsPerSpan: number;
  readonly peakMemoryMiB: number;
}

/** A store is added only after its load has finished, so an interrupted load is never reused. */
interface Manifest<Truth> extends DatasetFacts<Truth> {
  readonly loads: Partial<Record<StoreName, Load>>;
}

/** Whether this run has loaded a store, an earlier run has, or it is a copy of the baseline's. */
type StoreOrigin = 'loaded' | 'reused' | 'copied';

export interface StoreResult {
  readonly name: StoreName;
  readonly program: string | undefined;
  readonly origin: StoreOrigin;
  /** A copied store has none. */
  readonly load: Load | undefined;
  readonly diskBytesPerSpan: number;
}

export interface LoadedStores<Truth> extends DatasetFacts<Truth> {
  /** They are stopped, and have no background work left. */
  readonly stores: readonly Store[];
  readonly storeResults: readonly StoreResult[];
}

const originNotes: Readonly<Record<StoreOrigin, string>> = {
  loaded: '',
  reused: ' (loaded by an earlier run)',
  copied: " (on a copy of the baseline's store)",
};

export const describeStore = ({ name, program, origin }: StoreResult): string =>
  `${name}: ${program}${originNotes[origin]}`;

/** Returns the rows of a table that has a column for each store. */
export function formatLoadRows(stores: readonly StoreResult[]): string[][] {
  const formatRow = (label: string, pick: (store: StoreResult) => number | undefined): string[] => [
    label,
    ...stores.map((store) => formatFigure(pick(store) ?? Number.NaN)),
  ];
  return [
    formatRow('CPU us per ingested span, including background work', ({ load }) => load?.cpuUsPerSpan),
    formatRow('bytes per span on disk', ({ diskBytesPerSpan }) => diskBytesPerSpan),
    formatRow('peak anonymous memory while loading, MiB', ({ load }) => load?.peakMemoryMiB),
  ];
}

export async function prepareLoadedStores<Truth extends { readonly spans: number }>(
  plan: LoadPlan<Truth>,
): Promise<LoadedStores<Truth>> {
  const { directory, temporaryDirectory, programs, executables = programs, environment, isBaselineCopied } = plan;
  const { Quorate: executable, ...peerExecutables } = executables;
  const stores = await preparePackedStores(isBaselineCopied ? peerExecutables : executables, directory, environment);
  const { manifest, loadedNames } = await loadMissingStores(stores, plan);
  const baseline = stores.find(({ name }) => name === 'baseline');
  if (isBaselineCopied && executable !== undefined && baseline !== undefined)
    for (const store of await preparePackedStores({ Quorate: executable }, temporaryDirectory, environment)) {
      logProgress("copying the baseline's store");
      copyStore(baseline, store);
      stores.unshift(store);
    }

  // Another version may have written a store, and its reindexing must not count as the cost of a start or a query.
  logProgress('waiting for background work to end');
  await withRunning(stores, () => Promise.all(stores.map(waitUntilQuiet)));
  await syncDisk();

  const { truth, otlpBytesPerSpan, loads } = manifest;
  const storeResults = stores.map(({ name, data }): StoreResult => {
    const { total, ballast } = measureStoredBytes(data);
    const common = { name, program: programs[name], diskBytesPerSpan: (total - ballast) / truth.spans };
    if (isBaselineCopied && name === 'Quorate') return { ...common, origin: 'copied', load: undefined };
    return { ...common, origin: loadedNames.has(name) ? 'loaded' : 'reused', load: loads[name] };
  });
  return { truth, otlpBytesPerSpan, stores, storeResults };
}

/** Both stores must be stopped. */
export function copyStore(source: Store, target: Store): void {
  cpSync(source.data, target.data, { recursive: true, dereference: true });
}

/** Loads the stores that an earlier run has not left in the directory. */
async function loadMissingStores<Truth extends { readonly spans: number }>(
  stores: readonly Store[],
  plan: LoadPlan<Truth>,
): Promise<{ manifest: Manifest<Truth>; loadedNames: ReadonlySet<StoreName> }> {
  const { directory, programs } = plan;
  mkdirSync(directory, { recursive: true });
  const manifestPath = join(directory, 'manifest.json');
  let manifest = existsSync(manifestPath) ? (JSON.parse(readFileSync(manifestPath, 'utf8')) as Manifest<Truth>) : null;
  const loadedNames = new Set<StoreName>();
  for (const store of stores) {
    const { name } = store;
    const earlierLoad = manifest?.loads[name];
    // Checkouts of Quorate may reuse each other's store.
    if (earlierLoad !== undefined && (name === 'Quorate' || earlierLoad.program === programs[name])) {
      logProgress(`reusing the store of ${name} in ${directory}`);
      continue;
    }
    delete manifest?.loads[name];
    if (manifest !== null) writeFileSync(manifestPath, JSON.stringify(manifest));
    rmSync(store.data, { recursive: true, force: true });

    logProgress(`loading the store of ${name} in ${directory}`);
    const traffic = plan.createTraffic(manifest?.truth);
    const { cpuUs, peakMemoryMiB } = await loadStore(store, traffic.exports);
    manifest ??= { ...traffic.describe(), loads: {} };
    manifest.loads[name] = { program: programs[name], cpuUsPerSpan: cpuUs / manifest.truth.spans, peakMemoryMiB };
    writeFileSync(manifestPath, JSON.stringify(manifest));
    loadedNames.add(name);
  }
  if (manifest === null) throw new Error('no store has been loaded');
  return { manifest, loadedNames };
}

/** Runs the store alone. The CPU time includes the background work that the load causes. */
function loadStore(
  store: Store,
  exports: IterableIterator<OtlpExport>,
): Promise<{ cpuUs: number; peakMemoryMiB: number }> {
  return withRunning([store], async () => {
    await waitUntilIdle(store);
    const { result: cpuUs, peaksMiB } = await withMemorySampling([store], async () => {
      const readUsedUs = startCpuMeter([store.pid]);
      await store.load(exports);
      return readUsedUs() + (await store.finishLoading());
    });
    return { cpuUs, peakMemoryMiB: peaksMiB[store.name] ?? Number.NaN };
  });
}
