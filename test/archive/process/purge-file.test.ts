/** Deleted traces vanish from the files of the archive, and what dead writers left is deleted. */
import { existsSync, globSync, readdirSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { createWritingProcess } from '../../../src/archive/process/writing-process.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { asIndex, asTerm, type Entry, zeroHash } from '../../../src/raft/types.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { directoryForTest } from '../../support/for-test.ts';
import { blockOf, streamOf } from './made-blocks.ts';

const directory = directoryForTest('cleaned-files', afterAll);
const place = join(directory, 'archive');
const worker = createWritingProcess({ location: place, directory: join(directory, 'scratch') });
afterAll(async () => worker.close());

const idOf = (trace: number): Buffer => Buffer.alloc(16, trace);
function entryWith(...traces: readonly number[]): Entry {
  const spans = traces.map((trace) => ({
    ...{ traceId: idOf(trace).toString('hex'), spanId: '1'.repeat(16), startTimeUnixNano: '1' },
    ...{ name: `word${trace}`, attributes: [{ key: 'user', value: { stringValue: `user${trace}` } }] },
  }));
  const { request } = decodeJsonExport(Buffer.from(JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] })));
  return {
    ...{ index: asIndex(5), term: asTerm(1), kind: 'block', timeMs: 1_797_516_000_000, payload: blockOf(request) },
    ...{ previousHash: zeroHash, payloadHash: zeroHash, hash: zeroHash },
  };
}
const write = (entry: Entry, cleanTo = 0): ReturnType<typeof worker.write> =>
  worker.write({
    ...{ cluster: 'c1', isNew: true, epoch: '687f40c2', first: asIndex(4), last: asIndex(9), keep: [] },
    ...{ cleanTo: asIndex(cleanTo), blocks: () => streamOf([[entry]]), adjacentBlocks: () => streamOf([]) },
  });
const names = (): string[] => globSync('{spans,filters}/**/*.*', { cwd: place }).toSorted();
/** Without compression, because the files are so small. */
const bytesOf = (name: string): string => readFileSync(join(place, name), 'latin1');

test('a file is written again under a new name, and the sweep deletes the old one', async () => {
  const [file] = await write(entryWith(1, 2, 3));
  if (file === undefined) throw new Error('the block has spans');
  expect(bytesOf(`spans/${file.name}.parquet`)).toContain('user2');

  const task = { file, cleanTo: asIndex(20) };
  expect(await worker.purge({ ...task, traceIds: idOf(7) })).toEqual([file]);
  expect(await worker.purge({ ...task, traceIds: Buffer.concat([1, 2, 3].map(idOf)) })).toEqual([]);
  const [clean, ...others] = await worker.purge({ ...task, traceIds: Buffer.concat([idOf(2), idOf(7)]) });
  expect(others).toEqual([]);
  expect(clean).toMatchObject({ name: `${file.name}-c000000000020`, spans: 2, cleanTo: 20, first: 4, last: 9 });
  const written = bytesOf(`spans/${clean?.name}.parquet`);
  expect([1, 2, 3].map((trace) => written.includes(`user${trace}`))).toEqual([true, false, true]);
  expect(await worker.hasFiles(clean === undefined ? [] : [clean])).toBe(true);
  expect(readdirSync(join(place, 'unfinished'))).toEqual([]);

  const sweep = { epoch: '687f40c2', to: asIndex(9), newest: asIndex(21), names: new Set([clean?.name ?? '']) };
  // Files of a later range, of another cluster, and what the next entry may name stay.
  const stay = [file.name.replace('009', '019'), file.name.replace('687f', '787f'), `${file.name}-c000000000021`];
  for (const name of stay) writeFileSync(join(place, `spans/${name}.parquet`), 'x');
  await worker.sweep(sweep);
  const left = [...stay.map((name) => `spans/${name}.parquet`), `spans/${clean?.name}.parquet`];
  expect(names()).toEqual([`filters/${clean?.name}.filter`, ...left].toSorted());
});

