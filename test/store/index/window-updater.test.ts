/** The index's background work during a purge. It also converts rollups to a new format. No rollup may count spans that have been purged from its windows. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { unlimited } from '../../../src/platform/semaphore.ts';
import { asIndex, type Entry } from '../../../src/raft/types.ts';
import { removeTracesSync } from '../../../src/store/blocks/trace-removal.ts';
import { hourlyRollupsKey, rollupsKey, verifyRecord } from '../../../src/store/index/index-records.ts';
import type { SearchableHour } from '../../../src/store/index/searchable-window.ts';
import { SummaryReader } from '../../../src/store/index/summary-reader.ts';
import type { TraceIndexerOptions } from '../../../src/store/index/trace-indexer.ts';
import type { RollupFormat, WindowRollups } from '../../../src/store/index/window-rollups.ts';
import { WindowUpdater } from '../../../src/store/index/window-updater.ts';
import { withPurgedPayload } from '../../../src/store/log/entry.ts';
import { simCodec } from '../../sim/platform/codec.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { allTraces } from '../packs/pack-fixtures.ts';
import { IndexedNode, sumRollups } from './indexed-node.ts';

/** A node with three entries per hour and, by default, one window per entry. */
class PurgingNode extends IndexedNode {
  readonly #purgedBlocks: Set<number>;

  constructor(seed = 1, flushEntries = 1, options: Partial<TraceIndexerOptions> = {}) {
    const purgedBlocks = new Set<number>();
    const purgeEntry = (entry: Entry): Entry =>
      purgedBlocks.has(entry.index)
        ? withPurgedPayload(entry, removeTracesSync(entry.payload, allTraces, simCodec), entry.index)
        : entry;
    super(seed, {
      ...options,
      flushEntries,
      entries: { readRange: async (...range) => (await this.log.readRange(...range)).map(purgeEntry) },
    });
    this.#purgedBlocks = purgedBlocks;
    this.entryIntervalMs = 1_200_000;
  }

  /** Removes all traces from a block. */
  purge(block: number): Promise<unknown> {
    this.#purgedBlocks.add(block);
    return this.indexer.purgeTraces([asIndex(block)]);
  }

  get hours(): SearchableHour[] {
    return [...new Set(this.indexer.getSearchableWindowsAfter(this.base).flatMap(({ hour }) => hour ?? []))];
  }

  /** The first entry of each hour that has an hourly rollup. */
  get hourStarts(): number[] {
    return this.hours.map(({ ref }) => ref.first);
  }

  async expectHoursToMatchWindows(): Promise<void> {
    const windows = this.indexer.getSearchableWindowsAfter(this.base);
    for (const hour of this.hours) {
      const [hourly, ...perWindow] = await this.machine.wait(
        Promise.all(
          [hour, ...windows.filter((window) => window.hour === hour)].map(({ rollups }) => rollups(unlimited)),
        ),
      );
      expect(countSpans([hourly ?? null])).toBe(countSpans(perWindow));
    }
  }
}

const countSpans = (rollupsList: readonly (WindowRollups | null)[]): number =>
  Object.values(sumRollups(rollupsList.filter((rollups) => rollups !== null)))
    .flatMap(({ buckets }) => Object.values(buckets))
    .reduce((sum, count) => sum + count, 0);

/** Returns a node whose hours are closed, but not necessarily rolled up yet. */
async function startNode(closedHours: number, seed?: number): Promise<PurgingNode> {
  const node = new PurgingNode(seed);
  await node.start();
  await node.appendAndFlush(3 * closedHours + 1);
  return node;
}

