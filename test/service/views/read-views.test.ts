/**
 * An aggregation reads only the windows with spans that start in its time range. In AP mode, it reads each block once.
 */
import { describe, expect, test } from 'vitest';
import type { NodeContext } from '../../../src/replication/log-group.ts';
import { FilteredLog } from '../../../src/replication/filtered-log.ts';
import { asIndex, type LogIndex } from '../../../src/raft/types.ts';
import type { ReadContext } from '../../../src/service/views/consistency.ts';
import { bytesField, fixed64Field, messageField } from '../../support/protobuf-writer.ts';
import { type RollupCountsByKey, IndexedNode, nowMs, sumRollups } from '../../store/index/indexed-node.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import type { TimeRangeNs } from '../../../src/query/time/time-range.ts';
import { limits } from '../../../src/common/limits.ts';
import { ReadResources } from '../../../src/service/read-resources.ts';
import { ReadViewFactory } from '../../../src/service/views/read-views.ts';
import type { RaftNode } from '../../../src/replication/raft-node.ts';
import { noPacks } from '../../support/no-packs.ts';
import { MutableTombstoneSet } from '../../../src/store/tombstone-set.ts';

const minuteMs = 60_000;

/** Returns an export with one span that starts at `startMs`. */
const createExport = (startMs: number): Uint8Array =>
  messageField(1, [
    messageField(2, [
      messageField(2, [
        bytesField(1, Buffer.alloc(16, 1)),
        bytesField(2, Buffer.alloc(8, 1)),
        bytesField(5, `span at ${startMs}`),
        fixed64Field(7, BigInt(startMs) * 1_000_000n),
        fixed64Field(8, BigInt(startMs + 5) * 1_000_000n),
      ]),
    ]),
  ]);

/** The Raft log, and in mode ap the local log. Local entries up to `getReplicatedIndex()` are in the Raft log too. */
interface Logs {
  readonly raft: IndexedNode;
  readonly local?: { readonly node: IndexedNode; readonly getReplicatedIndex: () => LogIndex };
}

async function readRollups({ raft, local }: Logs, range: TimeRangeNs): Promise<RollupCountsByKey> {
  const { indexer, log, machine } = raft;
  const readSource =
    local === undefined
      ? null
      : {
          origin: 'own',
          replicatedThrough: local.getReplicatedIndex(),
          localLog: {
            pin: () => local.node.log.pin(),
            getSearchableWindowsAfter: (above: LogIndex) => local.node.indexer.getSearchableWindowsAfter(above),
            end: local.node.log.last,
            tryRead: (index: LogIndex) => local.node.log.read(index),
            lookup: () => Promise.resolve([]),
          },
        };
  const { platform } = machine;
  const filteredLog = new FilteredLog({ ...noPacks, platform, logReader: log, getTombstones: () => null });
  const context = { ...noPacks, log, filteredLog, platform, limits } as unknown as NodeContext;
  const emptyPurgeBacklog = { listBlocksForReads: async () => [] };
  const group = {
    index: indexer,
    tombstones: new MutableTombstoneSet(),
    localWrites: { readSource },
    unpurgedBlocks: emptyPurgeBacklog,
    unpurgedLocalBlocks: emptyPurgeBacklog,
  };
  const readContext = {
    group,
    consistency: 'stale',
    applied: indexer.applied,
    deadlineMs: Infinity,
  } as unknown as ReadContext;
  const node = { context } as RaftNode;
  const views = new ReadViewFactory(node, new ReadResources(node), Visibility.all);
  const { view, release } = await views.open(readContext, { kind: 'aggregation' });
  const windows = await view.rollupWindows(range);
  let isRead = false;
  const reads = Promise.all(windows.map((window) => window.readRollups())).finally(() => (isRead = true));
  // In this test, each log is on a separate simulated machine.
  while (!isRead) for (const host of [machine, local?.node.machine]) await host?.runEvents(1);
  const rollups = await reads;
  release();
  return sumRollups(rollups.filter((windowRollups) => windowRollups !== null));
}

const createRange = (fromMs: number, toMs: number): TimeRangeNs => ({
  fromNs: BigInt(fromMs) * 1_000_000n,
  toNs: BigInt(toMs) * 1_000_000n,
});
const sumSpans = (counts: RollupCountsByKey): number =>
  Object.values(counts)
    .flatMap(({ buckets }) => Object.values(buckets))
    .reduce((sum, count) => sum + count, 0);

/** Puts each block in its own window. */
const tinyWindows = { windowBytes: 1 };

test('finds late spans by their start time (catches the planted bug late-window-skipped)', async () => {
  const raft = new IndexedNode(1, tinyWindows);
  await raft.start();
  const lateMs = nowMs - 180 * minuteMs;
  for (const startMs of [nowMs, lateMs, nowMs + 1_000]) await raft.append([createExport(startMs)]);
  expect(sumSpans(await readRollups({ raft }, createRange(lateMs, lateMs + 1)))).toBe(1);
  expect(sumSpans(await readRollups({ raft }, createRange(nowMs, nowMs + minuteMs)))).toBe(2);
  expect(sumSpans(await readRollups({ raft }, createRange(nowMs - 60 * minuteMs, nowMs - minuteMs)))).toBe(0);
});

describe('in mode ap', () => {
  test.each([1, 400, 1e9])(
    'counts a block once while it moves to the Raft log, with windows of %s bytes',
    async (bytes) => {
      const [raft, local] = [new IndexedNode(1, { windowBytes: bytes }), new IndexedNode(2, { windowBytes: bytes })];
      await raft.start();
      await local.start();
      for (let block = 0; block < 6; block += 1) await local.append([createExport(nowMs + block)]);
      for (let replicated = 0; replicated <= 6; replicated += 1) {
        const logs = { raft, local: { node: local, getReplicatedIndex: () => asIndex(replicated) } };
        expect(sumSpans(await readRollups(logs, createRange(nowMs, nowMs + minuteMs)))).toBe(6);
        if (replicated < 6) await raft.append(local.exports[replicated] ?? []);
      }
    },
  );
});
