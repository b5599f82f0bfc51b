/** Measures the stores in alternating rounds. Every response is checked, and a wrong one ends the benchmark. */
import { withClient } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';
import { readMemoryMiB, startCpuMeter } from '../harness/measure.ts';
import { percentile, sum } from '../harness/statistics.ts';
import { replayExports } from '../packs/dataset.ts';
import { runSearch } from '../search/search-client.ts';
import type { QueryCase } from './query-cases.ts';
import { formatCaveat, listMismatches, type QueryResult } from './results.ts';
import { type Store, type StoreName, toTraceExports } from './stores.ts';
import type { Workload } from './workload.ts';

export interface Row {
  readonly label: string;
  /** One value per round. */
  readonly samples: Partial<Record<StoreName, number[]>>;
  /** Why the results of a store were not checked. */
  readonly caveats: Partial<Record<StoreName, string>>;
}

export type ByStore = Partial<Record<StoreName, number>>;

/** In each round, a query is repeated until it has reached either limit. */
const maxRepeats = 25;
const maxSampleMs = 400;

/** The kernel counts CPU time in steps of 10 ms, so a cold sample is the mean of several runs. */
const maxColdRepeats = 5;

const memorySampleIntervalMs = 100;

const createRow = (label: string): Row => ({ label, samples: {}, caveats: {} });

/** Reverses the order in every other round, so that no store always runs first. */
export const orderForRound = (stores: readonly Store[], round: number): readonly Store[] =>
  round % 2 === 0 ? stores : stores.toReversed();

/** Returns the median latency of up to `repeats` variants, or null if the store does not support the query. */
async function sampleQuery(store: Store, query: QueryCase, row: Row, round: number, repeats: number) {
  const run = query[store.dialect];
  if (run === undefined) return null;
  const latenciesMs: number[] = [];
  await withClient(store.url, async (client) => {
    while (latenciesMs.length < repeats && sum(latenciesMs) < maxSampleMs) {
      const variant = round * repeats + latenciesMs.length;
      const startMs = performance.now();
      const result = await run({ client, variant }).catch((error: unknown): QueryResult => {
        // Like a partial result, a timeout is a lower bound of the time that an exact result would take.
        if (/ returned 503: .*timed out/.test(String(error))) return { caveat: 'timed out' };
        throw new Error(`${query.label} failed on ${store.name}`, { cause: error });
      });
      latenciesMs.push(performance.now() - startMs);
      const expected = query.getExpected(variant);
      const mismatches = result.caveat === undefined ? listMismatches(result, expected) : [];
      if (mismatches.length > 0) throw new Error(`${query.label} is wrong on ${store.name}: ${mismatches.join('; ')}`);
      if (result.caveat !== undefined && round > 0) row.caveats[store.name] = formatCaveat(result, expected);
    }
  });
  return percentile(latenciesMs, 0.5);
}

/** Returns latencies in ms after a warm-up round. If `isValid` fails after a round, only the earlier rounds count. */
export async function measureRepeatedQueries(
  stores: readonly Store[],
  queries: readonly QueryCase[],
  rounds: number,
  isValid = async (): Promise<boolean> => true,
): Promise<Row[]> {
  const cases = queries.map((query) => ({ query, row: createRow(query.label) }));
  for (let round = 0; round <= rounds; round += 1) {
    logProgress(round === 0 ? 'warming up' : `round ${round}`);
    const samples: { row: Row; name: StoreName; latencyMs: number }[] = [];
    for (const { query, row } of cases)
      for (const store of orderForRound(stores, round)) {
        const latencyMs = await sampleQuery(store, query, row, round, maxRepeats);
        if (latencyMs !== null && round > 0) samples.push({ row, name: store.name, latencyMs });
      }
    if (!(await isValid())) break;
    for (const { row, name, latencyMs } of samples) (row.samples[name] ??= []).push(latencyMs);
  }
  return cases.map(({ row }) => row);
}

/**
 * Returns CPU times in ms, after a warm-up round for the compiler. Before each query on this checkout, a full-text search
 * evicts its columns. A baseline must be a version without a column cache.
 */
