/**
 * Tests the local index from trace IDs to archive files and row groups. The index is built from the files' filters, and
 * consists of sorted runs (`N.run`) and a manifest named `table`.
 */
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
import { afterAll, afterEach, expect, test } from 'vitest';
import type { IndexPolicy } from '../../../src/archive/archive-reader.ts';
import { ArchiveFileError } from '../../../src/common/archive-faults.ts';
import { FilterBuilder, FilterReader } from '../../../src/archive/filter-file.ts';
import { ArchiveTraceIndex } from '../../../src/archive/process/archive-trace-index.ts';
import { computeRunBytes } from '../../../src/archive/process/index-run.ts';
import { maxRunEntries, planMerge } from '../../../src/archive/process/merge-plan.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { decodeJsonRecord, encodeJsonRecord } from '../../../src/store/record.ts';
import { createTestDirectory } from '../../support/fixtures.ts';

const root = createTestDirectory('trace-filters', afterAll);
const opened: ArchiveTraceIndex[] = [];
let nowMs = 0;
afterEach(async () => {
  nowMs = 0;
  for (const index of opened.splice(0)) await index.close();
});

const toTraceId = (trace: number): Buffer => Buffer.from(trace.toString(16).padStart(32, '0'), 'hex');
const listRowGroups = (file: number): readonly (readonly number[])[] => [
  [3 * file, 3 * file + 1],
  // The last trace continues in the next file.
  [3 * file + 2, 3 * file + 3],
];

function buildFilter(file: number): Buffer {
  const filter = new FilterBuilder();
  for (const group of listRowGroups(file))
    filter.finishRowGroup(group.map((trace) => ({ raw: toTraceId(trace), traceIdOffset: 0 })));
  return Buffer.from(filter.finish());
}

const createFiles = (count: number): readonly ArchivedFile[] =>
  Array.from({ length: count }, (_, file) => ({
    ...{ name: `file-${file}`, first: asIndex(file + 1), last: asIndex(file + 1), firstMs: file, lastMs: file },
    ...{ earliestNanos: '1', latestNanos: '1', spans: 4, bytes: 1, filterBytes: 1, sha256: '', filterSha256: '' },
    cleanTo: asIndex(0),
  }));

interface Fixture {
  readonly index: ArchiveTraceIndex;
  /** Names of the files whose filters were fetched. */
  readonly fetched: string[];
}

function open(name: string, fail: (file: string) => Promise<void> | void = () => undefined): Fixture {
  const fetched: string[] = [];
  const fetch = async (file: ArchivedFile): Promise<Uint8Array> => {
    fetched.push(file.name);
    await fail(file.name);
    return buildFilter(Number(file.name.slice('file-'.length)));
  };
  const index = new ArchiveTraceIndex(join(root, name), fetch, () => nowMs);
  opened.push(index);
  return { index, fetched };
}

/** Returns the trace's locations as sorted `file:groups` strings. */
async function find({ index }: Fixture, trace: number, files: readonly ArchivedFile[]): Promise<string[]> {
  const locations = await index.locateTrace(toTraceId(trace), files);
  return locations.map(({ file, groups }) => `${file.name}:${groups.join()}`).toSorted();
}

async function expectAllFound(fixture: Fixture, files: readonly ArchivedFile[]): Promise<void> {
  const fileNumbers = files.map(({ name }) => Number(name.slice('file-'.length)));
  for (const file of [fileNumbers[0] ?? 0, fileNumbers[fileNumbers.length >> 1] ?? 0, fileNumbers.at(-1) ?? 0])
    for (const trace of listRowGroups(file).flat()) {
      const expected = [file - 1, file, file + 1].flatMap((neighbor) => {
        const groups = fileNumbers.includes(neighbor)
          ? listRowGroups(neighbor).flatMap((ids, group) => (ids.includes(trace) ? [group] : []))
          : [];
        return groups.length === 0 ? [] : [`file-${neighbor}:${groups.join()}`];
      });
      expect(await find(fixture, trace, files)).toEqual(expected.toSorted());
    }
  expect(await find(fixture, 1_000_000, files)).toEqual([]);
}