test('rolls up each hour once, after the purge has moved past that hour', async () => {
  const node = await startNode(2);
  await node.runBackgroundWork();
  const rollUpHour = vi.spyOn(WindowUpdater.prototype, 'rollUpHour');
  onTestFinished(() => rollUpHour.mockRestore());
  const hourStarts: number[][] = [];
  for (const block of [1, 2, 3, 4, 5]) {
    await node.machine.wait(node.purge(block));
    await node.runBackgroundWork();
    await node.expectHoursToMatchWindows();
    hourStarts.push(node.hourStarts);
  }
  expect(rollUpHour).toHaveBeenCalledTimes(1);
  expect(hourStarts).toEqual([[4], [4], [4], [1], [1]]);
  node.indexer.endPurge();
  await node.runBackgroundWork();
  expect(rollUpHour).toHaveBeenCalledTimes(2);
  expect(node.hourStarts).toEqual([1, 4]);
  await node.expectHoursToMatchWindows();
});

test('a purge updates the counts of the window in which the log starts', async () => {
  const node = new PurgingNode(1, 4);
  await node.start();
  await node.appendAndFlush(4);
  await node.trimTo(1);
  expect(await node.readCounts()).toEqual(node.expectedCounts);
  await node.machine.wait(node.purge(3));
  node.exports[2] = [];
  expect(await node.readCounts()).toEqual(node.expectedCounts);
});

test('a power failure at any point of a purge leaves no hourly rollup with purged spans', async () => {
  for (let events = 0, isDone = false; !isDone; events += 1) {
    const node = await startNode(1, events);
    await node.runBackgroundWork();
    // The crash can fail the purge.
    node.purge(2).then(
      () => (isDone = true),
      () => undefined,
    );
    await node.machine.runEvents(events);
    await node.crash();
    await node.expectHoursToMatchWindows();
    await node.runBackgroundWork();
    expect(node.hourStarts).toEqual([1]);
    await node.expectHoursToMatchWindows();
  }
});

/** Holds back the unsynced writes to the index, which only background work makes, until `resume` is called. */
function pauseBackgroundWrites({ machine }: IndexedNode): { isWriting: Promise<void>; resume: () => void } {
  const [isWriting, mayWrite] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const { disk } = machine.platform;
  const openKeyValue = disk.openKeyValue.bind(disk);
  disk.openKeyValue = async (name) => {
    const store = await openKeyValue(name);
    const batch = store.batch.bind(store);
    store.batch = async (operations, options) => {
      if (name === 'index' && !options.sync) {
        isWriting.resolve();
        await mayWrite.promise;
      }
      return batch(operations, options);
    };
    return store;
  };
  return { isWriting: isWriting.promise, resume: mayWrite.resolve };
}

test('a purge during the write of signatures does not mix the windows of two groups', async () => {
  const node = new PurgingNode(1, 1_000, { windowBytes: 1, flushWindows: 128, maxFilterBytes: 0 });
  node.entryIntervalMs = 1;
  const { isWriting, resume } = pauseBackgroundWrites(node);
  const writeSignatures = vi.spyOn(WindowUpdater.prototype, 'writeSignatures');
  onTestFinished(() => writeSignatures.mockRestore());
  await node.start();
  for (let i = 0; i < 128; i += 1) await node.append([createSmallExport(node.random, { spans: 1 }).body]);
  await node.machine.wait(node.indexer.maybeFlush());
  void node.indexer.maybeFlush();
  await node.machine.wait(isWriting);
  await node.machine.wait(node.purge(1));
  resume();
  await node.runBackgroundWork();
  const groups = writeSignatures.mock.calls.map(([windows]) => `${windows[0]?.number}-${windows.at(-1)?.number}`);
  expect(new Set(groups)).toEqual(new Set(['0-63', '64-127']));
});

test('a purge deletes an hourly rollup whose write was already in progress', async () => {
  const node = new PurgingNode();
  const { machine } = node;
  const { isWriting, resume } = pauseBackgroundWrites(node);
  await node.start();
  await node.appendAndFlush(4);
  void node.indexer.maybeFlush();
  await machine.wait(isWriting);
  const purge = node.purge(2);
  await node.runBackgroundWork();
  resume();
  await machine.wait(purge);
  await node.runBackgroundWork();
  expect(node.hourStarts).toEqual([]);
  machine.crash('process');
  await node.start();
  expect(node.hourStarts).toEqual([]);
});

