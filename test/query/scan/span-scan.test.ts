/** Scans read only the blocks that may contain a match. */
import { expect, test } from 'vitest';
import { scanSpans } from '../../../src/query/scan/span-scan.ts';
import { IndexedNode, nowMs } from '../../store/index/indexed-node.ts';
import { bytesField, fixed64Field, messageField } from '../../support/protobuf-writer.ts';
import { createReadView, type PinnedLog } from '../../../src/query/read-view.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import { readNoDuplicates } from '../no-duplicates.ts';

const msToNs = (ms: number): bigint => BigInt(ms) * 1_000_000n;
const createExport = (id: number, startMs: number): Uint8Array =>
  messageField(1, [
    messageField(2, [
      messageField(2, [
        ...[bytesField(1, Buffer.alloc(16, id)), bytesField(2, Buffer.alloc(8, id)), bytesField(5, `job ${id}`)],
        ...[fixed64Field(7, msToNs(startMs)), fixed64Field(8, msToNs(startMs + 1))],
      ]),
    ]),
  ]);

test('does not read blocks that are outside the time range or cannot match', async () => {
  const node = new IndexedNode(35, { windowMs: 100 });
  await node.start();
  const hourMs = 3_600_000;
  // The first export comes from a client whose clock is behind.
  for (const id of [1, 2, 3]) await node.append([createExport(id, nowMs - (id === 1 ? 5 * hourMs : 0))]);
  const blocksRead: number[] = [];
  const log: PinnedLog = {
    name: '',
    afterIndex: node.base,
    lastIndex: node.log.last.index,
    windows: node.indexer.getSearchableWindowsAfter(node.base),
    lookup: () => Promise.resolve([]),
    readDuplicates: readNoDuplicates,
    read: (index) => {
      blocksRead.push(index);
      return node.log.read(index);
    },
  };
  const time = { fromNs: msToNs(nowMs - hourMs), toNs: msToNs(nowMs + hourMs) };
  const view = createReadView({
    ...node.machine.platform,
    visibility: Visibility.all,
    logs: [log],
    deadlineMs: Infinity,
  });
  const count = async (text: string): Promise<number> => {
    let spanCount = 0;
    const condition = { kind: 'operation', test: { kind: 'equals', text } } as const;
    await node.machine.wait(scanSpans({ condition, time, isDistinct: true }, view, () => (spanCount += 1)));
    return spanCount;
  };
  expect([await count('job 2'), blocksRead]).toEqual([1, [2]]);
  expect([await count('job 1'), blocksRead]).toEqual([0, [2]]);
});

test("does not reveal the start times of other services' spans to a restricted client", async () => {
  const node = new IndexedNode(36, { windowMs: 100 });
  await node.start();
  await node.append([createExport(1, nowMs - 90_500)]);
  const windows = node.indexer.getSearchableWindowsAfter(node.base);
  const log = {
    name: '',
    afterIndex: node.base,
    lastIndex: node.log.last.index,
    windows,
    lookup: () => Promise.resolve([]),
    readDuplicates: readNoDuplicates,
  };
  const logs = [{ ...log, read: (index: Parameters<typeof node.log.read>[0]) => node.log.read(index) }];
  const request = { condition: { kind: 'root' }, time: { fromNs: 0n, toNs: msToNs(nowMs) } } as const;
  // The deadline expires before any block is read.
  const options = { ...node.machine.platform, logs, deadlineMs: 0 };
  // `searchedToNs` is the time back to which the scan is complete. A restricted client gets it rounded up to a minute.
  const getSearchedToNs = async (services: ReadonlySet<string> | null): Promise<bigint> =>
    (
      await node.machine.wait(
        scanSpans(
          request,
          createReadView({ ...options, visibility: Visibility.forServices(services) }),
          () => undefined,
        ),
      )
    ).searchedToNs ?? 0n;
  const [exact, restricted] = [await getSearchedToNs(null), await getSearchedToNs(new Set(['mine']))];
  expect(exact % msToNs(60_000)).not.toBe(0n);
  expect([restricted % msToNs(60_000), restricted > exact]).toEqual([0n, true]);
});