test('finds each trace in its files as files are added, and after a restart', async () => {
  const before = open('grows');
  for (const count of [1, 3, 70]) await expectAllFound(before, createFiles(count));
  expect(before.fetched).toHaveLength(70);
  await before.index.close();
  const after = open('grows');
  await expectAllFound(after, createFiles(70));
  expect(after.fetched).toEqual([]);
  // Runs of similar length were merged.
  expect(readdirSync(join(root, 'grows')).length).toBeLessThan(4);
});

const keepNone: IndexPolicy = { keepsRemovedFile: () => false, hasSpace: () => true };

test('finds the traces that files share while runs are merged, and marks the files that it cannot index', async () => {
  const files = createFiles(70);
  const { index } = open('overlaps', (name) => {
    if (name === 'file-9') throw new ArchiveFileError([{ name, problem: 'missing', reason: '' }]);
  });
  await index.update(files.slice(0, 4), keepNone);
  const expiring = files.filter(({ name }) => name === 'file-3' || name === 'file-63');
  const others = files.filter((file) => !expiring.includes(file));
  const [overlaps] = await Promise.all([
    index.findOverlaps(expiring, others),
    index.update(createFiles(140), keepNone),
  ]);
  const describeOverlaps = (file: ArchivedFile): unknown =>
    Object.fromEntries(
      others.flatMap((other) => {
        const fingerprints = overlaps.listFingerprints(file, other);
        return fingerprints?.length === 0 ? [] : [[other.name, fingerprints]];
      }),
    );
  const toShared = (trace: number): unknown => [computeFingerprint(toTraceId(trace))];
  expect(expiring.map(describeOverlaps)).toEqual([
    { 'file-2': toShared(9), 'file-4': toShared(12), 'file-9': null },
    { 'file-62': toShared(189), 'file-64': toShared(192), 'file-9': null },
  ]);
});

async function listOtherFiles({ index }: Fixture, file: number, files: readonly ArchivedFile[]): Promise<string[]> {
  const names: string[] = [];
  await index.locateTrace(toTraceId(3 * file + 1), files, (name) => names.push(name));
  return names;
}

test.for(['this version', '1.0.0'])(
  'drops the removed files that are not needed from an index of %s',
  async (version) => {
    const [files, before] = [createFiles(40), open(version)];
    await before.index.update(files.slice(0, 30), keepNone);
    const { sizeBytes } = before.index;
    await before.index.close();
    const path = join(root, version, 'table');
    const { names, runs } = decodeJsonRecord(readFileSync(path), 'table');
    if (version === '1.0.0') writeFileSync(path, encodeJsonRecord({ names, runs }));

    const fixture = open(version);
    await fixture.index.update(files.slice(20, 30), { ...keepNone, keepsRemovedFile: (name) => name === 'file-7' });
    expect(fixture.index.sizeBytes).toBe(sizeBytes - 19 * 4 * 8);
    await fixture.index.update(files.slice(20), { ...keepNone, keepsRemovedFile: (name) => name === 'file-7' });
    await fixture.index.close();
    const reopened = open(version);
    await expectAllFound(reopened, files.slice(20));
    expect(await listOtherFiles(reopened, 7, files.slice(20))).toEqual(['file-7']);
    expect(await listOtherFiles(reopened, 5, files.slice(20))).toEqual([]);
    expect([fixture.fetched.length, reopened.fetched]).toEqual([10, []]);
    // The new files have taken the numbers of dropped ones.
    expect(decodeJsonRecord(readFileSync(path), 'table')).toHaveProperty('names.length', 30);
  },
);

test('does not grow while the disk is low on space, and reports the files that it lacks', async () => {
  const [files, fixture] = [createFiles(2), open('low')];
  await fixture.index.update(files.slice(0, 1), keepNone);
  await expect(fixture.index.update(files, { ...keepNone, hasSpace: () => false })).rejects.toThrow('disk space');
  await expect(find(fixture, 0, files)).rejects.toMatchObject({
    locations: [{ file: { name: 'file-0' } }],
    unindexedFiles: [{ name: 'file-1' }],
  });
  await fixture.index.update(files, keepNone);
  await expectAllFound(fixture, files);
});

