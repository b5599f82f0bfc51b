/** The table in which a node looks up which files of the archive have a trace. */
import {
  copyFileSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, expect, test, vi } from 'vitest';
import { ArchiveFileError } from '../../../src/common/archive-faults.ts';
import { FilterBuilder, FilterReader } from '../../../src/archive/filter-file.ts';
import { ArchiveTraceIndex } from '../../../src/archive/process/archive-trace-index.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { directoryForTest } from '../../support/for-test.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';

const root = directoryForTest('trace-filters', afterAll);
const opened: ArchiveTraceIndex[] = [];
let nowMs = 0;
afterEach(async () => {
  nowMs = 0;
  for (const one of opened.splice(0)) await one.close();
});

const idOf = (trace: number): Buffer => Buffer.from(trace.toString(16).padStart(32, '0'), 'hex');
const groupsOf = (file: number): readonly (readonly number[])[] => [
  [3 * file, 3 * file + 1],
  // The last trace goes on in the next file.
  [3 * file + 2, 3 * file + 3],
];

function filterOf(file: number): Buffer {
  const filter = new FilterBuilder();
  for (const group of groupsOf(file)) filter.endGroup(group.map((trace) => ({ raw: idOf(trace), traceIdOffset: 0 })));
  return Buffer.from(filter.finish());
}

const filesTo = (count: number): readonly ArchivedFile[] =>
  Array.from({ length: count }, (_, file) => ({
    ...{ name: `file-${file}`, first: asIndex(file + 1), last: asIndex(file + 1), firstMs: file, lastMs: file },
    ...{ earliestNanos: '1', latestNanos: '1', spans: 4, bytes: 1, filterBytes: 1, sha256: '', filterSha256: '' },
    cleanTo: asIndex(0),
  }));

interface Tried {
  readonly filters: ArchiveTraceIndex;
  /** Names of the files whose filters were asked for. */
  readonly fetched: string[];
}

function open(name: string, fail: (file: string) => Promise<void> | void = () => undefined): Tried {
  const fetched: string[] = [];
  const fetch = async (file: ArchivedFile): Promise<Uint8Array> => {
    fetched.push(file.name);
    await fail(file.name);
    return filterOf(Number(file.name.slice('file-'.length)));
  };
  const filters = new ArchiveTraceIndex(join(root, name), fetch, () => nowMs);
  opened.push(filters);
  return { filters, fetched };
}

/** As `file:groups`, in the order of the files. */
async function find({ filters }: Tried, trace: number, files: readonly ArchivedFile[]): Promise<string[]> {
  const places = await filters.locateTrace(idOf(trace), files);
  return places.map(({ file, groups }) => `${file.name}:${groups.join()}`).toSorted();
}

async function expectAll(tried: Tried, files: readonly ArchivedFile[]): Promise<void> {
  const there = files.map(({ name }) => Number(name.slice('file-'.length)));
  for (const file of [there[0] ?? 0, there[there.length >> 1] ?? 0, there.at(-1) ?? 0])
    for (const trace of groupsOf(file).flat()) {
      const expected = [file - 1, file, file + 1].flatMap((one) => {
        const groups = there.includes(one) ? groupsOf(one).flatMap((ids, at) => (ids.includes(trace) ? [at] : [])) : [];
        return groups.length === 0 ? [] : [`file-${one}:${groups.join()}`];
      });
      expect(await find(tried, trace, files)).toEqual(expected.toSorted());
    }
  expect(await find(tried, 1_000_000, files)).toEqual([]);
}

test('each trace is found in its files, while files are added, and after a restart', async () => {
  const before = open('grows');
  for (const count of [1, 3, 70]) await expectAll(before, filesTo(count));
  expect(before.fetched).toHaveLength(70);
  await before.filters.close();
  const after = open('grows');
  await expectAll(after, filesTo(70));
  expect(after.fetched).toEqual([]);
  // Runs of nearly the same length were merged.
  expect(readdirSync(join(root, 'grows')).length).toBeLessThan(4);
});

test('files that expired are not found, and leave the table in time', async () => {
  const tried = open('expires');
  const files = filesTo(1_100);
  await expectAll(tried, files);
  const left = files.slice(-20);
  await expectAll(tried, left);
  const more = [...left, ...filesTo(1_101).slice(-1)];
  await expectAll(tried, more);
  const table = (): string => readFileSync(join(root, 'expires/table'), 'utf8');
  await vi.waitFor(() => expect(table().includes('"file-5"')).toBe(false), { timeout: hangTimeoutMs });
  await expectAll(tried, more);
  await tried.filters.close();
  const again = open('expires');
  await expectAll(again, more);
  expect([tried.fetched.length, again.fetched]).toEqual([1_101, []]);
});

test('what a killed node left is deleted, and its table is the one before', async () => {
  const before = open('killed');
  await expectAll(before, filesTo(3));
  await before.filters.close();
  const directory = join(root, 'killed');
  writeFileSync(join(directory, '99.run'), 'half');
  writeFileSync(join(directory, 'table.new'), '');
  const after = open('killed');
  await expectAll(after, filesTo(3));
  expect(after.fetched).toEqual([]);
  expect(readdirSync(directory).filter((name) => name === '99.run' || name.endsWith('.new'))).toEqual([]);
});

