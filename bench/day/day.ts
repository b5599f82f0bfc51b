/**
 * The `day` section: loads a day of traffic into each store, and then measures and checks their answers to the same
 * questions, with a restart before each round.
 */
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { formatCount } from '../../src/common/format.ts';
import { hourMs } from '../../src/common/units.ts';
import { exitWithUsageError, logProgress } from '../harness/command-line.ts';
import { measureStoredBytes, startCpuMeter, syncDisk } from '../harness/measure.ts';
import { type PeersOptions, type PeersSettings, preparePackedStores, withRunning } from '../peers/peers.ts';
import { type Store, type StoreName, waitUntilIdle } from '../peers/stores.ts';
import { type Background, createBackground } from './background.ts';
import { planRound, type QuestionRole } from './cases.ts';
import { type DayRound, measureRound, waitUntilQuiet, withMemorySampling } from './day-rounds.ts';
import { DayTraffic, type DayTruth } from './traffic.ts';

export interface DaySettings extends Omit<PeersSettings, 'parts'> {
  readonly isMessy: boolean;
  /** Whether this checkout gets a new copy of the baseline's store, instead of loading its own. */
  readonly isBaselineCopied: boolean;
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

/** Whether this run has loaded a store, an earlier run has, or it is a copy of the baseline's. */
export type StoreOrigin = 'loaded' | 'reused' | 'copied';

interface DayStore {
  readonly store: Store;
  readonly data: string;
  readonly origin: StoreOrigin;
}

export interface StoreResult {
  readonly name: StoreName;
  readonly program: string | undefined;
  readonly origin: StoreOrigin;
  /** A copied store has none. */
  readonly load: Load | undefined;
  readonly diskBytesPerSpan: number;
}

export interface DayResult {
  readonly dataset: string;
  readonly isMessy: boolean;
  readonly spans: number;
  readonly bytesPerSpan: number;
  readonly stores: readonly StoreResult[];
  readonly questions: readonly { readonly label: string; readonly role: QuestionRole }[];
  readonly rounds: readonly DayRound[];
}

/** The value in the Helm chart. */
export const dayColumnCache = '200MiB';

/** Increase this after changing the traffic or `DayTruth`, so that older stores are not reused. */
const trafficVersion = 3;

export async function measureDay(settings: DaySettings, options: PeersOptions): Promise<DayResult> {
  const { recording, programs, queryFilter, isMessy, isBaselineCopied } = settings;
  const { spans, temporaryDirectory, persistentDirectory = temporaryDirectory } = options;
  const dataset = recording === null ? 'generator' : basename(recording);
  const directoryName = `quorate-day-v${trafficVersion}-${dataset}-${spans}${isMessy ? '-messy' : ''}`;
  const directory = join(persistentDirectory, directoryName);
  const environment = { QUORATE_COLUMN_CACHE: dayColumnCache, ...(isMessy && { QUORATE_TENANT_HEADER: 'true' }) };

  const { Quorate: program, ...peerPrograms } = programs;
  const storesToLoad = await preparePackedStores(isBaselineCopied ? peerPrograms : programs, directory, environment);
  const { manifest, dayStores } = await loadMissingStores(storesToLoad, directory, settings, spans);
  if (isBaselineCopied && program !== undefined)
    for (const store of await preparePackedStores({ Quorate: program }, temporaryDirectory, environment)) {
      logProgress("copying the baseline's store");
      const data = join(temporaryDirectory, store.name);
      cpSync(join(directory, 'baseline'), data, { recursive: true });
      dayStores.unshift({ store, data, origin: 'copied' });
    }

  const { truth, otlpBytesPerSpan, loads } = manifest;
  const plan = planRound(truth, isMessy, queryFilter);
  if (plan.roles.size === 0) exitWithUsageError(`--queries: no question has "${queryFilter}" in its label.`);
  const stores = dayStores.map(({ store }) => store);
  // Another version may have written a store, and its reindexing must not count as the cost of a start or a question.
  logProgress('waiting for background work to end');
  await withRunning(stores, () => Promise.all(stores.map(waitUntilQuiet)));
  await syncDisk();
  const rounds: DayRound[] = [];
  for (let round = 0; round < options.rounds; round += 1) {
    logProgress(`round ${round + 1} of ${options.rounds}`);
    rounds.push(await measureRound(stores, plan, round));
  }

  const storeResults = dayStores.map(({ store: { name }, data, origin }): StoreResult => {
    const { total, ballast } = measureStoredBytes(data);
    const load = origin === 'copied' ? undefined : loads[name];
    return { name, program: programs[name], origin, load, diskBytesPerSpan: (total - ballast) / truth.spans };
  });
  return {
    dataset,
    isMessy,
    spans: truth.spans,
    bytesPerSpan: otlpBytesPerSpan,
    stores: storeResults,
    questions: Array.from(plan.roles, ([label, role]) => ({ label, role })),
    rounds,
  };
}

/** Loads the stores that an earlier run has not left in `directory`. */
async function loadMissingStores(
  stores: readonly Store[],
  directory: string,
  { recording, programs, isMessy }: DaySettings,
  spans: number,
): Promise<{ manifest: Manifest; dayStores: DayStore[] }> {
  mkdirSync(directory, { recursive: true });
  const manifestPath = join(directory, 'manifest.json');
  let manifest = existsSync(manifestPath) ? (JSON.parse(readFileSync(manifestPath, 'utf8')) as Manifest) : null;
  let background: Background | undefined;
  const dayStores: DayStore[] = [];
  for (const store of stores) {
    const { name } = store;
    const data = join(directory, name);
    const earlierLoad = manifest?.loads[name];
    // Checkouts of Quorate may reuse each other's store.
    if (earlierLoad !== undefined && (name === 'Quorate' || earlierLoad.program === programs[name])) {
      logProgress(`reusing the store of ${name} in ${directory}`);
      dayStores.push({ store, data, origin: 'reused' });
      continue;
    }
    delete manifest?.loads[name];
    if (manifest !== null) writeFileSync(manifestPath, JSON.stringify(manifest));
    rmSync(data, { recursive: true, force: true });

    logProgress(`loading about ${formatCount(spans)} spans into ${name}`);
    background ??= createBackground(recording, spans);
    const toMs: number = manifest?.truth.range.toMs ?? hourMs * Math.floor(Date.now() / hourMs);
    const traffic = new DayTraffic(background, { toMs, isMessy });
    const { cpuUs, peakMemoryMiB } = await loadStore(store, traffic);
    manifest ??= { truth: traffic.computeTruth(), otlpBytesPerSpan: background.bytesPerSpan, loads: {} };
    manifest.loads[name] = { program: programs[name], cpuUsPerSpan: cpuUs / manifest.truth.spans, peakMemoryMiB };
    writeFileSync(manifestPath, JSON.stringify(manifest));
    dayStores.push({ store, data, origin: 'loaded' });
  }
  if (manifest === null) throw new Error('no store has been loaded');
  return { manifest, dayStores };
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
    return { cpuUs, peakMemoryMiB: peaksMiB[store.name] ?? Number.NaN };
  });
}