export async function measureColdQueries(
  stores: readonly Store[],
  queries: readonly QueryCase[],
  rounds: number,
): Promise<Row[]> {
  const cases = queries.map((query) => ({ query, row: createRow(query.label) }));
  for (let round = 0; round <= rounds; round += 1)
    for (const { query, row } of cases)
      for (const store of orderForRound(stores, round)) {
        const timesMs: number[] = [];
        while (timesMs.length < maxColdRepeats && sum(timesMs) < maxSampleMs) {
          if (store.name === 'Quorate') await withClient(store.url, (client) => runSearch(client, 'text:zzqevict'));
          const readUsedUs = startCpuMeter([store.pid]);
          await sampleQuery(store, query, row, round * maxColdRepeats + timesMs.length, 1);
          timesMs.push(readUsedUs() / 1_000);
        }
        if (round > 0) (row.samples[store.name] ??= []).push(sum(timesMs) / timesMs.length);
      }
  return cases.map(({ row }) => row);
}

/** Returns latencies in ms. The stores restart before every query, because queries share their caches. */
export async function measureFirstQueries(
  stores: readonly Store[],
  queries: readonly QueryCase[],
  rounds: number,
): Promise<Row[]> {
  const rows: Row[] = [];
  for (const query of queries) {
    logProgress(`${query.label}, after a restart`);
    const row = createRow(query.label);
    for (let round = 1; round <= rounds; round += 1) {
      await Promise.all(stores.map((store) => store.stop().then(() => store.start())));
      for (const store of orderForRound(stores, round)) {
        const latencyMs = await sampleQuery(store, query, row, round, 1);
        if (latencyMs !== null) (row.samples[store.name] ??= []).push(latencyMs);
      }
    }
    rows.push(row);
  }
  return rows;
}

/**
 * Loads an equal part of the workload in each round, and returns the CPU time per span in microseconds. A round also
 * packs what the previous one left, so the total is more accurate than any one round.
 */
export async function measureLoading(stores: readonly Store[], workload: Workload, maxRounds: number): Promise<Row[]> {
  const { bodies, spans, passCount } = workload;
  const exportCount = bodies.length * passCount;
  const spanCount = spans.length * passCount;
  const rounds = Math.min(maxRounds, exportCount);
  const [total, byRound] = [createRow('all spans'), createRow('by round')];
  const exportsByStore = new Map(stores.map((store) => [store, replayExports(bodies, passCount)]));
  for (let round = 0; round < rounds; round += 1) {
    logProgress(`loading part ${round + 1} of ${rounds}`);
    const count = Math.floor((exportCount * (round + 1)) / rounds) - Math.floor((exportCount * round) / rounds);
    for (const store of orderForRound(stores, round)) {
      const exports = exportsByStore.get(store);
      const part = Array.from({ length: count }, () => exports?.next().value as Buffer);
      const readUsedUs = startCpuMeter([store.pid]);
      await store.load(toTraceExports(part));
      const usedUs = readUsedUs() + (round === rounds - 1 ? await store.finishLoading() : 0);
      (byRound.samples[store.name] ??= []).push(usedUs / ((spanCount * count) / exportCount));
      total.samples[store.name] = [(total.samples[store.name]?.[0] ?? 0) + usedUs / spanCount];
    }
  }
  return [total, byRound];
}

/** Samples anonymous memory while `body` runs, because the kernel's own peak includes mapped files. */
export async function withMemorySampling<Result>(
  stores: readonly Store[],
  body: () => Promise<Result>,
): Promise<{ result: Result; peaksMiB: ByStore }> {
  const peaksMiB: ByStore = {};
  const sample = (): void => {
    for (const store of stores)
      try {
        const memoryMiB = readMemoryMiB(store.pid);
        if (memoryMiB > (peaksMiB[store.name] ?? 0)) peaksMiB[store.name] = memoryMiB;
      } catch {
        // The store has no process while it restarts.
      }
  };
  const timer = setInterval(sample, memorySampleIntervalMs);
  const result = await body().finally(() => clearInterval(timer));
  sample();
  return { result, peaksMiB };
}