test('an hour is not rolled up after a failed write of one of its purged windows, which may have reached the disk', async () => {
  const node = await startNode(1);
  await node.runBackgroundWork();
  node.machine.disk.failWrites('index', 'io');
  await expect(node.machine.wait(node.purge(2))).rejects.toMatchObject({ code: 'io' });
  node.machine.disk.heal();
  await node.machine.wait(node.indexer.purgeTraces([]));
  node.indexer.endPurge();
  await node.runBackgroundWork();
  expect(node.hourStarts).toEqual([]);
  await node.machine.wait(node.purge(2));
  node.indexer.endPurge();
  await node.runBackgroundWork();
  expect(node.hourStarts).toEqual([1]);
  await node.expectHoursToMatchWindows();
});

test('a query from before the purge gets no hourly rollup, and does not cause a rebuild', async () => {
  const node = await startNode(1);
  await node.runBackgroundWork();
  // A restart empties the caches.
  node.machine.crash('process');
  await node.start();
  const [hour] = node.hours as [SearchableHour];
  const mayRead = Promise.withResolvers<void>();
  const queuedRead = hour.rollups((read) => mayRead.promise.then(read));
  await node.machine.wait(node.purge(2));
  mayRead.resolve();
  expect(await node.machine.wait(queuedRead)).toBeNull();
  const readHourlyRollups = vi.spyOn(SummaryReader.prototype, 'readHourlyRollups');
  onTestFinished(() => readHourlyRollups.mockRestore());
  expect(await node.machine.wait(hour.rollups(unlimited))).toBeNull();
  expect(readHourlyRollups).not.toHaveBeenCalled();
  expect(node.indexer.isRebuilding).toBe(false);
});

