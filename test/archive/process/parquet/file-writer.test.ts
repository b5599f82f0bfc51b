/** Every span in an archive file is read back byte for byte, and the same blocks always produce the same file. */
import { openAsBlob, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { hashAttribute, FilterReader } from '../../../../src/archive/filter-file.ts';
import { writeParquetFile } from '../../../../src/archive/process/parquet/file-writer.ts';
import type { FileBytes } from '../../../../src/archive/process/parquet/file-bytes.ts';
import { readTraceFromFile } from '../../../../src/archive/process/parquet/read-trace.ts';
import { readStoredSpans } from '../../../../src/archive/process/parquet/stored-spans.ts';
import { limits } from '../../../../src/common/limits.ts';
import { mergeTraceSync } from '../../../../src/otlp/trace-merge.ts';
import { walkExportSync } from '../../../../src/otlp/walk.ts';
import { computeFingerprint } from '../../../../src/store/blocks/fingerprint.ts';
import { toTraceSet } from '../../../../src/store/tombstone-set.ts';
import { encodeSpanFields, encodeSpansAsExport, traceIdA } from '../../../otlp/bytes.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { OtlpWorkload } from '../../../support/otlp-workload.ts';
import { bytesField, messageField } from '../../../support/protobuf-writer.ts';
import { buildBlock, toSpanBatches } from '../block-fixtures.ts';

const directory = createTestDirectory('archive-files', afterAll);

function listTraceIds(body: Buffer): Buffer[] {
  const { spanCount, spans } = walkExportSync(body, limits);
  const ids = new Set<string>();
  for (let row = 0; row < spanCount; row += 1) {
    const offset = spans.traceIdOffset[row] as number;
    ids.add(body.toString('hex', offset, offset + 16));
  }
  return [...ids].map((id) => Buffer.from(id, 'hex'));
}

function readFileBytes(path: string): FileBytes {
  const { buffer } = new Uint8Array(readFileSync(path));
  return { byteLength: buffer.byteLength, slice: async (from, to) => buffer.slice(from, to) };
}

test('reads each trace back byte for byte from the row groups that the filter reports', async () => {
  const workload = new OtlpWorkload({ seed: 7, batches: 4, spansPerBatch: 300, startMs: 1_797_516_000_000 });
  const bodies = [0, 1, 2, 3].map((n) => workload.body(n));
  const path = join(directory, 'all.parquet');
  // The last block appears twice, as if a client had resent it. 200 of its 300 spans repeat within one row group,
  // and are dropped.
  const blocks = [...bodies, bodies[3] as Buffer].map((body, n) => buildBlock(body, n));
  const written = await writeParquetFile(path, toSpanBatches(blocks), { maxGroupSpans: 500 });
  expect(written).toMatchObject({ spans: 1_300, bytes: readFileSync(path).length });

  const file = readFileBytes(path);
  const filter = new FilterReader(written?.filter ?? Buffer.alloc(0), 'the filter');
  for (const id of bodies.flatMap(listTraceIds).slice(0, 12)) {
    const groups = filter.findGroupsWithTrace(computeFingerprint(id));
    const trace = await readTraceFromFile(file, id, groups);
    expect(mergeTraceSync([trace ?? Buffer.alloc(0)], id)).toEqual(mergeTraceSync(bodies, id));
  }
  expect(await readTraceFromFile(file, Buffer.alloc(16, 1), [0, 1, 2])).toBeNull();

  const findRowGroups = (key: string, value: string): number[] => {
    const hash = hashAttribute(Buffer.from(key), Buffer.from(value));
    const { start, end } = filter.getPartRange(hash);
    return filter.findGroupsWithAttribute(hash, written?.filter.subarray(start, end) ?? Buffer.alloc(0));
  };
  expect(findRowGroups('db.system', 'postgresql')).toEqual([0, 1, 2]);
  const falsePositives = Array.from({ length: 100 }, (_, n) => findRowGroups('db.system', `stranger${n}`).length);
  expect(falsePositives.reduce((sum, groups) => sum + groups, 0)).toBeLessThan(30);
});

test('the same blocks produce the same bytes, and no spans produce no file', async () => {
  const workload = new OtlpWorkload({ seed: 8, batches: 2, spansPerBatch: 100, startMs: 1_797_516_000_000 });
  const blocks = [0, 1].map((n) => buildBlock(workload.body(n), n));
  const [pathA, pathB] = [join(directory, 'one'), join(directory, 'other')];
  const first = await writeParquetFile(pathA, toSpanBatches(blocks));
  expect(await writeParquetFile(pathB, toSpanBatches(blocks))).toEqual(first);
  expect(readFileSync(pathA).equals(readFileSync(pathB))).toBe(true);
  expect(await writeParquetFile(join(directory, 'none'), toSpanBatches([]))).toBeNull();
});

test('rewrites a file without some traces, and preserves the others byte for byte', async () => {
  const workload = new OtlpWorkload({ seed: 9, batches: 4, spansPerBatch: 300, startMs: 1_797_516_000_000 });
  const bodies = [0, 1, 2, 3].map((n) => workload.body(n));
  const [before, after] = [join(directory, 'before'), join(directory, 'after')];
  const blocks = bodies.map((body, n) => buildBlock(body, n));
  await writeParquetFile(before, toSpanBatches(blocks), { maxGroupSpans: 500 });
  const ids = [...new Set(bodies.flatMap(listTraceIds).map((id) => id.toString('hex')))];
  const deleted = new Set(ids.filter((_, n) => n % 3 === 0));
  const remaining = readStoredSpans(
    await openAsBlob(before),
    toTraceSet([...deleted].map((id) => ({ traceIds: Buffer.from(id, 'hex') }))),
  );
  const written = await writeParquetFile(after, remaining, { maxGroupSpans: 500 });

  const file = readFileBytes(after);
  const filter = new FilterReader(written?.filter ?? Buffer.alloc(0), 'the filter');
  for (const id of ids.slice(0, 30)) {
    const bytes = Buffer.from(id, 'hex');
    const groups = filter.findGroupsWithTrace(computeFingerprint(bytes));
    const trace = await readTraceFromFile(file, bytes, deleted.has(id) ? [0, 1] : groups);
    if (deleted.has(id)) expect([trace, groups]).toEqual([null, []]);
    else expect(mergeTraceSync([trace ?? Buffer.alloc(0)], bytes)).toEqual(mergeTraceSync(bodies, bytes));
  }
  expect(written?.spans).toBeLessThan(1_000);

  // A rewrite that deletes no trace produces an identical file.
  const copyPath = join(directory, 'same');
  await writeParquetFile(copyPath, readStoredSpans(await openAsBlob(before), toTraceSet([])), {
    maxGroupSpans: 500,
  });
  expect(readFileSync(copyPath).equals(readFileSync(before))).toBe(true);
  expect(
    await writeParquetFile(join(directory, 'nothing'), readStoredSpans(await openAsBlob(before), { has: () => true })),
  ).toBeNull();
});

const longText = 'x'.repeat(40_000);
const startTimeField = Buffer.from('390100000000000000', 'hex');
const encodeStatus = (message: string): Buffer => messageField(15, [bytesField(2, message)]);

test.each([
  ['a repeated name', [bytesField(5, 'a'), bytesField(5, longText), startTimeField]],
  ['a repeated status', [encodeStatus('a'), encodeStatus(longText), startTimeField]],
  ['the same name twice', [bytesField(5, longText), bytesField(5, longText)]],
  ['an oversized parent span ID', [bytesField(4, longText.repeat(2)), startTimeField]],
])('a large span with %s is read back byte for byte', async (title, fields) => {
  const request = encodeSpansAsExport(encodeSpanFields(...fields));
  // This span sorts first, and gives the writer a larger buffer than the reader has.
  const largerRequest = encodeSpansAsExport(
    encodeSpanFields(bytesField(1, Buffer.from('1'.padStart(32, '0'), 'hex')), bytesField(5, longText.repeat(3))),
  );
  for (const requests of [[request], [largerRequest, request]]) {
    const path = join(directory, `${title} ${requests.length}`);
    await writeParquetFile(path, toSpanBatches(requests.map((body) => buildBlock(body))));
    const stored = await readTraceFromFile(readFileBytes(path), traceIdA, [0]);
    expect(Buffer.from(stored ?? []).equals(request)).toBe(true);
  }
});
