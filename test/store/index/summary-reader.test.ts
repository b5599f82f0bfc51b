/** Window summaries are cached, and concurrent requests for one share a single read. */
import { expect, test } from 'vitest';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { addRecordChecksum, summaryKey, parseWindowNumber } from '../../../src/store/index/index-records.ts';
import { SummaryReader } from '../../../src/store/index/summary-reader.ts';
import { WindowSummary } from '../../../src/store/index/window-summary.ts';
import { unlimited } from '../../../src/platform/semaphore.ts';
import { buildBlock } from '../../archive/process/block-fixtures.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

/** Creates a reader whose first `failures` disk reads fail. */
function createFailingReader({ failures }: { readonly failures: number }): {
  readonly reader: SummaryReader;
  readonly getReadCount: () => number;
} {
  const record = addRecordChecksum(summaryKey(7), new WindowSummary().encode(realCodec));
  let readCount = 0;
  const readRecords = async (): Promise<Uint8Array[]> => {
    readCount += 1;
    if (readCount <= failures) throw new Error('the disk is gone');
    return [record];
  };
  return { reader: new SummaryReader({ codec: realCodec, readRecords }), getReadCount: () => readCount };
}
const window = { number: 7 };

test('concurrent requests share one read', async () => {
  const { reader, getReadCount } = createFailingReader({ failures: 0 });
  const [first, ...others] = await Promise.all([1, 2, 3, 4].map(() => reader.readSummary(window, unlimited)));
  expect(getReadCount()).toBe(1);
  for (const other of others) expect(other).toBe(first);
});

test('a failed read fails only the request that started it', async () => {
  const { reader, getReadCount } = createFailingReader({ failures: 1 });
  const results = await Promise.allSettled([1, 2, 3].map(() => reader.readSummary(window, unlimited)));
  expect(results.map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'fulfilled']);
  expect(getReadCount()).toBe(2);
});

/** Creates a reader over a disk that has every window. `readWindows` records the windows read from disk, in order. */
function createCachingReader({ cachedWindows }: { readonly cachedWindows: number }): {
  readonly reader: SummaryReader;
  readonly readWindows: number[];
} {
  const record = new WindowSummary().encode(realCodec);
  const { memoryBytes } = WindowSummary.decode(record, realCodec);
  const readWindows: number[] = [];
  const reader = new SummaryReader({
    codec: realCodec,
    maxCacheBytes: cachedWindows * memoryBytes,
    readRecords: async ([key = new Uint8Array()]) => {
      readWindows.push(parseWindowNumber(key));
      return [addRecordChecksum(key, record)];
    },
  });
  return { reader, readWindows };
}

test('a repeated scan that exceeds the cache still hits it for most windows', async () => {
  const { reader, readWindows } = createCachingReader({ cachedWindows: 3 });
  const search = async (): Promise<void> => {
    for (const number of [4, 3, 2, 1]) await reader.readSummary({ number }, unlimited);
  };
  await search();
  readWindows.length = 0;
  await search();
  expect(readWindows).toEqual([1]);
});

test('concurrent requests share one read, even if the summary is not cached', async () => {
  const { reader, readWindows } = createCachingReader({ cachedWindows: 1 });
  await reader.readSummary({ number: 2 }, unlimited);
  await Promise.all([1, 1, 1].map((number) => reader.readSummary({ number }, unlimited)));
  expect(readWindows).toEqual([2, 1]);
});

test('ignores the trailing counts of a summary written by version 0.3', () => {
  const summary = new WindowSummary();
  const payload = buildBlock(createSmallExport(new SeededRandom(1), { spans: 1 }).body);
  summary.add(asIndex(7), new BlockReader(payload, realCodec).getSummary(new Summarizer(), 1_000));
  const columns = summary.encodeColumns();
  // One row: minute 5, series 0, and a single count of 9 spans in bucket 3.
  const legacyColumns = Buffer.concat([columns.subarray(0, -1), Buffer.from([1, 5, 0, 3, 1, 9])]);
  const header = Buffer.from([1, 0, 0, 0, legacyColumns.length]);
  const decoded = WindowSummary.decode(Buffer.concat([header, realCodec.compress(legacyColumns)]), realCodec);
  expect(decoded.encodeColumns()).toEqual(columns);
});
