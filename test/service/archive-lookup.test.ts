/** A lookup of a trace of which the log has a part, or nothing: the archive gives the rest. */
import { beforeEach, expect, test } from 'vitest';
import { ArchiveFileError } from '../../src/common/archive-faults.ts';
import { UnindexedFilesError } from '../../src/archive/archive-reader.ts';
import { mergeTraceSync } from '../../src/otlp/trace-merge.ts';
import { limits } from '../../src/common/limits.ts';
import type { Services } from '../../src/otlp/services.ts';
import { asIndex } from '../../src/raft/types.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { isArchiveCursor, addArchivedSpans } from '../../src/service/archive-lookup.ts';
import { createLargeLookupSemaphore, type PageCursor, type TracePage } from '../../src/service/lookup.ts';
import { FakeArchive } from '../archive/fake-archive.ts';
import { spanFields, traceIdA, traceIdB } from '../otlp/bytes.ts';
import { Machine } from '../store/machine.ts';
import { readTrace } from '../../src/otlp/read-trace.ts';
import { bytesField, fixed64Field, messageField } from '../support/protobuf-writer.ts';
import { Visibility } from '../../src/query/visibility.ts';

/** One span of trace A, of this service. */
function slice(name: string, service = 'cart', size = 0, startNs = 1_000n): Uint8Array {
  const resource = messageField(1, [
    messageField(1, [bytesField(1, 'service.name'), messageField(2, [bytesField(1, service)])]),
  ]);
  const span = spanFields(
    bytesField(5, name.padEnd(size, '.')),
    fixed64Field(7, startNs),
    fixed64Field(8, startNs + 1_000n),
  );
  return messageField(1, [resource, messageField(2, [messageField(2, [span])])]);
}

let archive: FakeArchive;
/** Files of the entries 1 to 9, 10 to 19 and so on, each with one span of trace A. */
const filled = (...files: readonly Uint8Array[]): FakeArchive =>
  new FakeArchive(
    files.map((stored, at) => ({ first: 10 * at || 1, last: 10 * at + 9, firstMs: at, lastMs: at, stored: [stored] })),
  );

beforeEach(() => {
  archive = filled(slice('one'), slice('two', 'payment'), slice('three'));
});

interface Asked {
  readonly trace: Uint8Array | null;
  readonly gone?: readonly number[];
  readonly traceId?: Uint8Array;
  readonly services?: Services;
  readonly after?: PageCursor | null;
  /** The first entry that the index knows. */
  readonly indexedFrom?: number;
  /** The log begins after this entry. */
  readonly base?: number;
  /** How long each read of the archive takes. */
  readonly readMs?: number;
}

/** `trace`: what the log has. */
function lookUp({
  trace,
  gone = [],
  traceId = traceIdA,
  services = null,
  after = null,
  base = 25,
  indexedFrom = base + 1,
  readMs = 0,
}: Asked): Promise<TracePage> {
  const { platform } = new Machine(1);
  const largeLookups = createLargeLookupSemaphore(platform.clock, 1);
  const page = {
    trace,
    next: null,
    base: asIndex(base),
    expired: gone.length > 0,
    expiredBlocks: gone.map(asIndex),
    release: () => {},
  };
  // The machine's clock stands still, so only reads of the archive take time.
  const clock = {
    nowMs: () => platform.clock.nowMs(),
    monotonicMs: () => readMs * archive.requests.length,
    after: () => () => undefined,
  };
  const executor = { ...platform.executor, run: async <Result>(job: Iterator<void, Result, void>) => ran(job) };
  return addArchivedSpans(
    page,
    { traceId, visibility: Visibility.forServices(services), after, indexedFrom: asIndex(indexedFrom) },
    { archive, clock, largeLookups, executor },
  );
}

function ran<Result>(job: Iterator<void, Result, void>): Result {
  for (;;) {
    const step = job.next();
    if (step.done === true) return step.value;
  }
}

const namesOf = ({ trace }: TracePage): string[] =>
  (trace === null ? [] : readTrace(trace)).map(({ name }) => name.replace(/\.+$/, '')).toSorted();

