/** Opens a synthetic store with the code that a node uses, and prints its figures as JSON. Needs `--expose-gc`. */
import assert from 'node:assert/strict';
import { MiB, minuteMs, nsPerMs } from '../../src/common/units.ts';
import { openRealPlatform } from '../../src/platform/real/platform.ts';
import { getStartUpperBound } from '../../src/query/time/time-range.ts';
import { asIndex } from '../../src/raft/types.ts';
import type { ReadGuard } from '../../src/store/index/searchable-window.ts';
import { TraceIndex } from '../../src/store/index/trace-index.ts';
import { PackedLogStore } from '../../src/store/packs/packed-log-store.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { percentile } from '../harness/statistics.ts';
import { countRecords, getTrace, indexIdentity } from './synthetic-store.ts';

const [dataDir = '', spans] = process.argv.slice(2);
const counts = countRecords(Number(spans));
const figures: Record<string, number> = {};
const random = new SeededRandom(1);

/** Records the median CPU time of all threads, which other processes affect less than the elapsed time. */
async function measure<Result>(label: string, repeats: number, run: () => Result | Promise<Result>): Promise<Result> {
  const timesMs: number[] = [];
  for (;;) {
    const start = process.cpuUsage();
    const result = await run();
    const { user, system } = process.cpuUsage(start);
    if (timesMs.push((user + system) / 1_000) < repeats) continue;
    figures[`${label}, CPU ms`] = percentile(timesMs, 0.5);
    return result;
  }
}

function measureLiveMiB(): number {
  // The second collection waits until the buffers of the first have been freed.
  for (let pass = 0; pass < 2; pass += 1) globalThis.gc?.();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return (heapUsed + arrayBuffers) / MiB;
}

const platform = await openRealPlatform({ dataDir });
const emptyMiB = measureLiveMiB();
const packs = await measure('Startup: packs', 1, () => PackedLogStore.open(platform));
const withCatalogMiB = measureLiveMiB();
const index = await measure('Startup: trace index', 1, () =>
  TraceIndex.open({
    ...platform,
    ...indexIdentity,
    openStore: () => platform.disk.openKeyValue('index'),
    destroyStore: () => Promise.reject(new Error('the synthetic index is corrupt')),
  }),
);
assert.equal(index.corruption, null);
assert.equal(packs.runs.listGaps().length, 2);
assert.deepEqual([packs.catalog.totals.packCount, index.windows.length], [counts.packs, counts.windows]);

await measure('Lookup: finding the pack of a trace', 31, async () => {
  const { fingerprint, indices } = getTrace(random.below(counts.windows), random.below(8));
  assert.deepEqual(await index.lookup(fingerprint), indices);
  assert(packs.catalog.find(indices[0]) !== null);
});

const guard: ReadGuard = (read) => read();
const endMs = index.windows.at(-1)?.timeMs ?? 0;
const lastMinute = { fromNs: BigInt(endMs - minuteMs) * nsPerMs, toNs: BigInt(endMs) * nsPerMs };
await measure('Query: finding the windows of the last minute', 9, () => {
  assert(index.getSearchableWindows(guard).some(({ times }) => getStartUpperBound(times, lastMinute) !== null));
});
await measure('Maintenance: listing the windows', 21, () => index.windows);

const newPack = { first: asIndex(index.applied + 1), last: asIndex(index.applied + 1) };
await measure('Packing: writing one round to LevelDB', 3, () =>
  packs.packStore.write([{ range: newPack, record: new Uint8Array(1) }]),
);
await packs.packStore.erase([newPack]);

figures['Live memory: pack catalog, MiB'] = withCatalogMiB - emptyMiB;
figures['Live memory: trace index, MiB'] = measureLiveMiB() - withCatalogMiB;
figures['Peak resident memory with mapped files, MiB'] = process.resourceUsage().maxRSS / 1_024;
await Promise.all([packs.close(), index.close({ shouldFlush: false })]);
console.log(JSON.stringify(figures));
