/**
 * Lookups of traces that have partly or entirely expired from the log, and are completed from the archive.
 */
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { ArchiveFileError } from '../../../src/common/archive-faults.ts';
import { UnindexedFilesError } from '../../../src/archive/archive-reader.ts';
import { hasGap } from '../../../src/common/gaps.ts';
import { mergeTraceSync } from '../../../src/otlp/trace-merge.ts';
import { runToCompletion } from '../../../src/otlp/walk.ts';
import { limits } from '../../../src/common/limits.ts';
import type { ServiceSet } from '../../../src/otlp/services.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { isArchiveCursor, addArchivedSpans } from '../../../src/service/archive/archive-lookup.ts';
import { createLargeLookupSemaphore, type PageCursor, type TraceLookupPage } from '../../../src/service/lookup.ts';
import { FakeArchive } from '../../archive/fake-archive.ts';
import { addProvenance } from '../../archive/process/block-fixtures.ts';
import { encodeSpanFields, traceIdA, traceIdB } from '../../otlp/bytes.ts';
import { SimulatedMachine } from '../../store/simulated-machine.ts';
import { decodeTrace } from '../../../src/otlp/read-trace.ts';
import { bytesField, fixed64Field, messageField } from '../../support/protobuf-writer.ts';
import { toHeldCopyName } from '../../../src/archive/file-name.ts';
import { Visibility } from '../../../src/query/visibility.ts';

/** Encodes one span of trace A. Its name is padded to `size`. */
function encodeSpan(name: string, service = 'cart', size = 0, startNs = 1_000n): Uint8Array {
  const resource = messageField(1, [
    messageField(1, [bytesField(1, 'service.name'), messageField(2, [bytesField(1, service)])]),
  ]);
  const span = encodeSpanFields(
    bytesField(5, name.padEnd(size, '.')),
    fixed64Field(7, startNs),
    fixed64Field(8, startNs + 1_000n),
  );
  return messageField(1, [resource, messageField(2, [messageField(2, [span])])]);
}

let archive: FakeArchive;
/** Creates an archive with files for the entries 1 to 9, 10 to 19 and so on. Each file has one span of trace A. */
const createArchive = (...files: readonly Uint8Array[]): FakeArchive =>
  new FakeArchive(
    files.map((message, index) => ({
      first: 10 * index || 1,
      last: 10 * index + 9,
      firstMs: index,
      lastMs: index,
      messages: [message],
    })),
  );

beforeEach(() => {
  archive = createArchive(encodeSpan('one'), encodeSpan('two', 'payment'), encodeSpan('three'));
});

interface TestLookup {
  readonly trace: Uint8Array | null;
  readonly expiredIndexes?: readonly number[];
  readonly traceId?: Uint8Array;
  readonly services?: ServiceSet;
  readonly visibility?: Visibility;
  readonly after?: PageCursor | null;
  /** The first entry that the index covers. */
  readonly firstIndexedEntry?: number;
  /** The log starts after this entry. */
  readonly base?: number;
  /** The duration of each archive read. */
  readonly readMs?: number;
  readonly requiresAllFiles?: boolean;
}

/** Completes a lookup from the archive. `trace` is the part that was found in the log. */
function lookUp({
  trace,
  expiredIndexes = [],
  traceId = traceIdA,
  services = null,
  visibility = Visibility.forServices(services),
  after = null,
  base = 25,
  firstIndexedEntry = base + 1,
  readMs = 0,
  requiresAllFiles = false,
}: TestLookup): Promise<TraceLookupPage> {
  const { platform } = new SimulatedMachine(1);
  const largeLookupSemaphore = createLargeLookupSemaphore(platform.clock, 1);
  const page = {
    trace,
    next: null,
    base: asIndex(base),
    gaps: expiredIndexes.length > 0 ? [{ kind: 'expired' as const }] : [],
    expiredBlocks: expiredIndexes.map(asIndex),
    release: () => {},
  };
  // The machine's clock is frozen, so only archive reads advance the time.
  const clock = {
    nowMs: () => platform.clock.nowMs(),
    monotonicMs: () => readMs * archive.requests.length,
    after: () => () => undefined,
  };
  const executor = {
    ...platform.executor,
    run: async <Result>(job: Iterator<void, Result, void>) => runToCompletion(job),
  };
  return addArchivedSpans(
    page,
    { traceId, visibility, after, requiresAllFiles, firstIndexedEntry: asIndex(firstIndexedEntry) },
    { archive, clock, largeLookupSemaphore, executor },
  );
}

