/** The process in which a node reads its archive: traces by their id, and what it says when something is missing. */
import { execFile } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, test } from 'vitest';
import { spansKey } from '../../src/archive/file-name.ts';
import { DirectoryPlace } from '../../src/archive/process/object-store/directory-place.ts';
import { writeFiles } from '../../src/archive/process/range-writer.ts';
import { ReadingProcess } from '../../src/archive/process/reading-process.ts';
import { mergeTrace } from '../../src/otlp/trace-merge.ts';
import { realCodec } from '../../src/platform/real/codec.ts';
import { asIndex, emptyLog } from '../../src/raft/types.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { blockOf, streamOf } from '../archive/process/made-blocks.ts';
import { entryAfter } from '../store/support.ts';
import { silentDuckDb } from '../support/archived-node.ts';
import { directoryForTest } from '../support/for-test.ts';
import { smallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const directory = directoryForTest('archive-reading', afterAll);
const place = join(directory, 'archive');
const random = new SeededRandom(1);
const { traceId, body } = smallExport(random, { spans: 3 });
const id = Buffer.from(traceId, 'hex');
const reader = new ReadingProcess({ place, duckdb: join(directory, 'duckdb'), directory: join(directory, 'node') });
afterAll(async () => reader.close());

async function archived(exports: readonly Uint8Array[]): Promise<ArchivedFile> {
  const entries = exports.map((one, at) => ({
    ...entryAfter(emptyLog, { payload: blockOf(one, at) }),
    index: asIndex(at + 1),
  }));
  const range = { epoch: '687f40c2', keep: [], first: asIndex(1), last: asIndex(entries.length), cleanTo: asIndex(0) };
  const [file] = await writeFiles(new DirectoryPlace(place), realCodec, { ...range, entries: () => streamOf(entries) });
  if (file === undefined) throw new Error('the exports have spans');
  return file;
}

test('a trace comes back as it was sent, and a filter that the node has answers for the archive', async () => {
  const file = await archived([body, smallExport(random, { spans: 5 }).body]);
  const [found] = await reader.placesOf(id, [file]);
  expect(found).toEqual({ file, groups: [0] });

  renameSync(place, `${place}-away`);
  expect(await reader.placesOf(Buffer.alloc(16, 7), [file])).toEqual([]);
  await expect(reader.readTrace(id, [{ file, groups: [0] }])).rejects.toMatchObject({ code: 'unavailable' });
  renameSync(`${place}-away`, place);
  expect(mergeTrace(await reader.readTrace(id, found === undefined ? [] : [found]), id)).toEqual(
    mergeTrace([body], id),
  );

  // A filter that was lost comes from the archive again.
  rmSync(join(directory, 'node/filters'), { recursive: true });
  expect(await reader.placesOf(id, [file])).toHaveLength(1);

  const search = { files: [file], where: 'true', most: 1, signal: new AbortController().signal };
  await expect(reader.propose(search)).rejects.toMatchObject({
    code: 'conflict',
    message: expect.stringContaining('correct --duckdb') as string,
  });
});

test('a file that was replaced by another valid one is rejected by name', async () => {
  const others = Array.from({ length: 20 }, () => smallExport(random, { spans: 5 }).body);
  const file = await archived([...others, body]);
  const [found] = await reader.placesOf(id, [file]);
  const fewer = await archived([body]);
  renameSync(join(place, spansKey(fewer.name)), join(place, spansKey(file.name)));
  await expect(reader.readTrace(id, found === undefined ? [] : [found])).rejects.toMatchObject({
    code: 'damaged',
    details: { skippedFiles: [{ name: spansKey(file.name), problem: 'truncated' }] },
  });
});

test('16 lookups at once are answered by one process, which takes no memory for each', async () => {
  const many = Array.from({ length: 40 }, () => smallExport(random, { spans: 500 }).body);
  const file = await archived([...many, body]);
  const [found] = await reader.placesOf(id, [file]);
  const places = found === undefined ? [] : [found];
  const all = await Promise.all(Array.from({ length: 16 }, () => reader.readTrace(id, places)));
  for (const one of all) expect(mergeTrace(one, id)).toEqual(mergeTrace([body], id));
});

test.runIf(process.platform === 'linux')(
  'a process that dies ends its lookups with an error, not the node, and the next one works',
  async () => {
    const file = await archived([body]);
    const places = [{ file, groups: [0] }];
    await reader.readTrace(id, places);
    const pid = await readingProcess();
    process.kill(pid, 'SIGKILL');
    // The event loop stands still, so the node does not know yet that the process is dead, and each message fails by itself.
    while (!readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') Z '));
    const lost = await Promise.allSettled(Array.from({ length: 16 }, () => reader.readTrace(id, places)));
    for (const one of lost) expect(one).toMatchObject({ status: 'rejected', reason: { code: 'unavailable' } });
    await eventually('a new process', async () =>
      reader.readTrace(id, places).then(
        (found) => found.length === 1,
        () => false,
      ),
    );
  },
);

test.runIf(process.platform === 'linux')('after Ctrl+C, the process and its files end with the node', async () => {
  const program = join(directory, 'silent');
  silentDuckDb(program);
  const own = join(directory, 'stopped');
  const stopped = new ReadingProcess({ place, duckdb: program, directory: own });
  const file = await archived([body]);
  const { signal } = new AbortController();
  const ended = stopped.propose({ files: [file], where: 'true', most: 1, signal }).then(
    () => null,
    (error: unknown) => error,
  );
  await eventually('DuckDB', async () => existsSync(`${program}.pid`) && readFileSync(`${program}.pid`).length > 0);
  const pid = await readingProcess(own);
  process.kill(pid, 'SIGINT');
  // The node has its own signal, and closes a little later.
  await new Promise((resolve) => setTimeout(resolve, 100));
  await stopped.close();
  expect(await ended).toMatchObject({ code: 'unavailable' });
  const duckdb = Number(readFileSync(`${program}.pid`, 'utf8'));
  await eventually('the end of both', async () => ![pid, duckdb].some((one) => existsSync(`/proc/${one}`)));
  expect(readdirSync(join(own, 'searches'))).toEqual([]);
});

/** The id of the process that reads for the node with this directory. */
async function readingProcess(own = join(directory, 'node')): Promise<number> {
  const { stdout } = await promisify(execFile)('ps', ['-o', 'pid=,args=', '--ppid', String(process.pid)]);
  const line = stdout.split('\n').find((one) => one.includes(join(own, 'searches'))) ?? '';
  return Number.parseInt(line, 10);
}