test('a table that is damaged anywhere begins anew, also for lookups at the same time', async () => {
  const before = open('whole');
  await expectAll(before, filesTo(3));
  await before.filters.close();
  const [run = ''] = readdirSync(join(root, 'whole')).filter((name) => name.endsWith('.run'));
  const damages: Readonly<Record<string, (path: string) => void>> = {
    'a cut run': (path) => truncateSync(join(path, run), 300_000),
    'zeros in a run': (path) => {
      const bytes = readFileSync(join(path, run));
      writeFileSync(join(path, run), bytes.fill(0, 4 + 4 * 65_536));
    },
    'no run': (path) => rmSync(join(path, run)),
    'an empty table': (path) => writeFileSync(join(path, 'table'), ''),
    'the head of another run': (path) => copyFileSync(join(path, 'table'), join(path, run)),
  };
  for (const [what, damage] of Object.entries(damages)) {
    mkdirSync(join(root, what));
    cpSync(join(root, 'whole'), join(root, what), { recursive: true });
    damage(join(root, what));
    const after = open(what);
    const found = await Promise.all([0, 3, 6, 9, 3].map((trace) => find(after, trace, filesTo(3))));
    expect([what, found]).toEqual([
      what,
      [['file-0:0'], ['file-0:1', 'file-1:0'], ['file-1:1', 'file-2:0'], ['file-2:1'], ['file-0:1', 'file-1:0']],
    ]);
    expect([what, after.fetched]).toEqual([what, ['file-0', 'file-1', 'file-2']]);
  }
});

test('lookups at once ask for a filter once, and after a failure they get its reason at once', async () => {
  let isAway = true;
  const tried = open('away', () => {
    if (isAway) throw new Error('the bucket cannot be reached');
  });
  const lookups = (): Promise<PromiseSettledResult<string[]>[]> =>
    Promise.allSettled([0, 1, 2].map((trace) => find(tried, trace, filesTo(1))));
  for (let time = 0; time < 2; time += 1)
    for (const one of await lookups())
      expect(one).toMatchObject({ status: 'rejected', reason: { message: 'the bucket cannot be reached' } });
  expect(tried.fetched).toEqual(['file-0']);
  isAway = false;
  nowMs = 15_001;
  expect(await lookups()).toMatchObject([{ value: ['file-0:0'] }, { value: ['file-0:0'] }, { value: ['file-0:1'] }]);
  expect(tried.fetched).toEqual(['file-0', 'file-0']);
});

test('a filter that cannot be read hides no other file, and neither does a full disk', async () => {
  const tried = open('unreadable', (file) => {
    if (file === 'file-1') throw new Error('the filter is damaged');
  });
  const unknown = (file: number): object => ({
    message: 'the filter is damaged',
    locations: [{ file: { name: `file-${file}` }, groups: [0] }],
    unindexedFiles: [{ name: 'file-1' }],
  });
  await expect(find(tried, 0, filesTo(70))).rejects.toMatchObject(unknown(0));
  await expect(find(tried, 3 * 69 + 1, filesTo(70))).rejects.toMatchObject(unknown(69));
  const without = filesTo(70).filter(({ name }) => name !== 'file-1');
  expect(await find(tried, 0, without)).toEqual(['file-0:0']);

  const full = open('full');
  expect(await find(full, 0, filesTo(1))).toEqual(['file-0:0']);
  // Its runs cannot be written any more.
  mkdirSync(join(root, 'full/2.run'));
  await expect(find(full, 0, filesTo(2))).rejects.toMatchObject({
    locations: [{ file: { name: 'file-0' } }],
    unindexedFiles: [{ name: 'file-1' }],
  });
});

test('while a new node reads the filters of years, lookups do not wait for all of them', async () => {
  let go = (): void => undefined;
  const gate = new Promise<void>((resolve) => (go = resolve));
  const tried = open('new', () => gate);
  const first = find(tried, 0, filesTo(10));
  await expect.poll(() => tried.fetched).not.toEqual([]);
  nowMs = 2_001;
  await expect(find(tried, 0, filesTo(10))).rejects.toMatchObject({
    code: 'unavailable',
    message: 'this node still reads which traces the archive has: 0 of 10 files',
  });
  go();
  expect(await first).toEqual(['file-0:0']);
  expect(await find(tried, 0, filesTo(10))).toEqual(['file-0:0']);
});

test('a filter of a development version is refused with a sentence', () => {
  const header = Buffer.from('{"format":1,"groups":[]}');
  const file = Buffer.concat([Buffer.alloc(8), header]);
  file.writeUInt32BE(header.length, 4);
  expect(() => new FilterReader(file, 'the filter x')).toThrow('a development version of Quorate wrote it, so');
});

test('many faulty files keep no later file out of the table, and are added once they are back', async () => {
  const cold = new Set(filesTo(9).map(({ name }) => name));
  const tried = open('cold', (name) => {
    if (cold.has(name)) throw new ArchiveFileError([{ name, problem: 'cold', reason: '' }]);
  });
  const faults = [...cold].map((name) => ({ name }));
  for (const count of [10, 11])
    await expect(find(tried, 3 * count - 2, filesTo(count))).rejects.toMatchObject({
      locations: [{ file: { name: `file-${count - 1}` } }],
      faults,
    });
  expect(tried.fetched).toHaveLength(11);
  cold.clear();
  nowMs = 15_001;
  await expect.poll(() => find(tried, 1, filesTo(11)).catch(() => [])).toEqual(['file-0:0']);
});