const listSpanNames = ({ trace }: TraceLookupPage): string[] =>
  (trace === null ? [] : decodeTrace(trace)).map(({ name }) => name.replace(/\.+$/, '')).toSorted();

const lacksArchive = ({ gaps }: TraceLookupPage): boolean => hasGap(gaps, 'archive-unreachable', 'faulty-file');

test('merges spans from three files and the log into one trace without duplicates', async () => {
  const logTrace = mergeTraceSync([encodeSpan('four'), encodeSpan('three')], traceIdA);
  const page = await lookUp({ trace: logTrace, expiredIndexes: [4, 12, 20] });
  expect(listSpanNames(page)).toEqual(['four', 'one', 'three', 'two']);
  expect(page).toMatchObject({ next: null, gaps: [], isArchived: true });
});

test('returns only the visible spans to a restricted client, or no trace if there are none', async () => {
  const logTrace = encodeSpan('four', 'payment');
  expect(listSpanNames(await lookUp({ trace: logTrace, expiredIndexes: [4], services: new Set(['payment']) }))).toEqual(
    ['four', 'two'],
  );
  expect(await lookUp({ trace: null, services: new Set(['mail']) })).toMatchObject({ trace: null, next: null });
});

test('reads no archive file if the trace is in none of them, or is still complete in the log', async () => {
  expect(await lookUp({ trace: null, traceId: traceIdB })).toMatchObject({ trace: null });
  expect(listSpanNames(await lookUp({ trace: encodeSpan('four'), firstIndexedEntry: 1 }))).toEqual(['four']);
  expect(archive.requests).toEqual([]);
});

test('reads the archive for entries that the index no longer covers', async () => {
  const trace = encodeSpan('four');
  expect(listSpanNames(await lookUp({ trace }))).toEqual(['four', 'one', 'three', 'two']);
  // The index covers the entries after 12, and shows that none of them has the trace.
  expect(listSpanNames(await lookUp({ trace, firstIndexedEntry: 13 }))).toEqual(['four', 'one', 'two']);
  archive.isDown = true;
  expect(await lookUp({ trace })).toMatchObject({ gaps: [{ kind: 'archive-unreachable' }] });
});

test('reports spans that expired before archiving started as expired', async () => {
  archive = new FakeArchive([{ first: 10, last: 19, firstMs: 1, lastMs: 1, messages: [encodeSpan('two')] }]);
  expect(await lookUp({ trace: encodeSpan('four'), expiredIndexes: [4, 12] })).toMatchObject({
    gaps: [{ kind: 'expired' }],
  });
  expect(await lookUp({ trace: encodeSpan('four'), expiredIndexes: [12] })).toMatchObject({ gaps: [] });
});

test('while the archive is down, marks a trace as partial, and fails instead of reporting it as not found', async () => {
  archive.isDown = true;
  const partial = await lookUp({ trace: encodeSpan('four'), expiredIndexes: [4] });
  expect([listSpanNames(partial), lacksArchive(partial)]).toEqual([['four'], true]);
  await expect(lookUp({ trace: null })).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringContaining('the bucket cannot be reached') as string,
  });
});

test('marks a trace as partial only if an unindexed file could contain more of it', async () => {
  const [first, ...others] = archive.archivedFiles as readonly [ArchivedFile, ...ArchivedFile[]];
  const locateInFiles = archive.locateTrace.bind(archive);
  archive.locateTrace = async (id) => {
    throw new UnindexedFilesError(new Error('the disk is full'), await locateInFiles(id, [first]), others);
  };
  // Spans from indexed files are still returned.
  const partial = await lookUp({ trace: encodeSpan('four') });
  expect([listSpanNames(partial), lacksArchive(partial)]).toEqual([['four', 'one'], true]);
  await expect(lookUp({ trace: null, traceId: traceIdB })).rejects.toMatchObject({ code: 'unavailable' });

  archive.locateTrace = () => Promise.reject(new UnindexedFilesError(new Error('the disk is full'), [], others));
  const twoHoursNs = 7_200_000_000_000n;
  const complete = await lookUp({ trace: encodeSpan('four', 'cart', 0, twoHoursNs) });
  expect([listSpanNames(complete), lacksArchive(complete)]).toEqual([['four'], false]);
  expect(await lookUp({ trace: encodeSpan('four') })).toMatchObject({ gaps: [{ kind: 'archive-unreachable' }] });
});

