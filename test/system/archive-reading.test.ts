/** The child process that reads the archive for a node: lookups by trace ID, error reporting, and shutdown. */
import { execFile } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, test } from 'vitest';
import { toParquetKey } from '../../src/archive/file-name.ts';
import { DirectoryStore } from '../../src/object-store/directory-store.ts';
import { writeRangeFiles } from '../../src/archive/process/range-writer.ts';
import { ReadingProcess } from '../../src/archive/process/reading-process.ts';
import { mergeTraceSync } from '../../src/otlp/trace-merge.ts';
import { realCodec } from '../../src/platform/real/codec.ts';
import { asIndex, emptyLog } from '../../src/raft/types.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { buildBlock, toAsyncIterable } from '../archive/process/block-fixtures.ts';
import { makeEntryAfter } from '../store/entry-fixtures.ts';
import { writeHangingDuckDb } from '../support/archived-node.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const directory = createTestDirectory('archive-reading', afterAll);
const location = join(directory, 'archive');
const random = new SeededRandom(1);
const { traceId, body } = createSmallExport(random, { spans: 3 });
const id = Buffer.from(traceId, 'hex');
const reader = new ReadingProcess({
  location,
  duckdb: join(directory, 'duckdb'),
  directory: join(directory, 'node'),
});
afterAll(async () => reader.close());

async function writeArchiveFile(exports: readonly Uint8Array[]): Promise<ArchivedFile> {
  const entries = exports.map((request, position) => ({
    ...makeEntryAfter(emptyLog, { payload: buildBlock(request, position) }),
    index: asIndex(position + 1),
  }));
  const range = { epoch: '687f40c2', keep: [], first: asIndex(1), last: asIndex(entries.length), cleanTo: asIndex(0) };
  const [file] = await writeRangeFiles(new DirectoryStore(location), realCodec, {
    ...range,
    entries: () => toAsyncIterable(entries),
  });
  if (file === undefined) throw new Error('no archive file was written');
  return file;
}

test('returns a trace as it was sent, and rules out files with locally cached filters', async () => {
  const file = await writeArchiveFile([body, createSmallExport(random, { spans: 5 }).body]);
  const [match] = await reader.locateTrace(id, [file]);
  expect(match).toEqual({ file, groups: [0] });

  renameSync(location, `${location}-away`);
  expect(await reader.locateTrace(Buffer.alloc(16, 7), [file])).toEqual([]);
  await expect(reader.readTrace(id, [{ file, groups: [0] }])).rejects.toMatchObject({ code: 'unavailable' });
  renameSync(`${location}-away`, location);
  expect(mergeTraceSync(await reader.readTrace(id, match === undefined ? [] : [match]), id)).toEqual(
    mergeTraceSync([body], id),
  );

  // A filter that is missing from the cache is fetched from the archive again.
  rmSync(join(directory, 'node/filters'), { recursive: true });
  expect(await reader.locateTrace(id, [file])).toHaveLength(1);

  const search = { files: [file], where: 'true', limit: 1, signal: new AbortController().signal };
  await expect(reader.findCandidates(search)).rejects.toMatchObject({
    code: 'conflict',
    message: expect.stringContaining('check --duckdb') as string,
  });
});

test('rejects a file that was replaced by another valid file, and reports its name', async () => {
  const others = Array.from({ length: 20 }, () => createSmallExport(random, { spans: 5 }).body);
  const file = await writeArchiveFile([...others, body]);
  const [match] = await reader.locateTrace(id, [file]);
  const smallerFile = await writeArchiveFile([body]);
  renameSync(join(location, toParquetKey(smallerFile.name)), join(location, toParquetKey(file.name)));
  await expect(reader.readTrace(id, match === undefined ? [] : [match])).rejects.toMatchObject({
    code: 'damaged',
    details: { skippedFiles: [{ name: toParquetKey(file.name), problem: 'truncated' }] },
  });
});

test('one process serves 16 concurrent lookups', async () => {
  const otherExports = Array.from({ length: 40 }, () => createSmallExport(random, { spans: 500 }).body);
  const file = await writeArchiveFile([...otherExports, body]);
  const [match] = await reader.locateTrace(id, [file]);
  const matches = match === undefined ? [] : [match];
  const results = await Promise.all(Array.from({ length: 16 }, () => reader.readTrace(id, matches)));
  for (const spans of results) expect(mergeTraceSync(spans, id)).toEqual(mergeTraceSync([body], id));
});

test.runIf(process.platform === 'linux')(
  'a crash of the process fails its pending lookups, and the next lookup starts a new process',
  async () => {
    const file = await writeArchiveFile([body]);
    const matches = [{ file, groups: [0] }];
    await reader.readTrace(id, matches);
    const pid = await findReaderPid();
    process.kill(pid, 'SIGKILL');
    // Block the event loop, so that the node has not yet observed the exit and each IPC message fails individually.
    while (!readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') Z '));
    const results = await Promise.allSettled(Array.from({ length: 16 }, () => reader.readTrace(id, matches)));
    for (const result of results) expect(result).toMatchObject({ status: 'rejected', reason: { code: 'unavailable' } });
    await eventually('a new process', async () =>
      reader.readTrace(id, matches).then(
        (spans) => spans.length === 1,
        () => false,
      ),
    );
  },
);

test.runIf(process.platform === 'linux')(
  'after Ctrl+C, the process exits with the node and its temporary files are removed',
  async () => {
    const program = join(directory, 'silent');
    writeHangingDuckDb(program);
    const nodeDirectory = join(directory, 'stopped');
    const stoppingReader = new ReadingProcess({ location, duckdb: program, directory: nodeDirectory });
    const file = await writeArchiveFile([body]);
    const { signal } = new AbortController();
    const outcome = stoppingReader.findCandidates({ files: [file], where: 'true', limit: 1, signal }).then(
      () => null,
      (error: unknown) => error,
    );
    await eventually('DuckDB', async () => existsSync(`${program}.pid`) && readFileSync(`${program}.pid`).length > 0);
    const pid = await findReaderPid(nodeDirectory);
    process.kill(pid, 'SIGINT');
    // The node receives the signal too, and closes the reader slightly later.
    await new Promise((resolve) => setTimeout(resolve, 100));
    await stoppingReader.close();
    expect(await outcome).toMatchObject({ code: 'unavailable' });
    const duckdb = Number(readFileSync(`${program}.pid`, 'utf8'));
    await eventually(
      'both processes to exit',
      async () => ![pid, duckdb].some((child) => existsSync(`/proc/${child}`)),
    );
    expect(readdirSync(join(nodeDirectory, 'searches'))).toEqual([]);
  },
);

/** Returns the PID of the reader process of the node with the given directory. */
async function findReaderPid(nodeDirectory = join(directory, 'node')): Promise<number> {
  const { stdout } = await promisify(execFile)('ps', ['-o', 'pid=,args=', '--ppid', String(process.pid)]);
  const line = stdout.split('\n').find((row) => row.includes(join(nodeDirectory, 'searches'))) ?? '';
  return Number.parseInt(line, 10);
}