test('a trace with spans in three files and a part in the log is answered whole, each span once', async () => {
  const log = mergeTraceSync([slice('four'), slice('three')], traceIdA);
  const page = await lookUp({ trace: log, gone: [4, 12, 20] });
  expect(namesOf(page)).toEqual(['four', 'one', 'three', 'two']);
  expect(page).toMatchObject({ next: null, expired: false, isArchived: true });
});

test('a client that may read one service gets its part, or learns that there is no such trace', async () => {
  const log = slice('four', 'payment');
  expect(namesOf(await lookUp({ trace: log, gone: [4], services: new Set(['payment']) }))).toEqual(['four', 'two']);
  expect(await lookUp({ trace: null, services: new Set(['mail']) })).toMatchObject({ trace: null, next: null });
});

test('nobody asks the archive for a trace that it lacks, or that the log still has whole', async () => {
  expect(await lookUp({ trace: null, traceId: traceIdB })).toMatchObject({ trace: null });
  expect(namesOf(await lookUp({ trace: slice('four'), indexedFrom: 1 }))).toEqual(['four']);
  expect(archive.requests).toEqual([]);
});

test('what the index of the log has forgotten comes from the archive, too', async () => {
  const trace = slice('four');
  expect(namesOf(await lookUp({ trace }))).toEqual(['four', 'one', 'three', 'two']);
  // The index still knows of the entries after 12 that none of them had the trace.
  expect(namesOf(await lookUp({ trace, indexedFrom: 13 }))).toEqual(['four', 'one', 'two']);
  archive.isDown = true;
  expect(await lookUp({ trace })).toMatchObject({ lacksArchive: true });
});

test('what expired before the archive began is still called expired', async () => {
  archive = new FakeArchive([{ first: 10, last: 19, firstMs: 1, lastMs: 1, stored: [slice('two')] }]);
  expect(await lookUp({ trace: slice('four'), gone: [4, 12] })).toMatchObject({ expired: true });
  expect(await lookUp({ trace: slice('four'), gone: [12] })).toMatchObject({ expired: false });
});

test('while the archive is away, a part is called a part, and a trace of which the log has nothing is never called unknown', async () => {
  archive.isDown = true;
  const part = await lookUp({ trace: slice('four'), gone: [4] });
  expect([namesOf(part), part.lacksArchive]).toEqual([['four'], true]);
  await expect(lookUp({ trace: null })).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringContaining('the bucket cannot be reached') as string,
  });
});

test('files of which nothing is known make a trace a part only if they can have more of it', async () => {
  const [first, ...others] = archive.all as readonly [ArchivedFile, ...ArchivedFile[]];
  const placesOf = archive.locateTrace.bind(archive);
  archive.locateTrace = async (id) => {
    throw new UnindexedFilesError(new Error('the disk is full'), await placesOf(id, [first]), others);
  };
  // What is known is there all the same.
  const part = await lookUp({ trace: slice('four') });
  expect([namesOf(part), part.lacksArchive]).toEqual([['four', 'one'], true]);
  await expect(lookUp({ trace: null, traceId: traceIdB })).rejects.toMatchObject({ code: 'unavailable' });

  archive.locateTrace = () => Promise.reject(new UnindexedFilesError(new Error('the disk is full'), [], others));
  const twoHoursNs = 7_200_000_000_000n;
  const whole = await lookUp({ trace: slice('four', 'cart', 0, twoHoursNs) });
  expect([namesOf(whole), whole.lacksArchive]).toEqual([['four'], undefined]);
  expect(await lookUp({ trace: slice('four') })).toMatchObject({ lacksArchive: true });
});

test('a large trace comes in pages: first those of the archive, then that of the log', async () => {
  archive = filled(...['one', 'two', 'three'].map((name) => slice(name, 'cart', 5_000_000)));
  const names: string[] = [];
  let after: PageCursor | null = null;
  for (let pages = 0; pages < 5; pages += 1) {
    const page: TracePage = await lookUp({ trace: slice('four'), gone: [4], after });
    names.push(...namesOf(page));
    page.release();
    after = page.next;
    if (after === null) break;
    expect(isArchiveCursor(after)).toBe(true);
  }
  expect(after).toBeNull();
  expect(names.toSorted()).toEqual(['four', 'one', 'three', 'two']);
});