test.each([
  [
    'is unindexed',
    (files: readonly ArchivedFile[]) => new UnindexedFilesError(new Error('the disk is full'), [], files),
  ],
  ['cannot be checked', () => new Error('the index is unavailable')],
])('if all files are required, marks a trace as partial when a file older than its root %s', async (_, createError) => {
  archive.locateTrace = (_traceId, files) => Promise.reject(createError(files));
  const trace = encodeSpan('four', 'cart', 0, 7_200_000_000_000n);
  expect(lacksArchive(await lookUp({ trace }))).toBe(false);
  expect(lacksArchive(await lookUp({ trace, requiresAllFiles: true }))).toBe(true);
});

test.each([
  ['the trace', traceIdA, true],
  ['another trace', traceIdB, false],
])(
  'if all files are required, an unindexed held copy affects only its own trace: a copy of %s',
  async (_, heldId, expected) => {
    const name = toHeldCopyName('keep=1d/date=2026-12-17/687f40c2-1-2', Buffer.from(heldId).toString('hex'));
    const file = { ...archive.archivedFiles[0], name } as ArchivedFile;
    archive.locateTrace = () => Promise.reject(new UnindexedFilesError(new Error('the disk is full'), [], [file]));
    const trace = encodeSpan('four', 'cart', 0, 7_200_000_000_000n);
    expect(lacksArchive(await lookUp({ trace, requiresAllFiles: true }))).toBe(expected);
  },
);

test("paginates a large trace, with the archive's pages before the log's", async () => {
  archive = createArchive(...['one', 'two', 'three'].map((name) => encodeSpan(name, 'cart', 5_000_000)));
  const names: string[] = [];
  let after: PageCursor | null = null;
  for (let pages = 0; pages < 5; pages += 1) {
    const page: TraceLookupPage = await lookUp({ trace: encodeSpan('four'), expiredIndexes: [4], after });
    names.push(...listSpanNames(page));
    page.release();
    after = page.next;
    if (after === null) break;
    expect(isArchiveCursor(after)).toBe(true);
  }
  expect(after).toBeNull();
  expect(names.toSorted()).toEqual(['four', 'one', 'three', 'two']);
});

test.each([
  ['unchanged', ['-c000000000030', '-c000000000030'], 0],
  ['purged', ['', '-c000000000030'], 1],
  ['purged again', ['-c000000000030', '-c000000000040'], 1],
  ['replaced by a held copy', ['', 'held'], 1],
])('returns every span if a file is %s between two pages', async (_, versions, shift) => {
  const spanNames = ['a', 'b', 'c', 'd', 'e'];
  const stem = 'keep=30d/date=2026-12-17/687f40c2-000000000001-000000000009';
  const [file] = archive.archivedFiles as [ArchivedFile];
  const foundNames = new Set<string>();
  let after: PageCursor | null = null;
  for (let pageCount = 0; pageCount === 0 || after !== null; pageCount += 1) {
    expect(pageCount).toBeLessThan(spanNames.length);
    const version = versions[Math.min(pageCount, 1)];
    const name = version === 'held' ? toHeldCopyName(stem, Buffer.from(traceIdA).toString('hex')) : stem + version;
    // Each span fills a row group. A rewrite removes another trace from the first one.
    const firstGroup = pageCount === 0 ? 1 : 1 - shift;
    const groups = spanNames.map((_name, position) => firstGroup + position);
    vi.spyOn(archive, 'locateTrace').mockResolvedValue([{ file: { ...file, name }, groups }]);
    vi.spyOn(archive, 'readTrace').mockImplementation(async (_traceId, locations) => {
      archive.requests.push(name);
      return locations.map(({ groups: [group = 0] }) => encodeSpan(spanNames[group - firstGroup] ?? ''));
    });
    const page = await lookUp({ trace: null, after, readMs: limits.archiveReadMs / 2 });
    for (const spanName of listSpanNames(page)) foundNames.add(spanName);
    after = page.next;
  }
  expect([...foundNames]).toEqual(spanNames);
});