test('a year with a long and a short period takes at most 32 bytes per live trace, in runs of bounded size', () => {
  const [tracesPerHour, shortHours] = [1_800_000, 8 * 24];
  let runs: { readonly hour: number; readonly isShort: boolean; readonly count: number }[][] = [];
  let [writtenCount, maxBytesPerTrace] = [0, 0];
  for (let hour = 0; hour < 365 * 24; hour += 1) {
    const sum = (files: (typeof runs)[number]): number => files.reduce((total, { count }) => total + count, 0);
    const selectYounger = (files: (typeof runs)[number], hours: number) =>
      files.filter((file) => !file.isShort || hour - file.hour < hours);
    runs.push([0.01, 0.99].map((share) => ({ hour, isShort: share > 0.5, count: share * tracesPerHour })));
    for (;;) {
      const plan = planMerge(
        runs.map((run) => {
          const kept = selectYounger(run, 2 * shortHours);
          return { run, kept, keptCount: sum(kept), obsoleteCount: sum(run) - sum(kept) };
        }),
      );
      if (plan.length === 0) break;
      const merged = plan.flatMap(({ kept }) => kept);
      runs = [...runs.filter((run) => !plan.some((source) => source.run === run)), merged];
      writtenCount += sum(merged);
      if (sum(merged) > maxRunEntries) expect.fail('a run is too large');
    }
    if (hour % 24 > 0 || hour === 0) continue;
    const bytes = runs.reduce((total, run) => total + computeRunBytes(sum(run)), 0);
    maxBytesPerTrace = Math.max(maxBytesPerTrace, bytes / sum(selectYounger(runs.flat(), shortHours)));
  }
  expect(maxBytesPerTrace).toBeLessThan(32);
  expect(runs.length).toBeLessThan(20);
  expect(writtenCount / (365 * 24 * tracesPerHour)).toBeLessThan(10);
});

test('deletes the leftovers of a crash, and keeps the previous index', async () => {
  const before = open('killed');
  await expectAllFound(before, createFiles(3));
  await before.index.close();
  const directory = join(root, 'killed');
  writeFileSync(join(directory, '99.run'), 'half');
  writeFileSync(join(directory, 'table.new'), '');
  const after = open('killed');
  await expectAllFound(after, createFiles(3));
  expect(after.fetched).toEqual([]);
  expect(readdirSync(directory).filter((name) => name === '99.run' || name.endsWith('.new'))).toEqual([]);
});

test('rebuilds a corrupt index, even during concurrent lookups', async () => {
  const before = open('whole');
  await expectAllFound(before, createFiles(3));
  await before.index.close();
  const [run = ''] = readdirSync(join(root, 'whole')).filter((name) => name.endsWith('.run'));
  const corruptions: Readonly<Record<string, (path: string) => void>> = {
    'a truncated run': (path) => truncateSync(join(path, run), 300_000),
    'zeros in a run': (path) => {
      const bytes = readFileSync(join(path, run));
      writeFileSync(join(path, run), bytes.fill(0, 4 + 4 * 65_536));
    },
    'a missing run': (path) => rmSync(join(path, run)),
    'an empty table': (path) => writeFileSync(join(path, 'table'), ''),
    'a run with a wrong header': (path) => copyFileSync(join(path, 'table'), join(path, run)),
  };
  for (const [label, corrupt] of Object.entries(corruptions)) {
    mkdirSync(join(root, label));
    cpSync(join(root, 'whole'), join(root, label), { recursive: true });
    corrupt(join(root, label));
    const after = open(label);
    const results = await Promise.all([0, 3, 6, 9, 3].map((trace) => find(after, trace, createFiles(3))));
    expect([label, results]).toEqual([
      label,
      [['file-0:0'], ['file-0:1', 'file-1:0'], ['file-1:1', 'file-2:0'], ['file-2:1'], ['file-0:1', 'file-1:0']],
    ]);
    expect([label, after.fetched]).toEqual([label, ['file-0', 'file-1', 'file-2']]);
  }
});