describe('the conversion of rollups', () => {
  /** A node whose rollup format can be raised. */
  class UpgradingNode extends PurgingNode {
    readonly #state: { format: RollupFormat };

    constructor(seed = 1, options: Partial<TraceIndexerOptions> = {}) {
      const state: { format: RollupFormat } = { format: 1 };
      super(seed, 1, { ...options, getRollupFormat: () => state.format });
      this.#state = state;
    }

    raiseFormat(): void {
      this.#state.format = 2;
    }

    /** Writes one closed hour, and one window of the next. */
    async fill(): Promise<void> {
      await this.start();
      await this.appendAndFlush(4);
      await this.runBackgroundWork();
    }

    /** Restarts the node, and returns the formats of the records on disk. */
    readFormats(): Promise<{ windows: number[]; hours: number[] }> {
      return this.withStoppedIndex(async (store) => {
        const read = async (toKey: (window: number) => Uint8Array): Promise<number[]> => {
          const keys = this.exports.map((_, window) => toKey(window));
          const records = await store.getMany(keys);
          return keys.flatMap((key, i) => (records[i] && verifyRecord(key, records[i], 'rollups')[0]) ?? []);
        };
        return { windows: await read(rollupsKey), hours: await read(hourlyRollupsKey) };
      });
    }
  }
  const converted = { windows: [2, 2, 2, 2], hours: [2] };

  test('flushes, hourly rollups and purges write format 1 until the format is raised', async () => {
    const node = new UpgradingNode();
    await node.fill();
    await node.machine.wait(node.purge(2));
    node.indexer.endPurge();
    await node.runBackgroundWork();
    expect(await node.readFormats()).toEqual({ windows: [1, 1, 1, 1], hours: [1] });
  });

  test('an idle node converts each window once, and new windows need no conversion', async () => {
    const convertRollups = vi.spyOn(WindowUpdater.prototype, 'convertRollups');
    onTestFinished(() => convertRollups.mockRestore());
    const node = new UpgradingNode();
    await node.fill();
    node.raiseFormat();
    await node.runBackgroundWork();
    expect(await node.readFormats()).toEqual(converted);
    await node.appendAndFlush(3);
    await node.runBackgroundWork();
    expect(await node.readFormats()).toEqual({ windows: [2, 2, 2, 2, 2, 2, 2], hours: [2, 2] });
    expect(convertRollups).toHaveBeenCalledTimes(4);
    expect(await node.readCounts()).toEqual(node.expectedCounts);
    await node.expectHoursToMatchWindows();
  });

  test('resumes after a power failure at any point, with right counts meanwhile', async () => {
    for (let events = 0, isDone = false; !isDone; events += 1) {
      const node = new UpgradingNode(events);
      await node.fill();
      node.raiseFormat();
      void node.indexer.maybeFlush();
      await node.machine.runEvents(events);
      isDone = events > 0 && node.indexer.jobs.every(({ isRunning }) => !isRunning);
      await node.crash();
      expect(await node.readCounts()).toEqual(node.expectedCounts);
      await node.expectHoursToMatchWindows();
      await node.runBackgroundWork();
      expect(await node.readFormats()).toEqual(converted);
    }
  });

  test('does not restore the counts of spans that are purged at any point of it', async () => {
    for (let events = 0, isDone = false; !isDone; events += 1) {
      const node = new UpgradingNode(events);
      await node.fill();
      node.raiseFormat();
      void node.indexer.maybeFlush();
      await node.machine.runEvents(events);
      isDone = events > 0 && node.indexer.jobs.every(({ isRunning }) => !isRunning);
      // The hourly rollup is stored with the window of entry 3.
      for (const block of [2, 4]) {
        await node.machine.wait(node.purge(block));
        node.exports[block - 1] = [];
      }
      node.indexer.endPurge();
      await node.runBackgroundWork();
      expect(await node.readFormats()).toEqual(converted);
      expect(await node.readCounts()).toEqual(node.expectedCounts);
      await node.expectHoursToMatchWindows();
    }
  });

  test('a purge waits for a conversion whose write is in progress', async () => {
    const node = new UpgradingNode();
    await node.fill();
    node.machine.crash('process');
    const { isWriting, resume } = pauseBackgroundWrites(node);
    await node.start();
    node.raiseFormat();
    void node.indexer.maybeFlush();
    await node.machine.wait(isWriting);
    const purge = node.purge(4);
    node.exports[3] = [];
    await node.runBackgroundWork();
    resume();
    await node.machine.wait(purge);
    await node.runBackgroundWork();
    expect(await node.readFormats()).toEqual(converted);
    expect(await node.readCounts()).toEqual(node.expectedCounts);
  });

  test('leaves no record behind if windows expire at any point of it', async () => {
    for (let events = 0, isDone = false; !isDone; events += 1) {
      const node = new UpgradingNode(events, { expiredWindows: 0 });
      await node.fill();
      node.raiseFormat();
      void node.indexer.maybeFlush();
      await node.machine.runEvents(events);
      isDone = events > 0 && node.indexer.jobs.every(({ isRunning }) => !isRunning);
      await node.trimTo(3);
      await node.runBackgroundWork();
      expect(await node.readFormats()).toEqual({ windows: [2], hours: [] });
    }
  });

  test('loses nothing if a write fails', async () => {
    const node = new UpgradingNode();
    await node.fill();
    node.raiseFormat();
    node.machine.disk.failWrites('index', 'io');
    await node.runBackgroundWork();
    node.machine.disk.heal();
    expect(await node.readCounts()).toEqual(node.expectedCounts);
    await node.crash();
    await node.runBackgroundWork();
    expect(await node.readFormats()).toEqual(converted);
  });

  test('a missing record starts a rebuild of the index', async () => {
    const node = new UpgradingNode();
    await node.fill();
    await node.withStoppedIndex((store) => store.batch([{ type: 'del', key: rollupsKey(1) }], { sync: true }));
    node.raiseFormat();
    await node.runBackgroundWork();
    expect(node.indexer.generation).toBe(1);
    expect(await node.readCounts()).toEqual(node.expectedCounts);
  });
});
