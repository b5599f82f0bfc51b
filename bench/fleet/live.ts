/**
 * Measures the jobs on a copy of a store that keeps receiving spans. A node has its default `--pack-after`, so its
 * newest spans are not packed, and a size limit that expires its oldest spans.
 *
 * The new spans continue the timeline of the loaded ones, whatever the time is now, so the age of a kept store does not
 * matter. The jobs cover the new spans and the later half of the loaded ones, which retention does not reach.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { formatIsoTime } from '../../src/common/format.ts';
import { hourMs } from '../../src/common/units.ts';
import { fetchMetric } from '../../test/support/metrics.ts';
import { withBackground } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';
import { measureLevelBytes, startPreciseCpuMeter } from '../harness/measure.ts';
import { copyStore } from '../peers/loaded-stores.ts';
import { preparePackedStores, withRunning } from '../peers/peers.ts';
import { QuorateStore, type Store, toTraceExports } from '../peers/stores.ts';
import { type FleetExport, generateFleetExports } from './fleet-exports.ts';
import { getEndpoint, type JobPlan, measureRunningStore, type Session } from './fleet-rounds.ts';
import { fleetMarginMs, type FleetOptions, FleetTraffic, getRootSpan } from './fleet-traffic.ts';
import { type FleetTruth, FleetTruthBuilder } from './fleet-truth.ts';

export interface LiveSession extends Session {
  /** Measured without jobs, before and after them. The samples exclude it. */
  readonly ingestCores: number;
  /** Less than `liveSpansPerSecond` if the store or the generator could not keep up. */
  readonly spansPerSecond: number;
  /** Since the store was copied. NaN for VictoriaTraces, which expires only whole days. */
  readonly expiredEntries: number;
}

export interface LiveOptions {
  readonly fleet: FleetOptions;
  readonly rounds: number;
  readonly seconds: number;
  readonly temporaryDirectory: string;
}

export const liveSpansPerSecond = 3_000;

/** The new spans last this long, and the ranges of the jobs include all of them. */
const liveRangeMs = 2 * hourMs;

/** In multiples of `seconds`. By default, the warm-up lasts until the first new spans have a run index. */
const phaseLengths = { warmUp: 18, afterRestart: 1, ingestAlone: 3 };

/** The files of the log also have entries that were packed but not yet compacted away, which retention does not count. */
const countedLogShare = 0.75;

/** Packing and indexing come in bursts, so a short job can take less CPU time than the mean ingest. */
const minCpuMs = 1;

/** Its totals are lower bounds of the answers, because they omit the new spans. */
export function computeLiveTruth(fleet: FleetOptions): FleetTruth {
  const rangeMs = fleet.rangeMs / 2;
  const builder = new FleetTruthBuilder({ ...fleet, rangeMs, spanCount: fleet.spanCount / 2 });
  for (const trace of new FleetTraffic(fleet).generateTraces())
    if (getRootSpan(trace).startUs >= (fleet.toMs - rangeMs) * 1_000) builder.add(trace);
  return { ...builder.build(), to: formatIsoTime(fleet.toMs + liveRangeMs) };
}

/** Sends the new spans at a constant rate. It continues where it has stopped. */
class LiveFeed {
  readonly #exports: Iterator<FleetExport, void>;

  constructor({ seed, toMs }: FleetOptions) {
    const spanCount = (liveSpansPerSecond * (liveRangeMs - fleetMarginMs)) / 1_000;
    const traffic = FleetTraffic.createContinuation({
      seed,
      spanCount,
      toMs: toMs + liveRangeMs,
      rangeMs: liveRangeMs,
    });
    this.#exports = generateFleetExports(traffic);
  }

  /** Returns the spans per second that the store has acknowledged. */
  async sendUntilAborted(store: Store, signal: AbortSignal): Promise<number> {
    const startMs = performance.now();
    let spanCount = 0;
    while (!signal.aborted) {
      const next = this.#exports.next();
      if (next.done === true) throw new Error('the live traffic has ended: use fewer rounds or seconds');
      await store.send(toTraceExports([next.value.body]));
      spanCount += next.value.spanCount;
      await delay(Math.max(0, startMs + (1_000 * spanCount) / liveSpansPerSecond - performance.now()));
    }
    return (1_000 * spanCount) / (performance.now() - startMs);
  }
}

/** Runs all rounds of one store in a row, because its unpacked spans would age during the rounds of another. */
export async function measureLiveSessions(loaded: Store, plan: JobPlan, options: LiveOptions): Promise<LiveSession[]> {
  const { fleet, rounds, seconds, temporaryDirectory } = options;
  const directory = join(temporaryDirectory, 'live');
  const [store] = await preparePackedStores({ [loaded.name]: loaded.program }, directory, {}, null);
  if (store === undefined) throw new Error(`${loaded.name} is not a known store`);
  copyStore(loaded, store);
  const feed = new LiveFeed(fleet);
  const withFeed = <Result>(body: () => Promise<Result>): Promise<[spansPerSecond: number, Result]> =>
    withRunning([store], () => withBackground((signal) => feed.sendUntilAborted(store, signal), body));
  const waitFor = (phase: keyof typeof phaseLengths): Promise<void> => delay(phaseLengths[phase] * seconds * 1_000);
  const measureIngestCores = async (): Promise<number> => {
    const readUsedUs = startPreciseCpuMeter([store.pid]);
    const startMs = performance.now();
    await waitFor('ingestAlone');
    return readUsedUs() / 1_000 / (performance.now() - startMs);
  };

  logProgress(`live: sending to ${store.name} for ${phaseLengths.warmUp * seconds} s`);
  await withFeed(async () => {
    await waitFor('warmUp');
    if (store instanceof QuorateStore) await limitToCurrentSize(store);
  });
  const sessions: LiveSession[] = [];
  for (let round = 1; round <= rounds; round += 1) {
    logProgress(`live: ${store.name}, round ${round} of ${rounds}`);
    const [spansPerSecond, session] = await withFeed(async () => {
      await waitFor('afterRestart');
      const coresBefore = await measureIngestCores();
      const withIngest = await measureRunningStore(store, plan, getEndpoint(store), [store.pid]);
      const ingestCores = (coresBefore + (await measureIngestCores())) / 2;
      const expiredEntries =
        store.dialect === 'quorate' ? await fetchMetric(store.url, 'quorate_log_trimmed_index') : Number.NaN;
      return { ...subtractIngest(withIngest, ingestCores), ingestCores, expiredEntries };
    });
    sessions.push({ ...session, spansPerSecond });
  }
  rmSync(directory, { recursive: true, force: true });
  return sessions;
}

/** From the next start on, every new span expires older ones. */
async function limitToCurrentSize(store: QuorateStore): Promise<void> {
  const bytes = (await store.fetchPackedBytes()) + countedLogShare * measureLevelBytes(join(store.data, 'log'));
  store.configure({ QUORATE_RETENTION_BYTES: `${Math.round(bytes / 1e6)}MB` });
}

function subtractIngest(session: Session, ingestCores: number): Session {
  const samples = session.samples.map((sample) => ({
    ...sample,
    runs: sample.runs.map(({ cpuMs, wallMs }) => ({ cpuMs: Math.max(minCpuMs, cpuMs - ingestCores * wallMs), wallMs })),
  }));
  return { ...session, samples };
}
