/**
 * Log records are archived in their own files, which are purged, held, swept, verified, adopted and proven like files
 * of spans.
 */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { zstdDecompressSync } from 'node:zlib';
import { parquetReadObjects } from 'hyparquet';
import { describe, expect, onTestFinished, test } from 'vitest';
import * as names from '../../../src/archive/file-name.ts';
import { inspectFile, renameFile } from '../../../src/archive/process/adopt-file.ts';
import { FileReader } from '../../../src/archive/process/file-reader.ts';
import { copyHeldTraces } from '../../../src/archive/process/held-copies.ts';
import type { ObjectStore } from '../../../src/object-store/object-store.ts';
import { listArchiveFileNames, openObjectStore } from '../../../src/archive/process/store-ownership.ts';
import { VerifyingReader } from '../../../src/archive/process/verifying-reader.ts';
import { purgeFile } from '../../../src/archive/process/purge-file.ts';
import { writeRangeFiles } from '../../../src/archive/process/range-writer.ts';
import { removeFiles } from '../../../src/archive/process/remove-files.ts';
import { buildRecordSql } from '../../../src/archive/span-sql.ts';
import { parseObjectKey, sweepOrphans } from '../../../src/archive/sweep.ts';
import { limits } from '../../../src/common/limits.ts';
import { translateLogs } from '../../../src/otlp/logs/translate-logs.ts';
import { mergeTraceSync } from '../../../src/otlp/trace-merge.ts';
import { runToCompletion } from '../../../src/otlp/walk.ts';
import { concatBytes, encodeBytesField } from '../../../src/otlp/wire.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import type { SpanCondition } from '../../../src/query/language/query.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { ArchivedFile, KeepRule } from '../../../src/store/log/archive-record.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { buildBlock, toAsyncIterable } from './block-fixtures.ts';
import { MockBucket } from '../../object-store/mock-bucket.ts';

const random = new SeededRandom(6);
const [kept, deleted] = [createSmallExport(random, { spans: 3 }), createSmallExport(random, { spans: 2 })];
const spans = Buffer.concat([kept.body, deleted.body]);
const [epoch, timeMs, spanId] = ['687f40c2', 1_797_516_000_000, '0123456789abcdef'];

const field = (number: number, ...parts: readonly (Uint8Array | string)[]): Uint8Array =>
  encodeBytesField(number, concatBytes(parts.map((part) => Buffer.from(part))));
const attribute = (number: number, key: string, value: string): Uint8Array =>
  field(number, field(1, key), field(2, field(1, value)));

/** Returns the stored form of one LogRecord with these fields, from the service `scorer`. */
function encodeStoredRecord(traceId: string, ...fields: readonly Uint8Array[]): Uint8Array {
  const record = field(2, field(9, Buffer.from(traceId, 'hex')), ...fields);
  const scope = field(1, field(1, 'library'), field(2, '1.0'));
  const logs = field(1, field(1, attribute(1, 'service.name', 'scorer')), field(2, scope, record));
  const options = { policy: 'all', limits, deletedTraces: null, receivedAtMs: timeMs } as const;
  return runToCompletion(translateLogs(logs, options)).request;
}

const keptRecord = encodeStoredRecord(
  kept.traceId,
  // Severity number 17, and the flags 0x101.
  Uint8Array.of(0x10, 17, 0x45, 1, 1, 0, 0),
  field(3, 'ERROR'),
  field(5, field(1, 'declined')),
  attribute(6, 'log.body', 'first'),
  attribute(6, 'log.body', 'second'),
  field(10, Buffer.from(spanId, 'hex')),
  field(12, 'payment.exception'),
);
const secretRecord = encodeStoredRecord(deleted.traceId, field(5, field(1, 'hunter2')));
const bareRecord = encodeStoredRecord(deleted.traceId, attribute(6, 'log.severity', 'mine'));
const mixedBlock = Buffer.concat([spans, keptRecord, secretRecord, bareRecord]);

