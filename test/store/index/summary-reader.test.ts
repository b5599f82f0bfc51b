/** The summaries of windows are read once for all who ask at the same time. */
import { expect, test } from 'vitest';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { sealRecord, summaryKey, parseWindowNumber } from '../../../src/store/index/index-records.ts';
import { SummaryReader } from '../../../src/store/index/summary-reader.ts';
import { WindowSummary } from '../../../src/store/index/window-summary.ts';
import { unlimited } from '../../../src/platform/semaphore.ts';

/** A reader of a disk on which the first reads fail, and how often it was asked. */
function readerOf({ failures }: { readonly failures: number }): {
  readonly reader: SummaryReader;
  readonly reads: () => number;
} {
  const record = sealRecord(summaryKey(7), new WindowSummary().encode(realCodec));
  let reads = 0;
  const get = async (): Promise<Uint8Array[]> => {
    reads += 1;
    if (reads <= failures) throw new Error('the disk is gone');
    return [record];
  };
  return { reader: new SummaryReader({ codec: realCodec, get }), reads: () => reads };
}
const window = { number: 7 };

test('questions at the same time share a read', async () => {
  const { reader, reads } = readerOf({ failures: 0 });
  const [first, ...others] = await Promise.all([1, 2, 3, 4].map(() => reader.summary(window, unlimited)));
  expect(reads()).toBe(1);
  for (const other of others) expect(other).toBe(first);
});

test('a read that fails only fails for the one who began it', async () => {
  const { reader, reads } = readerOf({ failures: 1 });
  const answers = await Promise.allSettled([1, 2, 3].map(() => reader.summary(window, unlimited)));
  expect(answers.map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'fulfilled']);
  expect(reads()).toBe(2);
});

/** A reader of a disk with every window, and the windows that it asked for, oldest question first. */
function readerOfAll({ keptWindows }: { readonly keptWindows: number }): {
  readonly reader: SummaryReader;
  readonly asked: number[];
} {
  const record = new WindowSummary().encode(realCodec);
  const { memoryBytes } = WindowSummary.decode(record, realCodec);
  const asked: number[] = [];
  const reader = new SummaryReader({
    codec: realCodec,
    maxCacheBytes: keptWindows * memoryBytes,
    get: async ([key = new Uint8Array()]) => {
      asked.push(parseWindowNumber(key));
      return [sealRecord(key, record)];
    },
  });
  return { reader, asked };
}

test('a search through more windows than fit into memory finds most of them there the next time', async () => {
  const { reader, asked } = readerOfAll({ keptWindows: 3 });
  const search = async (): Promise<void> => {
    for (const number of [4, 3, 2, 1]) await reader.summary({ number }, unlimited);
  };
  await search();
  asked.length = 0;
  await search();
  expect(asked).toEqual([1]);
});

test('questions at the same time share a read, even if the summary is not kept', async () => {
  const { reader, asked } = readerOfAll({ keptWindows: 1 });
  await reader.summary({ number: 2 }, unlimited);
  await Promise.all([1, 1, 1].map((number) => reader.summary({ number }, unlimited)));
  expect(asked).toEqual([2, 1]);
});

test('a summary of 0.3, which ends with counts, is read without them', () => {
  const summary = new WindowSummary();
  summary.addUnknown(asIndex(7), 1_000);
  const columns = summary.encodeColumns();
  // One row: minute 5, series 0, and from bucket 3 on one number: 9 spans.
  const old = Buffer.concat([columns.subarray(0, -1), Buffer.from([1, 5, 0, 3, 1, 9])]);
  const head = Buffer.from([1, 0, 0, 0, old.length]);
  const read = WindowSummary.decode(Buffer.concat([head, realCodec.compress(old)]), realCodec);
  expect(read.encodeColumns()).toEqual(columns);
});