test('repeats no spans if a later page omits the log records that the first page included', async () => {
  const [file] = archive.archivedFiles as [ArchivedFile];
  const range = '687f40c2-000000000001-000000000009-c000000000030';
  vi.spyOn(archive, 'locateTrace').mockResolvedValue([
    { file: { ...file, name: `keep=30d/date=2026-12-17/${range}` }, groups: [0, 1, 2] },
    { file: { ...file, name: `keep=30d/date=2026-12-17/logs-${range}` }, groups: [2] },
  ]);
  vi.spyOn(archive, 'readTrace').mockImplementation(async (_traceId, locations) => {
    archive.requests.push('read');
    return locations.map(({ groups }) => encodeSpan(`group ${groups.join()}`));
  });
  const request = { trace: null, readMs: limits.archiveReadMs / 2 };
  const first = await lookUp({ ...request, visibility: Visibility.all.select('both') });
  const second = await lookUp({ ...request, after: first.next });
  expect([first, second].map(listSpanNames)).toEqual([['group 0', 'group 1'], ['group 2']]);
});

test('paginates a trace that is spread over many files before the time limit is reached', async () => {
  const archivedNames = Array.from({ length: 9 }, (_, index) => `span ${index}`);
  archive = createArchive(...archivedNames.map((name) => encodeSpan(name)));
  const names: string[] = [];
  const pages: number[] = [];
  let after: PageCursor | null = null;
  do {
    archive.requests.length = 0;
    const page: TraceLookupPage = await lookUp({
      trace: encodeSpan('log'),
      after,
      base: 99,
      readMs: limits.archiveReadMs / 4,
    });
    names.push(...listSpanNames(page));
    pages.push(listSpanNames(page).length);
    page.release();
    after = page.next;
  } while (after !== null);
  expect(names.toSorted()).toEqual(['log', ...archivedNames]);
  expect(pages).toEqual([4, 4, 2]);
});

test('does not count invisible spans toward the page size, or report them as archived', async () => {
  archive = createArchive(...['one', 'two', 'three'].map((name) => encodeSpan(name, 'payment', 5_000_000)));
  const services = new Set(['cart']);
  const page = await lookUp({ trace: encodeSpan('four'), services });
  expect([listSpanNames(page), page.next, page.isArchived]).toEqual([['four'], null, false]);
  expect(await lookUp({ trace: null, services })).toMatchObject({ trace: null, next: null, isArchived: false });
});

test.each([
  ['a node without tenants', { services: null }],
  ['a client of another tenant', { services: null, tenants: new Set(['default', 'test']) }],
])("a tenant's archived spans do not affect a lookup by %s", async (_, access) => {
  const spans = ['one', 'two', 'three'].map((name) => encodeSpan(name, 'cart', 5_000_000));
  archive = createArchive(...spans.map((span) => addProvenance(span, { tenant: 'prod', writer: null })));
  const visibility = Visibility.forClient(access);
  const page = await lookUp({ trace: encodeSpan('four'), visibility });
  expect([listSpanNames(page), page.next, page.isArchived]).toEqual([['four'], null, false]);
  expect(await lookUp({ trace: null, visibility })).toMatchObject({ trace: null, next: null, isArchived: false });
});

test('skips and reports a corrupt file, and fails if the trace could only be in that file', async () => {
  archive.corruptFileNames.add('10');
  const partial = await lookUp({ trace: null });
  expect(listSpanNames(partial)).toEqual(['one', 'three']);
  expect(partial).toMatchObject({ gaps: [{ kind: 'faulty-file', fault: { name: 'spans/10.parquet' } }] });
  await expect(lookUp({ trace: null, services: new Set(['payment']) })).rejects.toMatchObject({
    code: 'damaged',
    details: { skippedFiles: [{ name: 'spans/10.parquet' }] },
  });
});

test('reports an unindexed file even if a filter has a false positive for another file', async () => {
  const [first, second] = archive.archivedFiles as readonly [ArchivedFile, ArchivedFile];
  const fileProblem = { name: 'spans/10.parquet', problem: 'cold', reason: '' } as const;
  const error = new UnindexedFilesError(new ArchiveFileError([fileProblem]), [{ file: first, groups: [0] }], [second]);
  archive.locateTrace = () => Promise.reject(error);
  expect(await lookUp({ trace: null })).toMatchObject({ gaps: [{ kind: 'faulty-file', fault: fileProblem }] });
  await expect(lookUp({ trace: null, traceId: traceIdB })).rejects.toMatchObject({
    details: { skippedFiles: [fileProblem] },
  });
});