async function archive(body: Uint8Array, keep: readonly KeepRule[] = [], bucketStore?: ObjectStore) {
  const directory = createTestDirectory('record-files');
  const store = bucketStore ?? openObjectStore(directory);
  const verifyingReader = new VerifyingReader(store);
  const entries = [{ index: asIndex(1), kind: 'block', timeMs, payload: buildBlock(body) } as const];
  const range = { epoch, first: asIndex(1), last: asIndex(9), keep, cleanTo: asIndex(0), proofs: true };
  const files = await writeRangeFiles(store, realCodec, { ...range, entries: () => toAsyncIterable(entries) });
  const reader = new FileReader({ verifyingReader, duckdb: null, scratchDirectory: join(directory, 'scratch') });
  const readTrace = async (file: ArchivedFile, traceId: string): Promise<Uint8Array> => {
    const id = Buffer.from(traceId, 'hex');
    return mergeTraceSync(await reader.readTrace(id, [{ file, groups: [0] }]), id);
  };
  const readRows = (prefix: string): Promise<Record<string, unknown>[]> =>
    Promise.all(
      globSync(join(directory, prefix, '**/*.parquet')).map((path) =>
        parquetReadObjects({
          file: new Uint8Array(readFileSync(path)).buffer,
          compressors: { ZSTD: (input: Uint8Array): Uint8Array => zstdDecompressSync(input) },
        }),
      ),
    ).then((rows) => rows.flat());
  return { store, verifyingReader, reader, files, recordFile: files.at(-1) as ArchivedFile, readTrace, readRows };
}

const expectedRecord = mergeTraceSync([keptRecord], Buffer.from(kept.traceId, 'hex'));

test("records go to logs/ with the columns of ClickHouse's otel_logs table, and do not change the file of spans", async () => {
  const { files, recordFile, readRows, readTrace } = await archive(mixedBlock);
  expect(files).toEqual([...(await archive(spans)).files, recordFile]);
  expect(names.toParquetKey(recordFile.name)).toBe(
    `logs/keep=always/date=2026-12-17/logs-${epoch}-000000000001-000000000009.parquet`,
  );
  const rows = await readRows('logs');
  expect(rows).toHaveLength(3);
  expect(rows.find(({ TraceId: id }) => id === kept.traceId)).toMatchObject({
    ...{ Timestamp: new Date(timeMs), SpanId: spanId, TraceFlags: 1, SeverityText: 'ERROR', SeverityNumber: 17 },
    ...{ ServiceName: 'scorer', Body: 'declined', ScopeName: 'library', ScopeVersion: '1.0' },
    ResourceAttributes: { 'service.name': 'scorer' },
    LogAttributes: { 'log.body': 'first', 'log.body#2': 'second' },
    EventName: 'payment.exception',
  });
  expect(rows).toContainEqual(
    expect.objectContaining({ SpanId: '', Body: '', SeverityText: '', LogAttributes: { 'log.severity': 'mine' } }),
  );
  expect(await readTrace(recordFile, kept.traceId)).toEqual(expectedRecord);
});

test('a range with only records has no file of spans', async () => {
  const { files } = await archive(keptRecord);
  expect(files.map(({ name }) => names.getContentKind(name))).toEqual(['records']);
});

test('a record is kept as long as its trace', async () => {
  const keep = [
    { service: 'small', days: 400 },
    { service: '*', days: 30 },
  ];
  const { files } = await archive(Buffer.concat([kept.body, keptRecord, secretRecord]), keep);
  expect(files.map(({ name, spans: rows }) => [names.toParquetKey(name).split('/date')[0], rows])).toEqual([
    ['logs/keep=30d', 1],
    ['spans/keep=400d', 3],
    ['logs/keep=400d', 1],
  ]);
});