test('a damaged file is no source for a new one', async () => {
  const [file] = await write(entryWith(1, 2), 12);
  if (file === undefined) throw new Error('the block has spans');
  const path = join(place, `spans/${file.name}.parquet`);
  const bytes = readFileSync(path);
  bytes[60] = (bytes[60] ?? 0) ^ 1;
  writeFileSync(path, bytes);
  await expect(worker.purge({ file, traceIds: idOf(1), cleanTo: asIndex(20) })).rejects.toThrow(
    `${file.name}.parquet is corrupt`,
  );
  expect(existsSync(path)).toBe(true);
  rmSync(path);
  await expect(worker.purge({ file, traceIds: idOf(1), cleanTo: asIndex(20) })).rejects.toThrow('is missing');
});

test('a file that was rewritten by hand is cleaned only once its exact contents are accepted', async () => {
  const [file] = await write(entryWith(1, 2, 3), 14);
  // Another file under the same name: without trace 2, and longer.
  const [other] = await write(entryWith(1, 3, 4, 5, 6), 14);
  if (file === undefined || other === undefined) throw new Error('the blocks have spans');
  const task = { file, traceIds: Buffer.concat([idOf(1), idOf(2)]), cleanTo: asIndex(20) };
  await expect(worker.purge(task)).rejects.toThrow(`${file.name}.parquet is corrupt`);
  for (const sha256 of [file.sha256, null])
    await expect(worker.purge({ ...task, accepted: { sha256, heldTraceIds: [] } })).rejects.toThrow('has changed');

  const [clean] = await worker.purge({ ...task, accepted: { sha256: other.sha256, heldTraceIds: [] } });
  expect(clean).toMatchObject({ name: file.name.replace('-c000000000014', '-c000000000020'), spans: 4 });
  expect(bytesOf(`spans/${clean?.name}.parquet`)).not.toContain('user1');
  expect(readdirSync(join(place, 'unfinished'))).toEqual([]);
});

test('the sweep deletes a late copy of a held trace, unless a file that the log names has the trace', async () => {
  const range = { epoch: '687f40c2', first: asIndex(30), last: asIndex(39), cleanTo: asIndex(0) };
  const fileWith = async (trace: number, days: number): Promise<ArchivedFile> => {
    const [file] = await worker.write({
      ...{ cluster: 'c1', isNew: true, ...range, keep: [{ service: '*', days }] },
      ...{ blocks: () => streamOf([[entryWith(trace)]]), adjacentBlocks: () => streamOf([]) },
    });
    if (file === undefined) throw new Error('the block has spans');
    await worker.copyTraces(file, [idOf(trace).toString('hex')]);
    return file;
  };
  // Two files of one range. The log names only the second one, and may be about to name its copy.
  await fileWith(1, 30);
  const kept = await fileWith(2, 400);
  const copies = (): string[] => names().filter((name) => name.includes('keep=hold'));
  const before = copies();
  expect(before).toHaveLength(4);
  const sweep = { epoch: range.epoch, to: range.last, newest: asIndex(50), names: new Set([kept.name]) };
  await worker.sweep(sweep, [kept]);
  const second = before.filter((name) => name.includes(idOf(2).toString('hex')));
  expect(copies()).toEqual(second);

  // This leader was paused. The next one has named the copy, and deleted the file.
  await worker.remove([kept], null);
  await worker.sweep(sweep, [kept]);
  expect(copies()).toEqual(second);
});

test('the sweep deletes what a writer left that was killed, and what another one writes only at the end of a deletion', async () => {
  await write(entryWith(1));
  const drafts = join(place, 'unfinished');
  for (const name of ['quorate-draft-left', 'quorate-draft-new']) writeFileSync(join(drafts, name), 'user1');
  utimesSync(join(drafts, 'quorate-draft-left'), 0, 0);
  await worker.sweep({ epoch: '687f40c2', to: asIndex(0), newest: asIndex(0), names: new Set() });
  expect(readdirSync(drafts)).toEqual(['quorate-draft-new']);
  await worker.sweep({
    epoch: '687f40c2',
    to: asIndex(0),
    newest: asIndex(0),
    names: new Set(),
    completesDeletion: true,
  });
  expect(readdirSync(drafts)).toEqual([]);
});
