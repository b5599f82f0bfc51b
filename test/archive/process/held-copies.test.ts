/** Held traces are copied out of a Parquet file that expires, byte for byte. */
import { globSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { filterKey, parseFileRange, spansKey, parseHeldTraceId } from '../../../src/archive/file-name.ts';
import { copyHeldTraces, removeOrphanedCopies } from '../../../src/archive/process/held-copies.ts';
import { openObjectStore } from '../../../src/archive/process/object-store/store-ownership.ts';
import { type BlockEntry, writeRangeFiles } from '../../../src/archive/process/range-writer.ts';
import { readTraceFromFile } from '../../../src/archive/process/parquet/read-trace.ts';
import { VerifiedFiles } from '../../../src/archive/process/object-store/verified-files.ts';
import { mergeTraceSync } from '../../../src/otlp/trace-merge.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { directoryForTest } from '../../support/for-test.ts';
import { smallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { blockOf, streamOf } from './made-blocks.ts';

const directory = directoryForTest('held-copies', afterAll);
const place = openObjectStore(directory);
const verified = new VerifiedFiles(place);
const random = new SeededRandom(3);

test('each held trace gets a file of its own with the very spans that it had', async () => {
  const first = smallExport(random, { spans: 3 });
  const other = smallExport(random, { spans: 2 });
  const more = smallExport(random, { spans: 40, traceId: first.traceId, noiseBytes: 50 });
  const last = smallExport(random, { spans: 5 });
  const bodies = [first.body, other.body, more.body];
  const entryWith = (body: Uint8Array, n: number): BlockEntry => ({
    ...{ index: asIndex(n + 1), kind: 'block', timeMs: 1_797_516_000_000 + n, payload: blockOf(body, n) },
  });
  const entries = bodies.map(entryWith);
  const rules = { keep: [{ service: '*', days: 30 }], cleanTo: asIndex(0) };
  const range = { epoch: '687f40c2', first: asIndex(1), last: asIndex(9), ...rules };
  const [file] = (await writeRangeFiles(place, realCodec, { ...range, entries: () => streamOf(entries) })) as [
    ArchivedFile,
  ];

  const unknown = 'f'.repeat(32);
  const copies = await copyHeldTraces(verified, realCodec, file, [first.traceId, unknown, other.traceId]);
  expect(copies.map(({ name, spans }) => [parseHeldTraceId(name), spans])).toEqual([
    [first.traceId, 43],
    [other.traceId, 2],
  ]);
  for (const [at, sent] of [[first.body, more.body], [other.body]].entries()) {
    const { name, ...copy } = copies[at] as ArchivedFile;
    expect(name).toMatch(/^keep=hold\/date=2026-12-17\//);
    expect(parseFileRange(name)).toMatchObject({ epoch: range.epoch, first: range.first, last: range.last });
    expect(copy).toMatchObject({ first: file.first, last: file.last, firstMs: file.firstMs, lastMs: file.lastMs });
    const { buffer } = new Uint8Array(readFileSync(join(directory, spansKey(name))));
    const bytes = { byteLength: buffer.byteLength, slice: async (from: number, to?: number) => buffer.slice(from, to) };
    const id = Buffer.from(parseHeldTraceId(name) ?? '', 'hex');
    expect(mergeTraceSync([(await readTraceFromFile(bytes, id, [0])) ?? new Uint8Array(0)], id)).toEqual(
      mergeTraceSync(sent, id),
    );
  }
  // After a leader has died, the next one does it again.
  expect(await copyHeldTraces(verified, realCodec, file, [first.traceId, other.traceId])).toEqual(copies);

  // One of them did not get into the log. Another file with the same entries has a copy that is about to.
  const others = { ...range, keep: [{ service: '*', days: 400 }], entries: () => streamOf([entryWith(last.body, 3)]) };
  const [beside] = (await writeRangeFiles(place, realCodec, others)) as [ArchivedFile];
  const [besides] = await copyHeldTraces(verified, realCodec, beside, [last.traceId]);
  const names = (): string[] => globSync('*/keep=hold/**/*.*', { cwd: directory }).toSorted();
  const before = names();
  const [kept, stray] = copies.map(({ name }) => name) as [string, string];
  await removeOrphanedCopies(verified, file, new Set([kept]));
  expect(before).toHaveLength(6);
  expect(names()).toEqual([kept, besides?.name ?? ''].flatMap((name) => [filterKey(name), spansKey(name)]).toSorted());
  expect(before).toContain(spansKey(stray));

  rmSync(join(directory, spansKey(file.name)));
  await expect(copyHeldTraces(verified, realCodec, file, [first.traceId])).rejects.toThrow('is missing');
});
