/**
 * Runs every reader of archive files against every kind of fault. No reader may return or rewrite bytes that differ
 * from the checksums in the log.
 */
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { type ArchiveEvent, type FileProblem, listSkippedFiles } from '../../../src/common/archive-faults.ts';
import { toFilterKey, toParquetKey, parseHeldTraceId } from '../../../src/archive/file-name.ts';
import { FilterReader } from '../../../src/archive/filter-file.ts';
import { digestBlockSizeBytes } from '../../../src/object-store/block-digests.ts';
import type { BucketStore } from '../../../src/object-store/bucket-store.ts';
import { purgeFile } from '../../../src/archive/process/purge-file.ts';
import { DirectoryStore } from '../../../src/object-store/directory-store.ts';
import { FileReader } from '../../../src/archive/process/file-reader.ts';
import { writeParquetFile, type WrittenFile } from '../../../src/archive/process/parquet/file-writer.ts';
import { copyHeldTraces } from '../../../src/archive/process/held-copies.ts';
import { storeFile, writeRangeFiles } from '../../../src/archive/process/range-writer.ts';
import { type RecordedObject, VerifyingReader } from '../../../src/archive/process/verifying-reader.ts';
import { fullSha256 } from '../../../src/platform/digest.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { writeFakeDuckDb } from '../../support/archived-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { type SmallExport, createSmallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { buildBlock, toSpanBatches, toAsyncIterable } from './block-fixtures.ts';
import { createErrorResponse, MockBucket } from '../../object-store/mock-bucket.ts';

const scratch = createTestDirectory('verified-files', afterAll);
const duckdb = join(scratch, 'duckdb');
const random = new SeededRandom(47);
const [first, second, third] = [2, 3, 4].map((spans) => createSmallExport(random, { spans })) as [
  SmallExport,
  SmallExport,
  SmallExport,
];
const getTraceId = ({ traceId }: SmallExport): Buffer => Buffer.from(traceId, 'hex');
const bucket = new MockBucket();
let store: BucketStore;
/** `file` contains the first two traces, and `otherFile` the third. */
let file: ArchivedFile;
let otherFile: ArchivedFile;
let intact: MockBucket['versions'];
let events: ArchiveEvent[];

async function write(index: number, traces: readonly SmallExport[]): Promise<ArchivedFile> {
  const payload = buildBlock(Buffer.concat(traces.map(({ body }) => body)));
  const entry = { index: asIndex(index), kind: 'block', timeMs: 1_797_516_000_000, payload } as const;
  const range = { epoch: '687f40c2', first: entry.index, last: entry.index, keep: [], cleanTo: asIndex(0) };
  const files = await writeRangeFiles(store, realCodec, {
    ...range,
    proofs: true,
    entries: () => toAsyncIterable([entry]),
  });
  return files[0] as ArchivedFile;
}

beforeAll(async () => {
  store = await bucket.listen(scratch);
  writeFakeDuckDb(duckdb, [third.traceId]);
  [file, otherFile] = [await write(1, [first, second]), await write(2, [third])];
  intact = bucket.versions;
});
afterAll(() => bucket.close());
beforeEach(() => {
  bucket.versions = [...intact];
  bucket.override = () => null;
  events = [];
});

const open = (digestDirectory?: string): VerifyingReader =>
  new VerifyingReader(store, { listener: (event) => events.push(event), ...(digestDirectory && { digestDirectory }) });
const createReader = (verifyingReader: VerifyingReader): FileReader =>
  new FileReader({ verifyingReader, duckdb, scratchDirectory: scratch });
const listReportedFaults = (): unknown[] =>
  events.flatMap((event) => (event.kind === 'checked' ? (event.fault ?? []) : []));
const getStored = (key: string): Buffer => bucket.get(key) ?? Buffer.alloc(0);
const flipBit = (bytes: Buffer, offset: number): Buffer =>
  Buffer.from(bytes.map((byte, n) => (n === offset ? byte ^ 1 : byte)));
const rejectWith = (status: number, code: string) => (key: string) => {
  bucket.override = (request) => (request.key === key ? createErrorResponse(status, code) : null);
};

const corruptions: readonly { name: string; problem: FileProblem; apply: (key: string) => void }[] = [
  { name: 'has a flipped bit', problem: 'corrupt', apply: (key) => bucket.put(key, flipBit(getStored(key), 60)) },
  { name: 'is truncated', problem: 'truncated', apply: (key) => bucket.put(key, getStored(key).subarray(0, 70)) },
  { name: 'is empty', problem: 'truncated', apply: (key) => bucket.put(key, Buffer.alloc(0)) },
  {
    name: 'has an extra byte',
    problem: 'corrupt',
    apply: (key) => bucket.put(key, Buffer.concat([getStored(key), Buffer.of(0)])),
  },
  {
    name: 'is replaced by a shorter valid one',
    problem: 'truncated',
    apply: (key) => bucket.put(key, getStored(key.replace(file.name, otherFile.name))),
  },
  { name: 'is missing', problem: 'missing', apply: (key) => bucket.put(key, null) },
  { name: 'is in cold storage', problem: 'cold', apply: rejectWith(403, 'InvalidObjectState') },
  { name: 'is denied by permissions', problem: 'unreadable', apply: rejectWith(403, 'AccessDenied') },
];

const deleteFirst = (files: VerifyingReader): Promise<readonly ArchivedFile[]> =>
  purgeFile(files, { file, deletedTraces: [{ traceIds: getTraceId(first) }], cleanTo: asIndex(9) });
const lookUp = (files: VerifyingReader): Promise<readonly Uint8Array[]> =>
  createReader(files).readTrace(getTraceId(first), [{ file, groups: [0] }]);
const copyHeld = (files: VerifyingReader): Promise<readonly ArchivedFile[]> =>
  copyHeldTraces(files, realCodec, file, [first]);
const search = (files: VerifyingReader): ReturnType<FileReader['findCandidates']> =>
  createReader(files).findCandidates({
    files: [file, otherFile],
    where: 'true',
    limit: 9,
    signal: new AbortController().signal,
  });

describe.each(corruptions)('a Parquet file that $name', ({ problem, apply }) => {
  const fault = (): object => ({ name: toParquetKey(file.name), problem });
  beforeEach(() => apply(toParquetKey(file.name)));

  test.for([
    ['a lookup', lookUp],
    ['a deletion', deleteFirst],
    ['the copying of a held trace', copyHeld],
  ] as const)('fails %s with an error that names the file, and nothing is written', async ([, read]) => {
    const before = bucket.versions.length;
    await expect(read(open())).rejects.toMatchObject({
      message: expect.stringContaining(toParquetKey(file.name)) as string,
      details: { skippedFiles: [fault()] },
    });
    expect(listReportedFaults()).toMatchObject([fault()]);
    expect(bucket.versions).toHaveLength(before);
    expect(readdirSync(scratch)).toEqual(['duckdb']);
  });

  test('is skipped by a search, and reported by a verification', async () => {
    expect(await search(open())).toMatchObject({ traces: [{ traceId: third.traceId }], skipped: [fault()] });
    expect([await open().verify(file), await open().verify(otherFile)]).toMatchObject([[fault()], []]);
  });

  test('may expire if its filter shows that it has no held trace', async () => {
    expect(await copyHeldTraces(open(), realCodec, file, [third])).toEqual([]);
  });
});

describe.each(corruptions)('a filter that $name', ({ problem, apply }) => {
  beforeEach(() => apply(toFilterKey(file.name)));

  test('hides no trace from lookups or holds, and is reported', async () => {
    const filter = new FilterReader(await createReader(open()).readFilterPrefix(file), 'the filter');
    const groups = [first, second, third].map((trace) =>
      filter.findGroupsWithTrace(computeFingerprint(getTraceId(trace))),
    );
    expect(groups).toEqual([[0], [0], []]);
    expect(listReportedFaults()).toMatchObject([{ name: toFilterKey(file.name), problem }]);
    // The copy needs its Merkle path, so it waits for leaves that may become readable again.
    const isTemporary = problem === 'cold' || problem === 'unreadable';
    expect(await copyHeld(open()).catch(listSkippedFiles)).toMatchObject([isTemporary ? { problem } : { spans: 2 }]);
  });

  test('never supplies unverified Merkle leaves to a proof or a deletion', async () => {
    const leaves = await createReader(open()).readLeaves(file).catch(listSkippedFiles);
    const purged = await deleteFirst(open()).catch(listSkippedFiles);
    const fault = [{ name: toFilterKey(file.name), problem }];
    if (leaves instanceof Uint8Array) expect(purged).toMatchObject([{ spans: 3, tree: file.tree }]);
    else expect(leaves).toMatchObject(fault);
    // The leaves may become readable again, so the deletion waits instead of dropping them.
    if (problem === 'cold' || problem === 'unreadable') expect(purged).toMatchObject(fault);
    else expect(purged).toMatchObject([{ spans: 3 }]);
  });
});

test('a filter that is derived from a file has the same row groups as the stored one', async () => {
  const path = await store.createTempPath();
  const blocks = [first, second, third, first].map(({ body }, counter) => buildBlock(body, counter));
  const written = (await writeParquetFile(path, toSpanBatches(blocks), { maxGroupSpans: 3 })) as WrittenFile;
  const grouped = await storeFile(store, { ...file, name: 'grouped' }, { path, written });
  const listFilterTraces = async (): Promise<(readonly [unknown, number])[]> => [
    ...new FilterReader(await createReader(open()).readFilterPrefix(grouped), 'the filter').listTraces(),
  ];
  const original = await listFilterTraces();
  expect(original.at(-1)?.[1]).toBeGreaterThan(1);
  bucket.put(toFilterKey(grouped.name), null);
  expect(await listFilterTraces()).toEqual(original);
});

test('an outage fails the whole operation, and reports no file as faulty', async () => {
  bucket.override = () => createErrorResponse(403, 'ExpiredToken');
  for (const read of [lookUp, deleteFirst, copyHeld, search]) await expect(read(open())).rejects.toThrow('expired');
  const unmounted = new VerifyingReader(new DirectoryStore(join(scratch, 'unmounted')));
  await expect(search(unmounted)).rejects.toThrow('mount its disk');
  expect(listReportedFaults()).toEqual([]);
});

describe('a file of many blocks', () => {
  const bytes = random.bytes(40 * digestBlockSizeBytes + 5);
  const object: RecordedObject = {
    key: 'spans/large.parquet',
    bytes: bytes.length,
    sha256: fullSha256(bytes).toString('hex'),
  };
  const testOffset = 33 * digestBlockSizeBytes;
  const isReadCorrect = async (files: VerifyingReader, start: number, end: number): Promise<boolean> =>
    bytes.subarray(start, end).equals(await files.read(object, start, end));
  beforeEach(() => {
    bucket.put(object.key, bytes);
    bucket.bytesServed = 0;
  });

  test('is downloaded in full only once, even across concurrent reads and processes', async () => {
    const digests = createTestDirectory('block-digests');
    const files = open(digests);
    const ranges = [
      [0, 1],
      [testOffset - 1, testOffset + 1],
      [bytes.length - 2, bytes.length],
    ] as const;
    expect(await Promise.all(ranges.map(([start, end]) => isReadCorrect(files, start, end)))).toEqual([
      true,
      true,
      true,
    ]);
    expect(await isReadCorrect(open(digests), testOffset, testOffset + 9)).toBe(true);
    expect(bucket.bytesServed).toBe(bytes.length + 4 * digestBlockSizeBytes + 5);
  });

  test('fails a read if it changes after it was verified, until it is restored', async () => {
    const files = open();
    expect(await isReadCorrect(files, testOffset, testOffset + 9)).toBe(true);
    bucket.put(object.key, flipBit(bytes, testOffset + 3));
    await expect(files.read(object, testOffset, testOffset + 9)).rejects.toMatchObject({ code: 'damaged' });
    expect(listReportedFaults()).toMatchObject([{ name: object.key, problem: 'corrupt' }]);
    bucket.put(object.key, bytes);
    await files.streamVerified(object, () => undefined);
    expect(await isReadCorrect(files, testOffset, testOffset + 9)).toBe(true);
  });

  test("is not reported as faulty if the node's cached digests are corrupt", async () => {
    const digests = createTestDirectory('block-digests');
    await open(digests).ensureVerified(object);
    for (const corruptDigests of [Buffer.alloc(41 * 32), Buffer.alloc(7)]) {
      writeFileSync(join(digests, object.sha256), corruptDigests);
      expect(await isReadCorrect(open(digests), testOffset, testOffset + 9)).toBe(true);
    }
    expect(listReportedFaults()).toEqual([]);
  });
});

// An operator can accept the current contents of a faulty file by their hash, or accept its loss with a null hash.
describe('accepting a faulty file', () => {
  const accept = (
    target: ArchivedFile,
    sha256: string | null,
    held: readonly SmallExport[],
  ): Promise<readonly ArchivedFile[]> =>
    purgeFile(open(), {
      ...{ file: target, deletedTraces: [], cleanTo: asIndex(9) },
      accepted: { sha256, heldTraces: held },
    });

  test('keeps the original Merkle tree, and is rejected if a held trace is missing', async () => {
    bucket.put(toParquetKey(file.name), getStored(toParquetKey(otherFile.name)));
    await expect(accept(file, otherFile.sha256, [second])).rejects.toThrow(`held trace ${second.traceId}`);
    expect(await accept(file, otherFile.sha256, [third])).toMatchObject([{ spans: 4, tree: file.tree }]);
  });

  test('rejects accepting its loss if it still exists or had a held trace', async () => {
    await expect(accept(file, null, [])).rejects.toThrow('has changed');
    bucket.put(toParquetKey(file.name), null);
    await expect(accept(file, null, [first])).rejects.toThrow('held trace');
    expect(await accept(file, null, [third])).toEqual([]);
  });

  test('replaces a held copy with another held copy', async () => {
    const [copy] = (await copyHeld(open())) as [ArchivedFile];
    bucket.put(toFilterKey(copy.name), null);
    const [accepted] = (await accept(copy, copy.sha256, [first])) as [ArchivedFile];
    expect([accepted.name === copy.name, parseHeldTraceId(accepted.name)]).toEqual([false, first.traceId]);
    expect(await open().verify(accepted)).toEqual([]);
  });
});