test('a purge removes the records of a deleted trace, and the sweep removes the old file', async () => {
  const { store, verifyingReader, files, recordFile, readRows, readTrace } = await archive(mixedBlock);
  const task = {
    file: recordFile,
    deletedTraces: [{ traceIds: Buffer.from(deleted.traceId, 'hex') }],
    cleanTo: asIndex(12),
  };
  const [purgedFile] = (await purgeFile(verifyingReader, task)) as [ArchivedFile];
  expect(purgedFile).toMatchObject({ name: `${recordFile.name}-c000000000012`, spans: 1, tree: recordFile.tree });
  expect(JSON.stringify(await readRows('logs'))).toContain('hunter2');
  const liveNames = new Set([files[0]?.name ?? '', purgedFile.name]);
  await sweepOrphans(store, { epoch, archivedThrough: asIndex(9), latestEntryIndex: asIndex(13), liveNames });
  expect(JSON.stringify(await readRows('logs'))).not.toContain('hunter2');
  expect(await readTrace(purgedFile, kept.traceId)).toEqual(expectedRecord);
});

test('a held trace keeps its records after their file has expired', async () => {
  const { verifyingReader, files, readRows, readTrace } = await archive(mixedBlock, [{ service: '*', days: 1 }]);
  const copies: ArchivedFile[] = [];
  for (const file of files) copies.push(...(await copyHeldTraces(verifyingReader, realCodec, file, [kept])));
  await removeFiles(
    verifyingReader,
    files,
    copies.map(({ name }) => name),
  );
  expect([(await readRows('spans/keep=hold')).length, (await readRows('logs')).length]).toEqual([3, 1]);
  expect(await readTrace(copies[1] as ArchivedFile, kept.traceId)).toEqual(expectedRecord);
});

describe('in a versioned bucket', () => {
  async function archiveToBucket() {
    const bucket = new MockBucket();
    onTestFinished(() => bucket.close());
    const store = await bucket.listen(createTestDirectory('record-uploads'));
    /** Lists the key of every version and delete marker that belongs to a file of log records. */
    const listRecordVersions = (): string[] =>
      bucket.versions.flatMap(({ key }) => (key.includes('logs-') ? [key] : [])).toSorted();
    return { bucket, listRecordVersions, ...(await archive(mixedBlock, [{ service: '*', days: 1 }], store)) };
  }
  const toKeys = (name: string): string[] => [names.toFilterKey(name), names.toParquetKey(name)];

  test('the sweep after a purge leaves no version of the file that had the deleted records', async () => {
    const { store, verifyingReader, files, recordFile, readTrace, listRecordVersions } = await archiveToBucket();
    const deletedTraces = [{ traceIds: Buffer.from(deleted.traceId, 'hex') }];
    const task = { file: recordFile, deletedTraces, cleanTo: asIndex(12) };
    const [purgedFile] = (await purgeFile(verifyingReader, task)) as [ArchivedFile];
    const liveNames = new Set([files[0]?.name ?? '', purgedFile.name]);
    await sweepOrphans(store, { epoch, archivedThrough: asIndex(9), latestEntryIndex: asIndex(13), liveNames });
    expect(listRecordVersions()).toEqual(toKeys(purgedFile.name));
    expect(await readTrace(purgedFile, deleted.traceId)).toHaveLength(0);
    expect(await readTrace(purgedFile, kept.traceId)).toEqual(expectedRecord);
  });

  test('expiry leaves only the records of a held trace, and no version of an unrecorded copy', async () => {
    const { verifyingReader, recordFile, readTrace, listRecordVersions } = await archiveToBucket();
    const [copy] = (await copyHeldTraces(verifyingReader, realCodec, recordFile, [kept, deleted])) as [ArchivedFile];
    expect(await removeFiles(verifyingReader, [recordFile], [copy.name])).toBeNull();
    expect(listRecordVersions()).toEqual(toKeys(copy.name));
    expect(await readTrace(copy, kept.traceId)).toEqual(expectedRecord);
  });

  test('a take-over renames a file of records, and derives its metadata from its bytes', async () => {
    const { store, recordFile, listRecordVersions } = await archiveToBucket();
    const name = names.toAdoptedName(recordFile.name);
    await renameFile(store, recordFile.name, name);
    expect(listRecordVersions()).toEqual(toKeys(name));
    const { latestNanos, ...contents } = await inspectFile(store, name);
    expect(contents.tree).toBeDefined();
    expect(recordFile).toMatchObject(contents);
    // The timestamp column has microseconds, so the derived end of the time range is rounded up.
    expect(BigInt(latestNanos) - BigInt(recordFile.latestNanos)).toBe(999n);
  });

  test("another application's objects in logs/ are not archive files", async () => {
    const { bucket, store, files } = await archiveToBucket();
    for (const key of ['logs/keep=1d/0001.parquet', 'logs/app/logs-0001.parquet'])
      bucket.put(key, Buffer.from('other'));
    expect(await listArchiveFileNames(store, names.parquetPrefixes)).toEqual(files.map(({ name }) => name));
  });

  test.for([
    ['corrupt', (bytes: Buffer) => Buffer.from(bytes.toReversed())],
    ['missing', () => null],
  ] as const)('a %s file of records fails verification, and is not rewritten', async ([problem, damage]) => {
    const { bucket, verifyingReader, reader, files, recordFile } = await archiveToBucket();
    const verify = async (): Promise<unknown> => (await Promise.all(files.map((file) => reader.verify(file)))).flat();
    expect(await verify()).toEqual([]);
    const key = names.toParquetKey(recordFile.name);
    bucket.put(key, damage(bucket.get(key) as Buffer));
    expect(await verify()).toMatchObject([{ name: key, problem }]);
    const task = { file: recordFile, deletedTraces: [], cleanTo: asIndex(12) };
    await expect(purgeFile(verifyingReader, task)).rejects.toThrow(key);
  });
});

