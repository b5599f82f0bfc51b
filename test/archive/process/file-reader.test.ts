/** Tests the reading process's cache of byte ranges. */
import { expect, test, vi } from 'vitest';
import { FileReader } from '../../../src/archive/process/file-reader.ts';
import { openObjectStore } from '../../../src/archive/process/store-ownership.ts';
import { VerifyingReader } from '../../../src/archive/process/verifying-reader.ts';
import { writeRangeFiles } from '../../../src/archive/process/range-writer.ts';
import { toParquetKey } from '../../../src/archive/file-name.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { buildBlock, toAsyncIterable } from './block-fixtures.ts';

test('evicts a small file after 100 others, although they all fit in the cache by size', async ({ onTestFinished }) => {
  const directory = createTestDirectory('file-reader', onTestFinished);
  const store = openObjectStore(`${directory}/archive`, `${directory}/scratch`);
  const { body, traceId } = createSmallExport(new SeededRandom(1), { spans: 1 });
  const entry = { index: asIndex(1), kind: 'block', timeMs: 1_797_516_000_000, payload: buildBlock(body) } as const;
  const [file] = (await writeRangeFiles(store, realCodec, {
    ...{ epoch: '687f40c2', first: entry.index, last: entry.index, keep: [], cleanTo: asIndex(0) },
    entries: () => toAsyncIterable([entry]),
  })) as [ArchivedFile];
  const bytes = (await store.read(toParquetKey(file.name), 0, file.bytes)) ?? new Uint8Array(0);
  // The cache is keyed by hash, so one file can stand in for many if its hash is not verified.
  const verifyingReader = new VerifyingReader(store);
  vi.spyOn(verifyingReader, 'ensureVerified').mockResolvedValue();
  const read = vi
    .spyOn(verifyingReader, 'read')
    .mockImplementation(async (_, start, end) => bytes.subarray(start, end));
  const reader = new FileReader({ verifyingReader, duckdb: null, scratchDirectory: '' });
  const countReads = async (fileNumber: number): Promise<number> => {
    read.mockClear();
    await reader.readTrace(Buffer.from(traceId, 'hex'), [{ file: { ...file, sha256: `${fileNumber}` }, groups: [] }]);
    return read.mock.calls.length;
  };

  for (let fileNumber = 0; fileNumber <= 100; fileNumber += 1) await countReads(fileNumber);
  expect([await countReads(100), await countReads(0)]).toEqual([0, 1]);
});
