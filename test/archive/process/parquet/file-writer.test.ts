/** Every span in an archive file is read back byte for byte, and the same blocks always produce the same file. */
import { openAsBlob, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { parquetReadObjects } from 'hyparquet';
import { afterAll, expect, test } from 'vitest';
import { FilterReader } from '../../../../src/archive/filter-file.ts';
import { writeWithoutTraces } from '../../../../src/archive/process/parquet/copied-groups.ts';
import { writeParquetFile } from '../../../../src/archive/process/parquet/file-writer.ts';
import { compressors, type FileBytes } from '../../../../src/archive/process/parquet/file-bytes.ts';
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
import { addProvenance, buildBlock, toSpanBatches } from '../block-fixtures.ts';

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

test.for([
  ['one trace', 1, 1],
  ['a whole row group', 1, Infinity],
  ['one trace of the first row group', 0, 1],
  ['the last row group', 3, Infinity],
] as const)('copying row groups removes %s, like a full rewrite', async ([name, group, count]) => {
  // The batches of one workload share traces.
  const bodies = [10, 11, 12, 13]
    .map((seed) => new OtlpWorkload({ seed, batches: 1, spansPerBatch: 100, startMs: 1_797_516_000_000 }).body(0))
    .map((body) => addProvenance(body, { tenant: 'default', writer: 'client' }));
  const toPath = (suffix: string): string => join(directory, `${name} ${suffix}`);
  const blocks = bodies.map((body, n) => buildBlock(body, n));
  const original = await writeParquetFile(toPath('source'), toSpanBatches(blocks), { maxGroupSpans: 100 });
  const ids = listTraceIds(Buffer.from(bodies[group] ?? [])).slice(0, count);
  const [source, excludedTraces] = [await openAsBlob(toPath('source')), toTraceSet([{ traceIds: Buffer.concat(ids) }])];
  const copied = await writeWithoutTraces(toPath('copied'), {
    source,
    excludedTraces,
    filter: new FilterReader(original?.filter ?? Buffer.alloc(0), 'the filter'),
    fingerprints: new Set(ids.map((id) => computeFingerprint(id))),
    kind: 'spans',
    mode: 0o600,
  });
  const rewritten = await writeParquetFile(toPath('rewritten'), readStoredSpans(source, excludedTraces));
  if (copied === null || copied === 'unsupported' || rewritten === null) throw new Error('expected two files');
  const readRows = async (suffix: string): Promise<string[]> => {
    const rows = await parquetReadObjects({ file: readFileBytes(toPath(suffix)), compressors, useOffsetIndex: true });
    return rows.map((row) => inspect(row, { depth: null })).toSorted();
  };
  expect(await readRows('copied')).toEqual(await readRows('rewritten'));
  expect(copied.spans).toBe(rewritten.spans);
  for (const slackNs of [rewritten.earliestNanos - copied.earliestNanos, copied.latestNanos - rewritten.latestNanos])
    expect(slackNs >= 0n && slackNs < 1_000n).toBe(true);
  const filter = new FilterReader(copied.filter, 'the filter');
  expect(filter.leavesOffset).toBe(copied.filter.length);
  for (const id of ids) expect(readFileSync(toPath('copied')).includes(id.toString('hex'))).toBe(false);
  for (const id of bodies.map((body) => listTraceIds(Buffer.from(body))[0] ?? Buffer.alloc(0))) {
    const trace = await readTraceFromFile(
      readFileBytes(toPath('copied')),
      id,
      filter.findGroupsWithTrace(computeFingerprint(id)),
    );
    expect(trace && mergeTraceSync([trace], id)).toEqual(
      excludedTraces.has(id, 0, 'default') ? null : mergeTraceSync(bodies, id),
    );
  }
});