test('a trace in many files comes in pages before its time is over', async () => {
  const all = Array.from({ length: 9 }, (_, at) => `span ${at}`);
  archive = filled(...all.map((name) => slice(name)));
  const names: string[] = [];
  const pages: number[] = [];
  let after: PageCursor | null = null;
  do {
    archive.requests.length = 0;
    const page: TracePage = await lookUp({ trace: slice('log'), after, base: 99, readMs: limits.archiveReadMs / 4 });
    names.push(...namesOf(page));
    pages.push(namesOf(page).length);
    page.release();
    after = page.next;
  } while (after !== null);
  expect(names.toSorted()).toEqual(['log', ...all]);
  expect(pages).toEqual([4, 4, 2]);
});

test('spans that the client may not read fill no page, and do not count as archived', async () => {
  archive = filled(...['one', 'two', 'three'].map((name) => slice(name, 'payment', 5_000_000)));
  const services = new Set(['cart']);
  const page = await lookUp({ trace: slice('four'), services });
  expect([namesOf(page), page.next, page.isArchived]).toEqual([['four'], null, false]);
  expect(await lookUp({ trace: null, services })).toMatchObject({ trace: null, next: null, isArchived: false });
});

test('a corrupt file is skipped and named, and a trace that is only there is never called unknown', async () => {
  archive.corrupt.add('10');
  const part = await lookUp({ trace: null });
  expect(namesOf(part)).toEqual(['one', 'three']);
  expect(part).toMatchObject({ lacksArchive: true, skippedFiles: [{ name: 'spans/10.parquet' }] });
  await expect(lookUp({ trace: null, services: new Set(['payment']) })).rejects.toMatchObject({
    code: 'damaged',
    details: { skippedFiles: [{ name: 'spans/10.parquet' }] },
  });
});

test('a file whose traces are unknown is named, even if a filter wrongly suggests another file', async () => {
  const [first, second] = archive.all as readonly [ArchivedFile, ArchivedFile];
  const fault = { name: 'spans/10.parquet', problem: 'cold', reason: '' } as const;
  const error = new UnindexedFilesError(new ArchiveFileError([fault]), [{ file: first, groups: [0] }], [second]);
  archive.locateTrace = () => Promise.reject(error);
  expect(await lookUp({ trace: null })).toMatchObject({ lacksArchive: true, skippedFiles: [fault] });
  await expect(lookUp({ trace: null, traceId: traceIdB })).rejects.toMatchObject({
    details: { skippedFiles: [fault] },
  });
});

test('a client that may read only some services does not learn which trace is held', async () => {
  const file = { ...archive.all[0], name: `keep=hold/date=2026-12-17/687f40c2-1-2-${'a'.repeat(32)}` } as ArchivedFile;
  const cause = new ArchiveFileError([{ name: `spans/${file.name}.parquet`, problem: 'missing', reason: '' }]);
  archive.locateTrace = () => Promise.reject(new UnindexedFilesError(cause, [], [file]));
  const services = new Set(['cart']);
  const masked = [{ name: 'spans/keep=hold/date=2026-12-17/687f40c2-1-2-*.parquet' }];
  expect(await lookUp({ trace: slice('four'), services })).toMatchObject({ skippedFiles: masked });
  await expect(lookUp({ trace: null, services })).rejects.toMatchObject({
    message: expect.not.stringContaining('aaaa') as string,
    details: { skippedFiles: masked },
  });
});

test('a file that is rewritten during a lookup is not reported as faulty', async () => {
  archive.corrupt.add('10');
  const lists = [archive.all, archive.all.filter(({ name }) => name !== '10')];
  Object.assign(archive, { files: async () => lists.shift() });
  await expect(lookUp({ trace: null })).rejects.toMatchObject({ code: 'unavailable', details: {} });
});
