/** Deleted traces are purged from archive files, and the leftovers of crashed writers are removed. */
import { createHash } from 'node:crypto';
import { existsSync, globSync, readdirSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { createWritingProcess } from '../../../src/archive/process/writing-process.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { asIndex, asTerm, type Entry, zeroHash } from '../../../src/raft/types.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { buildBlock, toAsyncIterable } from './block-fixtures.ts';

const directory = createTestDirectory('purge-file', afterAll);
const location = join(directory, 'archive');
const worker = createWritingProcess({ location, directory: join(directory, 'scratch') });
afterAll(async () => worker.close());

const toTraceId = (trace: number): Buffer => Buffer.alloc(16, trace);
function createEntry(...traces: readonly number[]): Entry {
  const spans = traces.map((trace) => ({
    ...{ traceId: toTraceId(trace).toString('hex'), spanId: '1'.repeat(16), startTimeUnixNano: '1' },
    ...{ name: `word${trace}`, attributes: [{ key: 'user', value: { stringValue: `user${trace}` } }] },
  }));
  const { request } = decodeJsonExport(Buffer.from(JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] })));
  return {
    ...{ index: asIndex(5), term: asTerm(1), kind: 'block', timeMs: 1_797_516_000_000, payload: buildBlock(request) },
    ...{ previousHash: zeroHash, payloadHash: zeroHash, hash: zeroHash },
  };
}
const write = (entry: Entry, cleanTo = 0): ReturnType<typeof worker.write> =>
  worker.write({
    ...{ cluster: 'c1', isNewArchive: true, epoch: '687f40c2', first: asIndex(4), last: asIndex(9), keep: [] },
    ...{
      cleanTo: asIndex(cleanTo),
      readBlocks: () => toAsyncIterable([[entry]]),
      readAdjacentBlocks: () => toAsyncIterable([]),
    },
  });
const listFiles = (): string[] => globSync('{spans,filters}/**/*.*', { cwd: location }).toSorted();
/** The files are too small for compression to hide their strings. */
const readAsText = (name: string): string => readFileSync(join(location, name), 'latin1');

test('rewrites a file under a new name, and the sweep deletes the old one', async () => {
  const [file] = await write(createEntry(1, 2, 3));
  if (file === undefined) throw new Error('expected an archive file');
  expect(readAsText(`spans/${file.name}.parquet`)).toContain('user2');

  const task = { file, cleanTo: asIndex(20) };
  expect(await worker.purge({ ...task, deletedTraces: [{ traceIds: toTraceId(7) }] })).toEqual([file]);
  expect(
    await worker.purge({ ...task, deletedTraces: [{ traceIds: Buffer.concat([1, 2, 3].map(toTraceId)) }] }),
  ).toEqual([]);
  const [purged, ...others] = await worker.purge({
    ...task,
    deletedTraces: [{ traceIds: Buffer.concat([toTraceId(2), toTraceId(7)]) }],
  });
  expect(others).toEqual([]);
  expect(purged).toMatchObject({ name: `${file.name}-c000000000020`, spans: 2, cleanTo: 20, first: 4, last: 9 });
  const written = readAsText(`spans/${purged?.name}.parquet`);
  expect([1, 2, 3].map((trace) => written.includes(`user${trace}`))).toEqual([true, false, true]);
  expect(await worker.hasFiles(purged === undefined ? [] : [purged])).toBe(true);
  expect(readdirSync(join(location, 'unfinished'))).toEqual([]);

  const sweep = {
    epoch: '687f40c2',
    archivedThrough: asIndex(9),
    latestEntryIndex: asIndex(21),
    liveNames: new Set([purged?.name ?? '']),
  };
  // The sweep keeps files of a later range, files of another cluster, and files that the next entry may record.
  const keptNames = [file.name.replace('009', '019'), file.name.replace('687f', '787f'), `${file.name}-c000000000021`];
  for (const name of keptNames) writeFileSync(join(location, `spans/${name}.parquet`), 'x');
  await worker.sweep(sweep);
  const remaining = [...keptNames.map((name) => `spans/${name}.parquet`), `spans/${purged?.name}.parquet`];
  expect(listFiles()).toEqual([`filters/${purged?.name}.filter`, ...remaining].toSorted());
});

test('does not rewrite a corrupt or missing file', async () => {
  const [file] = await write(createEntry(1, 2), 12);
  if (file === undefined) throw new Error('expected an archive file');
  const path = join(location, `spans/${file.name}.parquet`);
  const bytes = readFileSync(path);
  bytes[60] = (bytes[60] ?? 0) ^ 1;
  writeFileSync(path, bytes);
  await expect(
    worker.purge({ file, deletedTraces: [{ traceIds: toTraceId(1) }], cleanTo: asIndex(20) }),
  ).rejects.toThrow(`${file.name}.parquet is corrupt`);
  expect(existsSync(path)).toBe(true);
  rmSync(path);
  await expect(
    worker.purge({ file, deletedTraces: [{ traceIds: toTraceId(1) }], cleanTo: asIndex(20) }),
  ).rejects.toThrow('is missing');
});

