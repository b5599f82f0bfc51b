/** Scans look only into blocks that may have what is asked for. */
import { expect, test } from 'vitest';
import { scanSpans } from '../../../src/query/scan/span-scan.ts';
import { CountedNode, nowMs } from '../../store/index/counted-node.ts';
import { bytesField, fixed64Field, messageField } from '../../support/protobuf-writer.ts';
import { countResentSpans } from '../../../src/query/aggregate/resent-spans.ts';
import { createReadView } from '../../../src/query/read-view.ts';
import { Visibility } from '../../../src/query/visibility.ts';

const nsOf = (ms: number): bigint => BigInt(ms) * 1_000_000n;
const exportOf = (id: number, startMs: number): Uint8Array =>
  messageField(1, [
    messageField(2, [
      messageField(2, [
        ...[bytesField(1, Buffer.alloc(16, id)), bytesField(2, Buffer.alloc(8, id)), bytesField(5, `job ${id}`)],
        ...[fixed64Field(7, nsOf(startMs)), fixed64Field(8, nsOf(startMs + 1))],
      ]),
    ]),
  ]);

test('exports that came again at other times, or with other spans, are not read for an answer', async () => {
  const node = new CountedNode(35, { windowMs: 100 });
  await node.start();
  const hourMs = 3_600_000;
  // The clocks of some clients are behind.
  for (const id of [1, 1, 2, 2, 3, 3]) await node.take([exportOf(id, nowMs - (id === 1 ? 5 * hourMs : 0))]);
  const read: number[] = [];
  const log = {
    ...{ name: '', above: node.base, upTo: node.log.last.index, windows: node.indexer.searchableAbove(node.base) },
    lookup: () => Promise.resolve([]),
    read: (index: Parameters<typeof node.log.read>[0]) => {
      read.push(index);
      return node.log.read(index);
    },
  };
  const time = { fromNs: nsOf(nowMs - hourMs), toNs: nsOf(nowMs + hourMs) };
  const options = createReadView({
    ...node.machine.platform,
    visibility: Visibility.all,
    logs: [log],
    deadlineMs: Infinity,
  });
  const count = (operation: string): Promise<number> =>
    node.machine.wait(
      countResentSpans({ condition: { kind: 'operation', test: { kind: 'equals', text: operation } }, time }, options),
    );
  expect([await count('job 2'), read]).toEqual([1, [4]]);
  expect([await count('job 1'), read]).toEqual([0, [4]]);
});

test('a client with a limited token does not learn when the spans of other services began', async () => {
  const node = new CountedNode(36, { windowMs: 100 });
  await node.start();
  await node.take([exportOf(1, nowMs - 90_500)]);
  const windows = node.indexer.searchableAbove(node.base);
  const log = { name: '', above: node.base, upTo: node.log.last.index, windows, lookup: () => Promise.resolve([]) };
  const logs = [{ ...log, read: (index: Parameters<typeof node.log.read>[0]) => node.log.read(index) }];
  const asked = { condition: { kind: 'root' }, time: { fromNs: 0n, toNs: nsOf(nowMs) } } as const;
  // There is no time for any block.
  const options = { ...node.machine.platform, logs, deadlineMs: 0 };
  const reach = async (services: ReadonlySet<string> | null): Promise<bigint> =>
    (
      await node.machine.wait(
        scanSpans(asked, createReadView({ ...options, visibility: Visibility.forServices(services) }), () => undefined),
      )
    ).searchedToNs ?? 0n;
  const [exact, told] = [await reach(null), await reach(new Set(['mine']))];
  expect(exact % nsOf(60_000)).not.toBe(0n);
  expect([told % nsOf(60_000), told > exact]).toEqual([0n, true]);
});
