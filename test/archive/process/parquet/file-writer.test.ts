/** Files of the archive: every span comes back byte for byte, and the same blocks give the same file. */
import { openAsBlob, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { hashAttribute, FilterReader } from '../../../../src/archive/filter-file.ts';
import { writeParquetFile } from '../../../../src/archive/process/parquet/file-writer.ts';
import { type FileBytes, readTraceFromFile } from '../../../../src/archive/process/parquet/read-trace.ts';
import { readStoredSpans } from '../../../../src/archive/process/parquet/stored-spans.ts';
import { limits } from '../../../../src/common/limits.ts';
import { mergeTraceSync } from '../../../../src/otlp/trace-merge.ts';
import { walkExportSync } from '../../../../src/otlp/walk.ts';
import { computeFingerprint } from '../../../../src/store/blocks/fingerprint.ts';
import { toTraceSet } from '../../../../src/store/tombstone-set.ts';
import { directoryForTest } from '../../../support/for-test.ts';
import { OtlpWorkload } from '../../../support/otlp-workload.ts';
import { blockOf, spansOf } from '../made-blocks.ts';

const directory = directoryForTest('archive-files', afterAll);

function traceIdsOf(body: Buffer): Buffer[] {
  const { spanCount, spans } = walkExportSync(body, limits);
  const ids = new Set<string>();
  for (let row = 0; row < spanCount; row += 1) {
    const at = spans.traceIdOffset[row] as number;
    ids.add(body.toString('hex', at, at + 16));
  }
  return [...ids].map((id) => Buffer.from(id, 'hex'));
}

function bytesOf(path: string): FileBytes {
  const { buffer } = new Uint8Array(readFileSync(path));
  return { byteLength: buffer.byteLength, slice: async (from, to) => buffer.slice(from, to) };
}

test('each trace comes back byte for byte, and the filter names its row groups', async () => {
  const workload = new OtlpWorkload({ seed: 7, batches: 4, spansPerBatch: 300, startMs: 1_797_516_000_000 });
  const bodies = [0, 1, 2, 3].map((n) => workload.body(n));
  const path = join(directory, 'all.parquet');
  // The last block comes twice, as if a client had sent it again. 200 of its spans are twice in the same row group.
  const blocks = [...bodies, bodies[3] as Buffer].map((body, n) => blockOf(body, n));
  const written = await writeParquetFile(path, spansOf(blocks), { maxGroupSpans: 500 });
  expect(written).toMatchObject({ spans: 1_300, bytes: readFileSync(path).length });

  const file = bytesOf(path);
  const filter = new FilterReader(written?.filter ?? Buffer.alloc(0), 'the filter');
  for (const id of bodies.flatMap(traceIdsOf).slice(0, 12)) {
    const groups = filter.findGroupsWithTrace(computeFingerprint(id));
    const found = await readTraceFromFile(file, id, groups);
    expect(mergeTraceSync([found ?? Buffer.alloc(0)], id)).toEqual(mergeTraceSync(bodies, id));
  }
  expect(await readTraceFromFile(file, Buffer.alloc(16, 1), [0, 1, 2])).toBeNull();

  const rowGroupsWith = (key: string, value: string): number[] => {
    const hash = hashAttribute(Buffer.from(key), Buffer.from(value));
    const { start, end } = filter.getPartRange(hash);
    return filter.findGroupsWithAttribute(hash, written?.filter.subarray(start, end) ?? Buffer.alloc(0));
  };
  expect(rowGroupsWith('db.system', 'postgresql')).toEqual([0, 1, 2]);
  const strangers = Array.from({ length: 100 }, (_, n) => rowGroupsWith('db.system', `stranger${n}`).length);
  expect(strangers.reduce((sum, groups) => sum + groups, 0)).toBeLessThan(30);
});

test('the same blocks give the same bytes, and no spans give no file', async () => {
  const workload = new OtlpWorkload({ seed: 8, batches: 2, spansPerBatch: 100, startMs: 1_797_516_000_000 });
  const blocks = [0, 1].map((n) => blockOf(workload.body(n), n));
  const [one, other] = [join(directory, 'one'), join(directory, 'other')];
  const first = await writeParquetFile(one, spansOf(blocks));
  expect(await writeParquetFile(other, spansOf(blocks))).toEqual(first);
  expect(readFileSync(one).equals(readFileSync(other))).toBe(true);
  expect(await writeParquetFile(join(directory, 'none'), spansOf([]))).toBeNull();
});

test('a file is written again without some traces, and the others come back byte for byte', async () => {
  const workload = new OtlpWorkload({ seed: 9, batches: 4, spansPerBatch: 300, startMs: 1_797_516_000_000 });
  const bodies = [0, 1, 2, 3].map((n) => workload.body(n));
  const [before, after] = [join(directory, 'before'), join(directory, 'after')];
  const blocks = bodies.map((body, n) => blockOf(body, n));
  await writeParquetFile(before, spansOf(blocks), { maxGroupSpans: 500 });
  const ids = [...new Set(bodies.flatMap(traceIdsOf).map((id) => id.toString('hex')))];
  const erased = new Set(ids.filter((_, n) => n % 3 === 0));
  const left = readStoredSpans(
    await openAsBlob(before),
    toTraceSet(Buffer.concat([...erased].map((id) => Buffer.from(id, 'hex')))),
  );
  const written = await writeParquetFile(after, left, { maxGroupSpans: 500 });

  const file = bytesOf(after);
  const filter = new FilterReader(written?.filter ?? Buffer.alloc(0), 'the filter');
  for (const id of ids.slice(0, 30)) {
    const bytes = Buffer.from(id, 'hex');
    const groups = filter.findGroupsWithTrace(computeFingerprint(bytes));
    const found = await readTraceFromFile(file, bytes, erased.has(id) ? [0, 1] : groups);
    if (erased.has(id)) expect([found, groups]).toEqual([null, []]);
    else expect(mergeTraceSync([found ?? Buffer.alloc(0)], bytes)).toEqual(mergeTraceSync(bodies, bytes));
  }
  expect(written?.spans).toBeLessThan(1_000);

  // Without any of them, the file is the same as before.
  const same = join(directory, 'same');
  await writeParquetFile(same, readStoredSpans(await openAsBlob(before), toTraceSet(Buffer.alloc(0))), {
    maxGroupSpans: 500,
  });
  expect(readFileSync(same).equals(readFileSync(before))).toBe(true);
  expect(
    await writeParquetFile(join(directory, 'nothing'), readStoredSpans(await openAsBlob(before), { has: () => true })),
  ).toBeNull();
});
