/**
 * A block is *unpurged* while it still contains spans of deleted traces. A large deletion can leave every block of the
 * log unpurged, which must not make each query expensive.
 */
import { expect, test } from 'vitest';
import { createReadView, type PinnedLog } from '../../src/query/read-view.ts';
import { allTime } from '../../src/query/time/time-range.ts';
import { Visibility } from '../../src/query/visibility.ts';
import { asIndex, emptyLog, type LogIndex } from '../../src/raft/types.ts';
import { UnpurgedBlockTracker } from '../../src/replication/unpurged-blocks.ts';
import { emptyTimeRange } from '../../src/store/blocks/block-summary.ts';
import type { SearchableWindow } from '../../src/store/index/searchable-window.ts';
import { MutableTombstoneSet } from '../../src/store/tombstone-set.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import { SimulatedMachine } from '../store/simulated-machine.ts';
import { readNoDuplicates } from '../query/no-duplicates.ts';

test('reads share one sorted list of unpurged blocks until it changes, and a returned list is never modified', () =>
  new SimulatedMachine(1).run(async ({ platform }) => {
    const tombstones = new MutableTombstoneSet();
    const deleteTrace = (deletion: number): void =>
      tombstones.apply({
        ...{ previous: emptyLog, deletion, isLast: true, ticket: null, by: null, atMs: 0, spans: 1 },
        ...{ traceIds: makeTraceId(deletion), index: asIndex(100 + deletion) },
      });
    const index = { first: 1, matches: [30, 4, 20, 10] };
    const tracker = new UnpurgedBlockTracker({
      tombstones,
      platform,
      readPurgedIndex: async () => emptyLog.index,
      getFirstIndexedEntry: () => asIndex(index.first),
      lookup: async () => index.matches.map(asIndex),
    });
    deleteTrace(1);
    const blocks = await tracker.listBlocksForReads();
    expect(blocks).toEqual([4, 10, 20, 30]);
    expect(await tracker.listBlocksForReads()).toBe(blocks);
    tracker.markPurged(asIndex(20));
    index.first = 5;
    expect(await tracker.listBlocksForReads()).toEqual([10, 30]);
    tracker.markPurged(asIndex(10));
    index.matches = [20];
    deleteTrace(2);
    expect(await tracker.listBlocksForReads()).toEqual([20, 30]);
    expect(blocks).toEqual([4, 10, 20, 30]);
  }));

test('reads treat every window as unpurged, instead of waiting until the blocks of a large deletion are found', () =>
  new SimulatedMachine(1).run(async ({ platform }) => {
    const tombstones = new MutableTombstoneSet();
    const traceIds = Buffer.alloc(16 * 5_000);
    for (let trace = 0; trace < 5_000; trace += 1) traceIds.writeUInt32BE(trace + 1, 16 * trace + 12);
    const fields = { previous: emptyLog, deletion: 1, isLast: true, ticket: null, by: null, atMs: 0, spans: 1 };
    tombstones.apply({ ...fields, traceIds, index: asIndex(100) });
    const options = {
      tombstones,
      platform,
      readPurgedIndex: async () => emptyLog.index,
      getFirstIndexedEntry: () => asIndex(1),
      lookup: () => expect.fail('a trace was looked up'),
    };
    const windows = [1, 11].map((first) => ({ first, last: first + 9 }));
    const traceIndex = { windows, findBlocks: async () => [4] } as never;
    const tracker = new UnpurgedBlockTracker({ ...options, traceIndex });
    expect(await tracker.listBlocksForReads()).toEqual([1, 10, 11, 20]);
    expect(await tracker.listBlocks()).toEqual([4]);
    expect(await tracker.listBlocksForReads()).toEqual([4]);
    // A node in mode cp has no local log.
    expect(await new UnpurgedBlockTracker({ ...options, hasBlocks: () => false }).listBlocksForReads()).toEqual([]);
  }));

test('a query examines a logarithmic number of unpurged blocks for each index window', () =>
  new SimulatedMachine(1).run(async ({ platform }) => {
    const [windowCount, blocksPerWindow] = [64, 256];
    const windows = Array.from({ length: windowCount }, (_, number) => ({
      first: number * blocksPerWindow + 1,
      last: (number + 1) * blocksPerWindow,
      stats: { bytes: 1, timeMs: 0 },
      times: { near: { min: 0, max: 1 }, far: emptyTimeRange },
    }));
    // Every window except the first has unpurged blocks.
    const blocks = Array.from({ length: (windowCount - 1) * blocksPerWindow }, (_, n) => blocksPerWindow + n + 1);
    let readCount = 0;
    const countedBlocks = new Proxy(blocks as LogIndex[], {
      get: (target, key): unknown => {
        readCount += 1;
        return Reflect.get(target, key);
      },
    });
    const log: PinnedLog = {
      name: '',
      windows: windows as unknown as SearchableWindow[],
      afterIndex: emptyLog.index,
      lastIndex: asIndex(windowCount * blocksPerWindow),
      read: async () => null,
      lookup: async () => [],
      readDuplicates: readNoDuplicates,
      listUnpurgedBlocks: async () => countedBlocks,
    };
    const view = createReadView({ ...platform, deadlineMs: Infinity, visibility: Visibility.all, logs: [log] });
    const results = await Promise.all(view.windows(allTime).map((window) => window.hasDeletedSpans()));
    expect(results).toEqual(windows.map((_, number) => number > 0));
    expect(readCount).toBeLessThan(20 * windowCount);
  }));