test('the SQL for records selects a trace by each part of a record', async () => {
  const { reader, recordFile } = await archive(mixedBlock);
  const equals = (key: string | null, text: string): SpanCondition => ({
    kind: 'attribute',
    key,
    test: { kind: 'equals', text, isString: true },
  });
  const cases: readonly (readonly [SpanCondition, readonly string[]])[] = [
    [equals('log.body', 'hunter2'), [deleted.traceId]],
    [equals('log.body', 'second'), [kept.traceId]],
    [equals(null, 'ERROR'), [kept.traceId]],
    [equals('service.name', 'scorer'), [kept.traceId, deleted.traceId]],
    [equals('user.id', 'hunter2'), []],
  ];
  for (const [condition, traceIds] of cases) {
    const where = buildRecordSql(condition, { fromNs: 0n, toNs: BigInt(recordFile.latestNanos) });
    const { signal } = new AbortController();
    const { traces } = await reader.findCandidates({ files: [recordFile], where, limit: 9, signal });
    expect(traces.map(({ traceId }) => traceId).toSorted(), where).toEqual(traceIds.toSorted());
  }
});

test.each<(name: string) => string>([
  (name) => name,
  names.toAdoptedName,
  (name) => names.toPurgedName(name, asIndex(12)),
  (name) => names.toHeldCopyName(names.toAdoptedName(name), kept.traceId),
])('derived name %# keeps the kind and range of its file', (derive) => {
  const parts = { epoch, keep: '30d', firstMs: timeMs, first: asIndex(1), last: asIndex(9), cleanTo: asIndex(0) };
  const [spanName = '', recordName = ''] = (['spans', 'records'] as const).map((kind) =>
    derive(names.formatFileName({ ...parts, kind })),
  );
  expect([spanName, recordName].map(names.getContentKind)).toEqual(['spans', 'records']);
  expect(names.parseFileRange(recordName)).toEqual(names.parseFileRange(spanName));
  expect(names.toStem(recordName)).not.toBe(names.toStem(spanName));
  expect(parseObjectKey(names.toParquetKey(recordName))).toBe(recordName);
  expect(parseObjectKey(`logs/${spanName}.parquet`)).toBeNull();
});
