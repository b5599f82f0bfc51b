/** Which windows an answer reads: those whose spans start in its time, and nothing twice in mode ap. */
import { describe, expect, test } from 'vitest';
import type { NodeContext } from '../../src/replication/log-group.ts';
import { FilteredLog } from '../../src/replication/filtered-log.ts';
import { asIndex, type LogIndex } from '../../src/raft/types.ts';
import type { ReadContext } from '../../src/service/consistency.ts';
import { bytesField, fixed64Field, messageField } from '../support/protobuf-writer.ts';
import { type RollupCounts, IndexedNode, nowMs, sumRollups } from '../store/index/indexed-node.ts';
import { Visibility } from '../../src/query/visibility.ts';
import type { TimeRangeNs } from '../../src/query/time-range.ts';
import { limits } from '../../src/common/limits.ts';
import { ReadResources, ReadViews } from '../../src/service/read-views.ts';
import type { RaftNode } from '../../src/replication/raft-node.ts';

const minuteMs = 60_000;

/** A request with one span that starts then. */
const exportAt = (startMs: number): Uint8Array =>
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

/** The node, and in mode ap its own log, of which all up to `copied` is in the common log, too. */
interface Logs {
  readonly common: IndexedNode;
  readonly own?: { readonly node: IndexedNode; readonly copied: () => LogIndex };
}

async function counted({ common, own }: Logs, wanted: TimeRangeNs): Promise<RollupCounts> {
  const { indexer, log, machine } = common;
  const readSource =
    own === undefined
      ? null
      : {
          origin: 'own',
          replicatedTo: own.copied(),
          localLog: {
            pin: () => own.node.log.pin(),
            searchableAbove: (above: LogIndex) => own.node.indexer.searchableAbove(above),
            end: own.node.log.last,
            read: (index: LogIndex) => own.node.log.read(index),
            exports: own.node.indexer.exports,
            lookup: () => Promise.resolve([]),
          },
        };
  const { platform } = machine;
  const filteredLog = new FilteredLog({ platform, entries: log, getTombstones: () => null });
  const context = { log, filteredLog, platform, limits } as unknown as NodeContext;
  const clean = { findForReads: async () => [] };
  const group = { index: indexer, localWrites: { readSource }, unpurged: clean, unpurgedLocal: clean };
  const fresh = {
    group,
    consistency: 'stale',
    applied: indexer.applied,
    deadlineMs: Infinity,
  } as unknown as ReadContext;
  const node = { context } as RaftNode;
  const views = new ReadViews(node, new ReadResources(node, () => 0), Visibility.all);
  const { view, release } = await views.open(fresh, { kind: 'aggregation' });
  const windows = await view.rollupWindows(wanted);
  let isRead = false;
  const reads = Promise.all(windows.map((window) => window.readRollups())).finally(() => (isRead = true));
  // Here, each log is on a machine of its own.
  while (!isRead) for (const each of [machine, own?.node.machine]) await each?.events(1);
  const rows = await reads;
  release();
  return sumRollups(rows.filter((each) => each !== null));
}

const startedFrom = (fromMs: number, toMs: number): TimeRangeNs => ({
  fromNs: BigInt(fromMs) * 1_000_000n,
  toNs: BigInt(toMs) * 1_000_000n,
});
const spansIn = (found: RollupCounts): number =>
  Object.values(found)
    .flatMap(({ buckets }) => Object.values(buckets))
    .reduce((sum, count) => sum + count, 0);

/** Each block is a window by itself. */
const tiny = { windowBytes: 1 };

test('late-window-skipped: late spans are found in the time in which they started', async () => {
  const common = new IndexedNode(1, tiny);
  await common.start();
  const lateMs = nowMs - 180 * minuteMs;
  for (const startMs of [nowMs, lateMs, nowMs + 1_000]) await common.append([exportAt(startMs)]);
  expect(spansIn(await counted({ common }, startedFrom(lateMs, lateMs + 1)))).toBe(1);
  expect(spansIn(await counted({ common }, startedFrom(nowMs, nowMs + minuteMs)))).toBe(2);
  expect(spansIn(await counted({ common }, startedFrom(nowMs - 60 * minuteMs, nowMs - minuteMs)))).toBe(0);
});

describe('in mode ap', () => {
  test.each([1, 400, 1e9])(
    'a block that moves to the common log counts once, in windows of %s bytes',
    async (bytes) => {
      const [common, own] = [new IndexedNode(1, { windowBytes: bytes }), new IndexedNode(2, { windowBytes: bytes })];
      await common.start();
      await own.start();
      for (let block = 0; block < 6; block += 1) await own.append([exportAt(nowMs + block)]);
      for (let copied = 0; copied <= 6; copied += 1) {
        const logs = { common, own: { node: own, copied: () => asIndex(copied) } };
        expect(spansIn(await counted(logs, startedFrom(nowMs, nowMs + minuteMs)))).toBe(6);
        if (copied < 6) await common.append(own.exports[copied] ?? []);
      }
    },
  );
});