test('masks the ID of a held trace in file names for a restricted client', async () => {
  const file = {
    ...archive.archivedFiles[0],
    name: `keep=hold/date=2026-12-17/687f40c2-1-2-${'a'.repeat(32)}`,
  } as ArchivedFile;
  const cause = new ArchiveFileError([{ name: `spans/${file.name}.parquet`, problem: 'missing', reason: '' }]);
  archive.locateTrace = () => Promise.reject(new UnindexedFilesError(cause, [], [file]));
  const services = new Set(['cart']);
  const masked = [{ name: 'spans/keep=hold/date=2026-12-17/687f40c2-1-2-*.parquet' }];
  expect(await lookUp({ trace: encodeSpan('four'), services })).toMatchObject({
    gaps: masked.map((fault) => ({ fault })),
  });
  await expect(lookUp({ trace: null, services })).rejects.toMatchObject({
    message: expect.not.stringContaining('aaaa') as string,
    details: { skippedFiles: masked },
  });
});

test('reports a faulty copy of a held trace only to its tenant', async () => {
  const name = toHeldCopyName('keep=1d/date=2026-12-17/687f40c2-1-2', Buffer.from(traceIdA).toString('hex'), 'prod');
  const file = { ...archive.archivedFiles[0], name } as ArchivedFile;
  const cause = new ArchiveFileError([{ name: `spans/${name}.parquet`, problem: 'missing', reason: '' }]);
  archive.locateTrace = () => Promise.reject(new UnindexedFilesError(cause, [], [file]));
  const lookUpAs = (tenant: string): Promise<TraceLookupPage> =>
    lookUp({ trace: null, visibility: Visibility.forClient({ services: null, tenants: new Set([tenant]) }) });
  await expect(lookUpAs('prod')).rejects.toBeInstanceOf(ArchiveFileError);
  expect(await lookUpAs('staging')).toMatchObject({ trace: null });
});

test('does not report a file that is rewritten during a lookup as corrupt', async () => {
  archive.corruptFileNames.add('10');
  const fileListings = [archive.archivedFiles, archive.archivedFiles.filter(({ name }) => name !== '10')];
  Object.assign(archive, { files: async () => fileListings.shift() });
  await expect(lookUp({ trace: null })).rejects.toMatchObject({ code: 'unavailable', details: {} });
});

describe.each([
  ['is read', 'readTrace', null],
  ['is read for a later page', 'readTrace', { origin: 'from-the-archive', index: asIndex(1) }],
  ['is indexed', 'locateTrace', null],
] as const)('a file that is missing when it %s', (_, step, after) => {
  const fault = { name: 'spans/10.parquet', problem: 'missing', reason: '' } as const;

  beforeEach(() => {
    archive = createArchive(encodeSpan('one'), encodeSpan('two'));
    const [, file = expect.fail('no file')] = archive.archivedFiles;
    const error = new ArchiveFileError([fault]);
    archive.locateTrace = async () => [{ file, groups: [0] }];
    archive[step] = (): Promise<never> =>
      Promise.reject(step === 'readTrace' ? error : new UnindexedFilesError(error, [], [file]));
  });

  test('is reported if the leader still lists it', async () => {
    await expect(lookUp({ trace: null, after })).rejects.toMatchObject({ details: { skippedFiles: [fault] } });
  });

  test('causes a retry if only this node still lists it', async () => {
    archive.currentFiles = async () => archive.archivedFiles.slice(0, 1);
    await expect(lookUp({ trace: null, after })).rejects.toThrow('expired or was rewritten during the read');
  });
});

test.each([
  ['has expired', 'expired', -1, [{ kind: 'expired' }]],
  ['was lost', 'lost', -1, [{ kind: 'lost' }]],
  ['has expired after the trace was copied out of it', 'expired', 0, []],
] as const)('reports the gaps of an archived trace with spans in a file that %s', async (_, reason, firstMs, gaps) => {
  const [liveFile = expect.fail('no file')] = archive.archivedFiles;
  archive.removedFiles.set('removed', { file: { ...liveFile, name: 'removed', firstMs }, reason });
  expect((await lookUp({ trace: null })).gaps).toEqual([]);
  const locateTrace = archive.locateTrace.bind(archive);
  archive.locateTrace = (traceId, files, onOtherFile?: (name: string) => void) => {
    onOtherFile?.('removed');
    return locateTrace(traceId, files);
  };
  expect((await lookUp({ trace: null })).gaps).toEqual(gaps);
});
