/** The run indexes that an idle node builds for the packs that fill no run (rules P16 and P17). */
import { expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { parseMeasure } from '../../../src/common/measures.ts';
import { DeferredWriteError, DiskError } from '../../../src/platform/disk-error.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { RunIndexVerifier } from '../../../src/replication/maintenance/run-index-verifier.ts';
import { RunIndexer } from '../../../src/replication/maintenance/run-indexer.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';
import type { PackInfo } from '../../../src/store/packs/pack-catalog.ts';
import { packStoreName } from '../../../src/store/packs/pack-store.ts';
import { encodeRunRecords, parseChunkKey } from '../../../src/store/packs/run-records.ts';
import { type IndexedRun, RunStore } from '../../../src/store/packs/run-store.ts';
import { fromByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { EngineCluster, type NodeSettings } from './engine-cluster.ts';
import { createSpan, lastHour, toTraceId } from './plain-spans.ts';

const { shortRunIdleMs, runPacks } = limits;
/** Each entry gets its own pack. */
const tuning = { packEntriesMax: 1, indexFlushEntries: 1 };

class Shop {
  readonly cluster: EngineCluster;
  #paymentCount = 0;

  private constructor(cluster: EngineCluster) {
    this.cluster = cluster;
    this.store.obsoleteValues = [];
  }

  static async launch(settings: NodeSettings = {}): Promise<Shop> {
    return new Shop(
      await EngineCluster.launch([{ packAfterMs: 100, ...settings, tuning: { ...tuning, ...settings.tuning } }]),
    );
  }

  get node() {
    return this.cluster.nodes[0];
  }

  get store() {
    return this.node.disk.keyValue(packStoreName);
  }

  get packs() {
    return this.cluster.getRaftNode(this.node).context.packs;
  }

  get runs(): IndexedRun[] {
    return this.packs.runs.list(0, Infinity);
  }

  get runLengths(): number[] {
    return this.runs.map((run) => this.packs.runs.listPacks(run).length);
  }

  get unindexedCount(): number {
    return this.packs.catalog.totals.packCount - this.runLengths.reduce((sum, length) => sum + length, 0);
  }

  /** Each payment has one cent, and only the second one has the secret. */
  async pay(count: number): Promise<void> {
    for (const end = this.#paymentCount + count; this.#paymentCount < end; this.#paymentCount += 1) {
      const user = this.#paymentCount === 1 ? 'secret' : 'ada';
      await this.cluster.send(this.node, [createSpan(this.#paymentCount, { cents: 1, user }, 10)]);
    }
  }

  async rest(): Promise<void> {
    await this.cluster.runFor(shortRunIdleMs + 3_000);
  }

  async sumCents(query = 'cents>0'): Promise<number> {
    const { traces } = parseQuery(query);
    const request = { traces, time: lastHour, stepMs: null, measures: [parseMeasure('sum(cents)')] };
    const response = measureSpans(this.node.runningStore.getScopedReadApi({ services: null }), 'stale', request);
    return Number((await this.cluster.scheduler.complete(response)).result.total.values[0]);
  }

  /** Includes the values that are deleted but not compacted yet. */
  hasSecretOnDisk(): boolean {
    const { contents, obsoleteValues } = this.store;
    const values = [
      ...contents.all().map((key) => contents.get(key)),
      ...(obsoleteValues ?? []).map(({ value }) => value),
    ];
    return values.some((value) => Buffer.from(value ?? []).includes('secret'));
  }

  async purgeSecret(): Promise<void> {
    const deletion = await this.cluster.deleteTraces(this.node, [toTraceId(1)]);
    await this.cluster.runUntilDone(() => this.cluster.isPurged(this.node, deletion));
  }

  expectOnlyListedChunks(): void {
    const stored = this.store.contents.all().flatMap((key) => parseChunkKey(fromByteKey(key)) ?? []);
    const format = ({ first, last }: Pick<IndexedRun, 'first' | 'last'>): string => `${first}-${last}`;
    expect([...new Set(stored.map(format))]).toEqual(this.runs.map(format));
  }
}

function spyOnBuilds() {
  const write = vi.spyOn(RunStore.prototype, 'write');
  onTestFinished(() => write.mockRestore());
  return write;
}

function suspendIndexing(): () => void {
  const poll = vi.spyOn(RunIndexer.prototype, 'poll').mockReturnValue();
  onTestFinished(() => poll.mockRestore());
  return () => poll.mockRestore();
}

// Packs are cut by size, so even a million very small spans fill only half a run.
test('a store with fewer packs than a run holds is indexed once ingest is idle, and no earlier', async () => {
  const shop = await Shop.launch();
  await shop.pay(18);
  await shop.cluster.runFor(shortRunIdleMs - 200);
  expect(shop.runs).toEqual([]);
  expect(shop.node.runningStore.cluster.runIndexTotals.pendingPackCount).toBe(0);
  await shop.cluster.runFor(2_000);
  expect([shop.runs.length, shop.unindexedCount, await shop.sumCents()]).toEqual([1, 0, 18]);
});

test('exports that are less than the idle time apart prevent short runs, even if they are not packed', async () => {
  const shop = await Shop.launch();
  await shop.pay(5);
  await shop.cluster.settle();
  await shop.cluster.restart(shop.node, { packAfterMs: 1e9 });
  for (let round = 0; round < 4; round += 1) {
    await shop.cluster.runFor(shortRunIdleMs - 1_500);
    await shop.pay(1);
  }
  expect(shop.runs).toEqual([]);
  await shop.rest();
  expect(shop.runs).toHaveLength(1);
});

test('new packs postpone short runs, although no export arrives', async () => {
  const packAfterMs = 0.4 * shortRunIdleMs;
  const shop = await Shop.launch({ packAfterMs });
  await shop.pay(5);
  await shop.cluster.runFor(2 * packAfterMs + shortRunIdleMs - 1_000);
  expect(shop.runs).toEqual([]);
  await shop.cluster.runFor(3_000);
  expect([shop.runs.length, shop.unindexedCount]).toEqual([1, 0]);
});

test('a busy node replaces its short runs with the pack that fills them', async () => {
  const shop = await Shop.launch();
  for (const count of [12, 4]) {
    await shop.pay(count);
    await shop.rest();
  }
  const { runs } = shop;
  const missingCount = runPacks - shop.packs.catalog.totals.packCount;
  expect(runs).toHaveLength(2);
  await shop.pay(missingCount - 1);
  await shop.cluster.settle();
  expect(shop.runs).toEqual(runs);
  await shop.pay(1);
  await shop.cluster.settle();
  expect([shop.runLengths, await shop.sumCents()]).toEqual([[runPacks], 16 + missingCount]);
  shop.expectOnlyListedChunks();
});

test('an idle node neither plans nor builds again, and keeps its short runs after a restart', async () => {
  const shop = await Shop.launch();
  await shop.pay(5);
  await shop.rest();
  const { runs } = shop;
  const builds = spyOnBuilds();
  const listGaps = vi.spyOn(shop.packs.runs, 'listGaps');
  await shop.rest();
  expect(listGaps).not.toHaveBeenCalled();
  await shop.cluster.restart(shop.node, { packAfterMs: 1e9 });
  await shop.rest();
  expect(shop.runs).toEqual(runs);
  expect(builds).not.toHaveBeenCalled();
});

test('trims do not count as ingest, and do not rebuild the oldest run each time', async () => {
  const shop = await Shop.launch({ retention: { ageMs: 80_000, bytes: null }, tuning: { trimEveryMs: 1_000 } });
  for (let payment = 0; payment < 60; payment += 1) {
    await shop.pay(1);
    await shop.cluster.runFor(1_000);
  }
  // Without further packing, the trim entries add no packs.
  await shop.cluster.settle();
  await shop.cluster.restart(shop.node, { packAfterMs: 1e9 });
  await shop.rest();
  const { packCount } = shop.packs.catalog.totals;
  const builds = spyOnBuilds();
  await shop.cluster.runUntilDone(() => shop.packs.catalog.totals.packCount <= packCount - 20);
  await shop.cluster.runFor(500);
  expect(shop.unindexedCount).toBeLessThanOrEqual(1);
  await shop.cluster.runUntilDone(() => shop.packs.catalog.totals.packCount === 0);
  const indexedCount = builds.mock.calls.reduce((sum, [{ packs }]) => sum + packs.length, 0);
  expect(indexedCount).toBeLessThan(3 * packCount);
});

test('a purge erases a short run and those that it replaced, and the packs are indexed again', async () => {
  const shop = await Shop.launch();
  for (const count of [3, 10]) {
    await shop.pay(count);
    await shop.rest();
  }
  expect([shop.runs.length, shop.hasSecretOnDisk()]).toEqual([1, true]);
  await shop.purgeSecret();
  expect(shop.hasSecretOnDisk()).toBe(false);
  await shop.rest();
  expect([shop.unindexedCount, await shop.sumCents(), shop.hasSecretOnDisk()]).toEqual([0, 12, false]);
});

/** Stops just before the node replaces a short run, which holds the secret. */
async function prepareReplacement(): Promise<Shop> {
  const shop = await Shop.launch({ tuning: { shortRunIdleMs: 1_000 } });
  await shop.pay(3);
  await shop.cluster.runFor(3_000);
  expect(shop.runs).toHaveLength(1);
  await shop.pay(10);
  await shop.cluster.runUntilDone(() => shop.node.runningStore.cluster.runIndexTotals.pendingPackCount > 0);
  return shop;
}

test('a crash at any point of a replacement leaves no chunk that a purge would miss', async () => {
  let isReplaced = false;
  let step = 0;
  for (; !isReplaced && step < 200; step += 1) {
    const shop = await prepareReplacement();
    const { cluster, node } = shop;
    await cluster.runUntilDone(() => shop.runs.length === 0);
    let eventCount = 0;
    await cluster.runUntilDone(() => (eventCount += 1) > step);
    isReplaced = shop.runs.length > 0;
    node.crash();
    const resumeIndexing = suspendIndexing();
    await cluster.start(node);
    await cluster.settle();
    shop.expectOnlyListedChunks();
    expect(await shop.sumCents()).toBe(13);
    await shop.purgeSecret();
    expect(shop.hasSecretOnDisk()).toBe(false);
    resumeIndexing();
  }
  expect([isReplaced, step > 4]).toEqual([true, true]);
});

test('a replacement waits while a full disk keeps the old run in the catalog', async () => {
  const shop = await prepareReplacement();
  const builds = spyOnBuilds();
  const { unpackedStore } = shop.packs;
  const batch = unpackedStore.batch.bind(unpackedStore);
  const defer = vi
    .spyOn(unpackedStore, 'batch')
    .mockImplementation((operations, options) =>
      options.isDeferrable === true
        ? Promise.reject(new DeferredWriteError(new DiskError('full', 'no space left')))
        : batch(operations, options),
    );
  await shop.rest();
  expect(builds).not.toHaveBeenCalled();
  defer.mockRestore();
  await shop.cluster.runUntilDone(() => shop.unindexedCount === 0);
  expect([await shop.sumCents(), shop.node.failure]).toEqual([13, null]);
});

test('the scrub does not report a run as corrupt that is replaced while it is being read', async () => {
  const shop = await prepareReplacement();
  const { packs, cluster, node } = shop;
  const read = packs.runs.read.bind(packs.runs);
  const replacement = Promise.withResolvers<void>();
  vi.spyOn(packs.runs, 'read').mockImplementationOnce((run, chunks) =>
    replacement.promise.then(() => read(run, chunks)),
  );
  const verifier = new RunIndexVerifier({ ...cluster.getRaftNode(node).context, isStopped: () => false });
  const verdict = verifier.verify(packs.catalog.find(1) as PackInfo);
  await cluster.runUntilDone(() => shop.unindexedCount === 0);
  replacement.resolve();
  expect(await cluster.scheduler.complete(verdict)).toBe(true);
});

test('the scrub recomputes no run index in the first minute after startup', async () => {
  const shop = await Shop.launch();
  const { cluster, node } = shop;
  await shop.pay(5);
  await shop.rest();
  const wrongIndex = encodeRunRecords(shop.packs.runs.listPacks(shop.runs[0] as IndexedRun), [Uint8Array.of(1)]);
  await cluster.scheduler.complete(shop.packs.installRunIndex(wrongIndex));
  const restartMs = cluster.scheduler.nowMs;
  await cluster.restart(node, { packAfterMs: 1e9, tuning: { ...tuning, scrubRestMs: 1_000 } });
  const { scrubber } = cluster.getRaftNode(node).requireGroup();
  await cluster.runFor(restartMs + limits.scrubRunIndexDelayMs - cluster.scheduler.nowMs);
  expect(scrubber.status.lastPassMs).not.toBeNull();
  expect(scrubber.status.findings).toBe(0);
  await cluster.runFor(3_000);
  expect(scrubber.status.findings).toBe(1);
});

test.each([
  ['every call has another address', { 'server.address': 'named' }, 'to:named'],
  ['a call has only a URL', {}, 'to:rates.example'],
])('indexed runs find destinations and span IDs if %s', async (_, attributes, query) => {
  const shop = await Shop.launch();
  const calls = Array.from({ length: 4 }, (_unused, number) => ({
    ...createSpan(number, { ...attributes, cents: 1, 'http.url': `http://rates.example/${number}` }, 10),
    kind: 3,
    spanId: `${number + 1}`.padStart(16, 'a'),
  }));
  for (const call of calls) await shop.cluster.send(shop.node, [call]);
  await shop.rest();
  expect(shop.runs).not.toEqual([]);
  expect(await shop.sumCents(query)).toBe(4);
  expect(await shop.sumCents('to:""')).toBe(0);
  expect(await shop.sumCents(`span_id:${'2'.padStart(16, 'a')}`)).toBe(1);
});