test('concurrent lookups fetch a filter once, and fail fast with the same error after a failure', async () => {
  let isDown = true;
  const fixture = open('unreachable', () => {
    if (isDown) throw new Error('the bucket cannot be reached');
  });
  const runLookups = (): Promise<PromiseSettledResult<string[]>[]> =>
    Promise.allSettled([0, 1, 2].map((trace) => find(fixture, trace, createFiles(1))));
  for (let attempt = 0; attempt < 2; attempt += 1)
    for (const result of await runLookups())
      expect(result).toMatchObject({ status: 'rejected', reason: { message: 'the bucket cannot be reached' } });
  expect(fixture.fetched).toEqual(['file-0']);
  isDown = false;
  nowMs = 15_001;
  expect(await runLookups()).toMatchObject([{ value: ['file-0:0'] }, { value: ['file-0:0'] }, { value: ['file-0:1'] }]);
  expect(fixture.fetched).toEqual(['file-0', 'file-0']);
});

test('an unreadable filter or a full disk does not hide the other files', async () => {
  const fixture = open('unreadable', (file) => {
    if (file === 'file-1') throw new Error('the filter is damaged');
  });
  const expectedError = (file: number): object => ({
    message: 'the filter is damaged',
    locations: [{ file: { name: `file-${file}` }, groups: [0] }],
    unindexedFiles: [{ name: 'file-1' }],
  });
  await expect(find(fixture, 0, createFiles(70))).rejects.toMatchObject(expectedError(0));
  await expect(find(fixture, 3 * 69 + 1, createFiles(70))).rejects.toMatchObject(expectedError(69));
  const readable = createFiles(70).filter(({ name }) => name !== 'file-1');
  expect(await find(fixture, 0, readable)).toEqual(['file-0:0']);

  const full = open('full');
  expect(await find(full, 0, createFiles(1))).toEqual(['file-0:0']);
  // Make the next run unwritable.
  mkdirSync(join(root, 'full/2.run'));
  await expect(find(full, 0, createFiles(2))).rejects.toMatchObject({
    locations: [{ file: { name: 'file-0' } }],
    unindexedFiles: [{ name: 'file-1' }],
  });
});

test('lookups fail instead of waiting while a new node builds its index', async () => {
  let openGate = (): void => undefined;
  const gate = new Promise<void>((resolve) => (openGate = resolve));
  const fixture = open('new', () => gate);
  const first = find(fixture, 0, createFiles(10));
  await expect.poll(() => fixture.fetched).not.toEqual([]);
  nowMs = 2_001;
  await expect(find(fixture, 0, createFiles(10))).rejects.toMatchObject({
    code: 'unavailable',
    message: 'this node is still indexing the archive (0 of 10 files): retry later',
  });
  openGate();
  expect(await first).toEqual(['file-0:0']);
  expect(await find(fixture, 0, createFiles(10))).toEqual(['file-0:0']);
});

test('rejects a filter written by a development version, with an explanation', () => {
  const header = Buffer.from('{"format":1,"groups":[]}');
  const file = Buffer.concat([Buffer.alloc(8), header]);
  file.writeUInt32BE(header.length, 4);
  expect(() => new FilterReader(file, 'the filter x')).toThrow('written by a development version of Quorate');
});

test('many faulty files do not block later files, and are indexed once they are readable again', async () => {
  const cold = new Set(createFiles(9).map(({ name }) => name));
  const fixture = open('cold', (name) => {
    if (cold.has(name)) throw new ArchiveFileError([{ name, problem: 'cold', reason: '' }]);
  });
  const faults = [...cold].map((name) => ({ name }));
  for (const count of [10, 11])
    await expect(find(fixture, 3 * count - 2, createFiles(count))).rejects.toMatchObject({
      locations: [{ file: { name: `file-${count - 1}` } }],
      faults,
    });
  expect(fixture.fetched).toHaveLength(11);
  cold.clear();
  nowMs = 15_001;
  await expect.poll(() => find(fixture, 1, createFiles(11)).catch(() => [])).toEqual(['file-0:0']);
});