test('an accepted file that cannot be decoded fails with its cause, and leaves no temporary file', async () => {
  const [file] = await write(createEntry(1, 2), 13);
  if (file === undefined) throw new Error('expected an archive file');
  const path = join(location, `spans/${file.name}.parquet`);
  const bytes = readFileSync(path).fill(7, 4, 1_000);
  writeFileSync(path, bytes);
  const accepted = { sha256: createHash('sha256').update(bytes).digest('hex'), heldTraces: [] };
  await expect(worker.purge({ file, deletedTraces: [], cleanTo: asIndex(20), accepted })).rejects.toThrow(
    'the file is corrupt',
  );
  await expect.poll(() => readdirSync(join(location, 'unfinished'))).toEqual([]);
  expect(await worker.hasFiles([file])).toBe(false);
  rmSync(path);
});

test('purges a manually rewritten file only after its exact contents are accepted', async () => {
  const [file] = await write(createEntry(1, 2, 3), 14);
  // Overwrite the file with a longer one that lacks trace 2.
  const [replacement] = await write(createEntry(1, 3, 4, 5, 6), 14);
  if (file === undefined || replacement === undefined) throw new Error('expected two archive files');
  const task = {
    file,
    deletedTraces: [{ traceIds: Buffer.concat([toTraceId(1), toTraceId(2)]) }],
    cleanTo: asIndex(20),
  };
  await expect(worker.purge(task)).rejects.toThrow(`${file.name}.parquet is corrupt`);
  for (const sha256 of [file.sha256, null])
    await expect(worker.purge({ ...task, accepted: { sha256, heldTraces: [] } })).rejects.toThrow('has changed');

  const [purged] = await worker.purge({ ...task, accepted: { sha256: replacement.sha256, heldTraces: [] } });
  expect(purged).toMatchObject({ name: file.name.replace('-c000000000014', '-c000000000020'), spans: 4 });
  expect(readAsText(`spans/${purged?.name}.parquet`)).not.toContain('user1');
  expect(readdirSync(join(location, 'unfinished'))).toEqual([]);
});

test('the sweep deletes a late copy of a held trace, unless a recorded file contains the trace', async () => {
  const range = { epoch: '687f40c2', first: asIndex(30), last: asIndex(39), cleanTo: asIndex(0) };
  const writeFileWithCopy = async (trace: number, days: number): Promise<ArchivedFile> => {
    const [file] = await worker.write({
      ...{ cluster: 'c1', isNewArchive: true, ...range, keep: [{ service: '*', days }] },
      ...{ readBlocks: () => toAsyncIterable([[createEntry(trace)]]), readAdjacentBlocks: () => toAsyncIterable([]) },
    });
    if (file === undefined) throw new Error('expected an archive file');
    await worker.copyTraces(file, [{ traceId: toTraceId(trace).toString('hex') }]);
    return file;
  };
  // Two files of the same range. The log records only the second, and may be about to record its held copy.
  await writeFileWithCopy(1, 30);
  const recorded = await writeFileWithCopy(2, 400);
  const listHeldCopies = (): string[] => listFiles().filter((name) => name.includes('keep=hold'));
  const before = listHeldCopies();
  expect(before).toHaveLength(4);
  const sweep = {
    epoch: range.epoch,
    archivedThrough: range.last,
    latestEntryIndex: asIndex(50),
    liveNames: new Set([recorded.name]),
  };
  await worker.sweep(sweep, [recorded]);
  const secondCopy = before.filter((name) => name.includes(toTraceId(2).toString('hex')));
  expect(listHeldCopies()).toEqual(secondCopy);

  // This leader was paused. Its successor has recorded the copy and deleted the file.
  await worker.remove([recorded], null);
  await worker.sweep(sweep, [recorded]);
  expect(listHeldCopies()).toEqual(secondCopy);
});

test('the sweep deletes stale temporary files, and recent ones only when it completes a deletion', async () => {
  await write(createEntry(1));
  const tempDirectory = join(location, 'unfinished');
  for (const name of ['quorate-draft-left', 'quorate-draft-new']) writeFileSync(join(tempDirectory, name), 'user1');
  utimesSync(join(tempDirectory, 'quorate-draft-left'), 0, 0);
  await worker.sweep({
    epoch: '687f40c2',
    archivedThrough: asIndex(0),
    latestEntryIndex: asIndex(0),
    liveNames: new Set(),
  });
  expect(readdirSync(tempDirectory)).toEqual(['quorate-draft-new']);
  await worker.sweep({
    epoch: '687f40c2',
    archivedThrough: asIndex(0),
    latestEntryIndex: asIndex(0),
    liveNames: new Set(),
    deletionIndex: asIndex(10),
  });
  expect(readdirSync(tempDirectory)).toEqual([]);
});
