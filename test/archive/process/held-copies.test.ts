/** Held traces are copied byte for byte out of an expiring Parquet file. */
import { globSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { toFilterKey, parseFileRange, toParquetKey, parseHeldTraceId } from '../../../src/archive/file-name.ts';
import { copyHeldTraces, removeOrphanedCopies } from '../../../src/archive/process/held-copies.ts';
import { openObjectStore } from '../../../src/archive/process/store-ownership.ts';
import { type BlockEntry, writeRangeFiles } from '../../../src/archive/process/range-writer.ts';
import { readTraceFromFile } from '../../../src/archive/process/parquet/read-trace.ts';
import { VerifyingReader } from '../../../src/archive/process/verifying-reader.ts';
import { mergeTraceSync } from '../../../src/otlp/trace-merge.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { buildBlock, toAsyncIterable } from './block-fixtures.ts';

const directory = createTestDirectory('held-copies', afterAll);
const store = openObjectStore(directory);
const verified = new VerifyingReader(store);
const random = new SeededRandom(3);

test('copies each held trace into a separate file, with identical spans', async () => {
  const first = createSmallExport(random, { spans: 3 });
  const second = createSmallExport(random, { spans: 2 });
  const continuation = createSmallExport(random, { spans: 40, traceId: first.traceId, noiseBytes: 50 });
  const last = createSmallExport(random, { spans: 5 });
  const bodies = [first.body, second.body, continuation.body];
  const createEntry = (body: Uint8Array, n: number): BlockEntry => ({
    ...{ index: asIndex(n + 1), kind: 'block', timeMs: 1_797_516_000_000 + n, payload: buildBlock(body, n) },
  });
  const entries = bodies.map(createEntry);
  const rules = { keep: [{ service: '*', days: 30 }], cleanTo: asIndex(0) };
  const range = { epoch: '687f40c2', first: asIndex(1), last: asIndex(9), ...rules };
  const [file] = (await writeRangeFiles(store, realCodec, { ...range, entries: () => toAsyncIterable(entries) })) as [
    ArchivedFile,
  ];

  const unknownTraceId = 'f'.repeat(32);
  const copies = await copyHeldTraces(verified, realCodec, file, [first, { traceId: unknownTraceId }, second]);
  expect(copies.map(({ name, spans }) => [parseHeldTraceId(name), spans])).toEqual([
    [first.traceId, 43],
    [second.traceId, 2],
  ]);
  for (const [index, sent] of [[first.body, continuation.body], [second.body]].entries()) {
    const { name, ...copy } = copies[index] as ArchivedFile;
    expect(name).toMatch(/^keep=hold\/date=2026-12-17\//);
    expect(parseFileRange(name)).toMatchObject({ epoch: range.epoch, first: range.first, last: range.last });
    expect(copy).toMatchObject({ first: file.first, last: file.last, firstMs: file.firstMs, lastMs: file.lastMs });
    const { buffer } = new Uint8Array(readFileSync(join(directory, toParquetKey(name))));
    const bytes = { byteLength: buffer.byteLength, slice: async (from: number, to?: number) => buffer.slice(from, to) };
    const id = Buffer.from(parseHeldTraceId(name) ?? '', 'hex');
    expect(mergeTraceSync([(await readTraceFromFile(bytes, id, [0])) ?? new Uint8Array(0)], id)).toEqual(
      mergeTraceSync(sent, id),
    );
  }
  // Copying is idempotent, because a new leader repeats it after a crash.
  expect(await copyHeldTraces(verified, realCodec, file, [first, second])).toEqual(copies);

  // One copy was never recorded in the log. A sibling file of the same range has a copy that is about to be recorded.
  const siblingRange = {
    ...range,
    keep: [{ service: '*', days: 400 }],
    entries: () => toAsyncIterable([createEntry(last.body, 3)]),
  };
  const [sibling] = (await writeRangeFiles(store, realCodec, siblingRange)) as [ArchivedFile];
  const [siblingCopy] = await copyHeldTraces(verified, realCodec, sibling, [last]);
  const listNames = (): string[] => globSync('*/keep=hold/**/*.*', { cwd: directory }).toSorted();
  const before = listNames();
  const [recorded, orphan] = copies.map(({ name }) => name) as [string, string];
  await removeOrphanedCopies(verified, file, new Set([recorded]));
  expect(before).toHaveLength(6);
  expect(listNames()).toEqual(
    [recorded, siblingCopy?.name ?? ''].flatMap((name) => [toFilterKey(name), toParquetKey(name)]).toSorted(),
  );
  expect(before).toContain(toParquetKey(orphan));

  rmSync(join(directory, toParquetKey(file.name)));
  await expect(copyHeldTraces(verified, realCodec, file, [first])).rejects.toThrow('is missing');
});
