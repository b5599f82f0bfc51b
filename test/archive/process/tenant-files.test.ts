/** Archive files with the `Tenant` and `Writer` columns, alone and next to files without them. */
import { createHash } from 'node:crypto';
import { openAsBlob, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { zstdDecompressSync } from 'node:zlib';
import { parquetReadObjects } from 'hyparquet';
import { describe, expect, test } from 'vitest';
import { toParquetKey } from '../../../src/archive/file-name.ts';
import { inspectFile } from '../../../src/archive/process/adopt-file.ts';
import { runDuckDbQuery } from '../../../src/archive/process/duckdb.ts';
import { FileReader } from '../../../src/archive/process/file-reader.ts';
import { copyHeldTraces } from '../../../src/archive/process/held-copies.ts';
import { openObjectStore } from '../../../src/archive/process/store-ownership.ts';
import { VerifyingReader } from '../../../src/archive/process/verifying-reader.ts';
import { writeParquetFile } from '../../../src/archive/process/parquet/file-writer.ts';
import { readStoredSpans } from '../../../src/archive/process/parquet/stored-spans.ts';
import { purgeFile } from '../../../src/archive/process/purge-file.ts';
import { writeRangeFiles } from '../../../src/archive/process/range-writer.ts';
import type { ArchiveEvent } from '../../../src/common/archive-faults.ts';
import { maxTenants } from '../../../src/common/tenants.ts';
import { parseRetentionRules } from '../../../src/config/archive-flags.ts';
import { InvalidValue } from '../../../src/config/settings.ts';
import { splitByScope } from '../../../src/otlp/logs/scoped-spans.ts';
import { readWriter } from '../../../src/otlp/provenance.ts';
import { mergeTraceSync } from '../../../src/otlp/trace-merge.ts';
import { concatBytes, encodeBytesField } from '../../../src/otlp/wire.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { everySpan, type SpanCondition } from '../../../src/query/language/query.ts';
import { allTime } from '../../../src/query/time/time-range.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { createArchiveFinder } from '../../../src/service/archive/archive-finder.ts';
import type { ArchivedFile, KeepRule } from '../../../src/store/log/archive-record.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { fixed64Field } from '../../support/protobuf-writer.ts';
import { addProvenance, buildBlock, toAsyncIterable, toSpanBatches } from './block-fixtures.ts';

const timeMs = 1_797_516_000_000;
const field = (number: number, ...parts: readonly (Uint8Array | string)[]): Uint8Array =>
  encodeBytesField(number, concatBytes(parts.map((part) => Buffer.from(part))));

/** Encodes one span. `trace` is a letter, which fills the trace ID. */
function encodeSpan(
  trace: string,
  { tenant = 'default', writer = '', service = 'cart', spanId = '12345678' } = {},
): Uint8Array {
  const resource = field(1, field(1, field(1, 'service.name'), field(2, field(1, service))));
  const startNs = BigInt(timeMs) * 1_000_000n;
  const times = [fixed64Field(7, startNs), fixed64Field(8, startNs + 1n)];
  const span = field(2, field(1, trace.repeat(16)), field(2, spanId), ...times);
  return addProvenance(field(1, resource, field(2, span)), { tenant, writer: writer === '' ? null : writer });
}

const readRows = (path: string): Promise<Record<string, unknown>[]> =>
  parquetReadObjects({
    file: new Uint8Array(readFileSync(path)).buffer,
    compressors: { ZSTD: (input: Uint8Array): Uint8Array => zstdDecompressSync(input) },
  });
const describeRow = ({ TraceId: id, Tenant: tenant = '-', Writer: writer = '-' }: Record<string, unknown>): string =>
  [Buffer.from(String(id), 'hex').toString()[0], tenant, writer].join(' ').trim();

function createArchive() {
  const directory = createTestDirectory('tenant-files');
  const store = openObjectStore(directory);
  const events: ArchiveEvent[] = [];
  const verifyingReader = new VerifyingReader(store, { listener: (event) => void events.push(event) });
  const reader = new FileReader({ verifyingReader, duckdb: null, scratchDirectory: join(directory, 'scratch') });
  const toEntries = (spans: readonly Uint8Array[]) =>
    toAsyncIterable([{ index: asIndex(1), kind: 'block', timeMs, payload: buildBlock(Buffer.concat(spans)) } as const]);
  let first = asIndex(0);
  const write = (spans: readonly Uint8Array[], keep: readonly KeepRule[] = [], adjacentSpans = spans) => {
    first = asIndex(first + 1);
    const range = { epoch: '687f40c2', first, last: first, keep, cleanTo: asIndex(0) };
    const sources = { entries: () => toEntries(spans), adjacentEntries: () => toEntries(adjacentSpans) };
    return writeRangeFiles(store, realCodec, { ...range, ...sources });
  };
  const getPath = ({ name }: ArchivedFile): string => join(directory, toParquetKey(name));
  return { directory, store, events, verifyingReader, reader, write, getPath };
}

describe('the Tenant and Writer columns', () => {
  const [anonymous, prod, withWriter] = [
    encodeSpan('a'),
    encodeSpan('b', { tenant: 'prod' }),
    encodeSpan('c', { writer: 'é' }),
  ];

  test.each([
    ['no row has a tenant or writer', [anonymous], ['a - -']],
    ['a row has a tenant', [prod], ['b prod']],
    ['a row has a writer', [withWriter], ['c default é']],
    ['only the first row group needs them', [prod, anonymous], ['b prod', 'a default']],
    ['only later row groups need them', [anonymous, prod, withWriter], ['a default', 'b prod', 'c default é']],
  ])('are consistent in all row groups, and survive a rewrite, if %s', async (_, spans, expectedRows) => {
    const directory = createTestDirectory('tenant-columns');
    const [path, copyPath] = [join(directory, 'file'), join(directory, 'copy')];
    const options = { maxGroupSpans: 1, proofs: true };
    const file = await writeParquetFile(path, toSpanBatches(spans.map((span) => buildBlock(span))), options);
    expect((await readRows(path)).map(describeRow)).toEqual(expectedRows);
    expect(file).toMatchObject({
      spans: spans.length,
      sha256: createHash('sha256').update(readFileSync(path)).digest('hex'),
    });
    expect(file?.leaves).toHaveLength(32 * spans.length);
    expect(readdirSync(directory)).toEqual(['file']);
    const rows = readStoredSpans(await openAsBlob(path), { has: () => false });
    expect(await writeParquetFile(copyPath, rows, options)).toEqual(file);
  });
});

test('the first copy of a span determines its writer, even if the other writer has an earlier row', async () => {
  const { reader, write } = createArchive();
  const [file] = (await write([
    encodeSpan('a', { writer: 'first', spanId: '22222222' }),
    encodeSpan('a', { writer: 'second', spanId: '22222222' }),
    encodeSpan('a', { writer: 'second', spanId: '11111111' }),
  ])) as [ArchivedFile];
  const traceId = Buffer.from('a'.repeat(16));
  const trace = mergeTraceSync(await reader.readTrace(traceId, [{ file, groups: [0] }]), traceId);
  const spanCounts = Array.from(splitByScope(trace), ({ scope, spans }) => [readWriter(scope), spans.length]);
  expect(Object.fromEntries(spanCounts)).toEqual({ first: 1, second: 1 });
});

test.each([
  ['default', ['a prod shop']],
  ['prod', ['a - -']],
])(
  "deleting a trace in %s keeps the other tenant's rows, and drops the Tenant and Writer columns if they are unused",
  async (tenant, rows) => {
    const { verifyingReader, reader, write, getPath } = createArchive();
    const [file] = (await write([encodeSpan('a'), encodeSpan('a', { tenant: 'prod', writer: 'shop' })])) as [
      ArchivedFile,
    ];
    const deletedTraces = [{ ...(tenant !== 'default' && { tenant }), traceIds: Buffer.from('a'.repeat(16)) }];
    const [purged] = (await purgeFile(verifyingReader, { file, deletedTraces, cleanTo: asIndex(9) })) as [ArchivedFile];
    expect((await readRows(getPath(purged))).map(describeRow)).toEqual(rows);
    expect(await reader.verify(purged)).toEqual([]);
  },
);

describe('search', () => {
  const equals = (kind: 'tenant' | 'writer', text: string): SpanCondition => ({ kind, test: { kind: 'equals', text } });
  const manyTenants = ['prod', ...Array.from({ length: maxTenants - 1 }, (_, index) => `t${index}`)];

  test("selects only the client's tenants, in files with and without the columns", async () => {
    const { reader, write } = createArchive();
    const oldFiles = await write([encodeSpan('a')]);
    const files = [
      ...oldFiles,
      ...(await write([
        encodeSpan('b', { writer: 'shop' }),
        encodeSpan('c', { tenant: 'prod', writer: 'shop' }),
        encodeSpan('d', { tenant: 'test' }),
      ])),
    ];
    const cases: readonly (readonly [readonly ArchivedFile[], string[] | null, SpanCondition, string])[] = [
      [files, ['default'], everySpan, 'ab'],
      [files, manyTenants, { kind: 'or', operands: manyTenants.map((name) => equals('tenant', name)) }, 'c'],
      [files, ['default', 'test'], { kind: 'not', operands: equals('writer', 'shop') }, 'ad'],
      [files, null, equals('writer', 'shop'), 'bc'],
      [files, null, { kind: 'tenant-set', tenants: new Set(['default', ...manyTenants]) }, 'abc'],
      [files, null, { kind: 'tenant-set', tenants: new Set() }, ''],
      [oldFiles, ['prod'], everySpan, ''],
    ];
    for (const [searchedFiles, tenants, condition, expected] of cases) {
      const context = { files: searchedFiles, tenants: tenants && new Set(tenants), reader, skipped: new Map() };
      const find = createArchiveFinder(context, new AbortController().signal);
      const found: string[] = [];
      for await (const { traces } of find(condition, allTime)) found.push(...traces.map(({ id }) => id.charAt(0)));
      expect(found.toSorted().join('')).toBe(expected);
    }
  });
});

describe('verification', () => {
  test('passes files with and without the columns', async () => {
    const { reader, write } = createArchive();
    for (const spans of [[encodeSpan('a')], [encodeSpan('a'), encodeSpan('b', { tenant: 'prod', writer: 'é' })]])
      for (const file of await write(spans)) expect(await reader.verify(file)).toEqual([]);
  });

  test.each([
    ["* REPLACE ('test' AS Tenant)", 'Tenant'],
    ["* REPLACE ('' AS Writer)", 'Writer'],
    ['* EXCLUDE (Tenant, Writer)', 'Tenant'],
    ['* EXCLUDE (ResourcePart)', 'ResourcePart'],
  ])('reports an adopted file that was rewritten with SELECT %s', async (selectList, column) => {
    const { directory, store, events, reader, write, getPath } = createArchive();
    const [original] = (await write([encodeSpan('a', { tenant: 'prod', writer: 'shop' })])) as [ArchivedFile];
    // `runDuckDbQuery` wraps the SQL in `COPY (...)`. This SQL closes that statement early to overwrite the file, and
    // opens a dummy one for the rest of the wrapper.
    const source = `read_parquet('${getPath(original)}', hive_partitioning = false)`;
    const sql = `SELECT ${selectList} FROM ${source}) TO '${getPath(original)}' (FORMAT parquet, COMPRESSION zstd); COPY (SELECT 1`;
    await runDuckDbQuery({ executablePath: null, sql, directory, signal: new AbortController().signal });
    const file = { ...original, ...(await inspectFile(store, original.name)) };
    const fault = {
      name: toParquetKey(file.name),
      problem: 'corrupt',
      reason: expect.stringContaining(`${column} column`),
    };
    expect(await reader.verify(file)).toEqual([fault]);
    // The matching hash must not clear the alert during a recheck.
    events.length = 0;
    await reader.verify(file);
    expect(events).not.toContainEqual({ kind: 'checked', name: fault.name, fault: null });
  });
});

describe('retention', () => {
  async function listRowsByPeriod(rules: string, spans: readonly Uint8Array[], adjacentSpans = spans) {
    const { write, getPath } = createArchive();
    const files = await write(spans, parseRetentionRules(rules) as KeepRule[], adjacentSpans);
    const entries = files.map(async (file) => [
      file.name.split('/')[0],
      (await readRows(getPath(file))).map(describeRow).toSorted(),
    ]);
    return Object.fromEntries(await Promise.all(entries)) as unknown;
  }

  test("a tenant's rules take precedence over the rules for all tenants", async () => {
    const spans = ['default', 'prod', 'test'].flatMap((tenant) => [
      encodeSpan('a', { tenant, writer: 'w', service: 'payment' }),
      encodeSpan('b', { tenant, writer: 'w' }),
    ]);
    expect(await listRowsByPeriod('payment=400d,*=7d@test,cart=90d@prod', spans)).toEqual({
      'keep=7d': ['a test w', 'b test w'],
      'keep=90d': ['b prod w'],
      'keep=400d': ['a default w', 'a prod w'],
      'keep=always': ['b default w'],
    });
  });

  test.each(['range', 'adjacent blocks'])(
    'a span in the %s extends the retention of its trace only in its own tenant',
    async (source) => {
      const spans = ['prod', 'test'].map((tenant) => encodeSpan('a', { tenant }));
      const payment = encodeSpan('a', { tenant: 'prod', service: 'payment' });
      const rangeSpans = source === 'range' ? [...spans, payment] : spans;
      expect(await listRowsByPeriod('payment=400d,*=30d', rangeSpans, [payment])).toEqual({
        'keep=30d': ['a test'],
        'keep=400d': source === 'range' ? ['a prod', 'a prod'] : ['a prod'],
      });
    },
  );

  test('a held trace is copied out of an expiring file with its tenant and writer', async () => {
    const { verifyingReader, write, getPath } = createArchive();
    const spans = ['prod', 'test', 'dev'].map((tenant) => encodeSpan('a', { tenant, writer: 'w' }));
    const files = await write(spans, parseRetentionRules('*=7d@test,*=7d@dev') as KeepRule[]);
    const expiringFile = files.find(({ name }) => name.startsWith('keep=7d/')) as ArchivedFile;
    const holds = ['prod', 'test'].map((tenant) => ({ traceId: '61'.repeat(16), tenant }));
    const copies = await copyHeldTraces(verifyingReader, realCodec, expiringFile, holds);
    const rows = await Promise.all(copies.map((copy) => readRows(getPath(copy))));
    expect(rows.flat().map(describeRow)).toEqual(['a test w']);
  });

  test.each([
    ['a@b/c:d=e=1d', [{ service: 'a@b/c:d=e', days: 1 }]],
    [
      '*=1d, * = 2d @ prod',
      [
        { service: '*', days: 1 },
        { service: '*', days: 2, tenant: 'prod' },
      ],
    ],
    [
      'payment=400d\naudit=400d,\n*=30d',
      [
        { service: 'payment', days: 400 },
        { service: 'audit', days: 400 },
        { service: '*', days: 30 },
      ],
    ],
    [
      '- a=2d\n- "*=1d"',
      [
        { service: 'a', days: 2 },
        { service: '*', days: 1 },
      ],
    ],
    ['my shop=1d', [{ service: 'my shop', days: 1 }]],
    ['a@b=1d@default', [{ service: 'a@b', days: 1, tenant: 'default' }]],
  ])('parses the --archive-keep value %s', (text, rules) => expect(parseRetentionRules(text)).toStrictEqual(rules));

  test.each([
    '*=1d@',
    '*=1d@*',
    '*=1d@a|b',
    '*=1d@a@b',
    '*=@a',
    '=1d@a',
    '*=1d@a,*=2d@a',
    '*=1d,*=2d',
    'a=9d b=1d',
    'a=9d;b=1d',
    'a=9d@x b=1d',
  ])('rejects the --archive-keep value %s', (text) => expect(parseRetentionRules(text)).toBeInstanceOf(InvalidValue));
});
