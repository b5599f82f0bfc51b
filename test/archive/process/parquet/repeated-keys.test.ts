/** A span with a repeated attribute key can be queried, matches each of its values, and is read back unchanged. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { runDuckDbQuery } from '../../../../src/archive/process/duckdb.ts';
import { writeParquetFile } from '../../../../src/archive/process/parquet/file-writer.ts';
import { readTraceFromFile } from '../../../../src/archive/process/parquet/read-trace.ts';
import { AttributeColumn } from '../../../../src/archive/process/parquet/string-column.ts';
import { buildSpanSql } from '../../../../src/archive/span-sql.ts';
import { mergeTraceSync } from '../../../../src/otlp/trace-merge.ts';
import { encodeSpansAsExport, encodeSpanFields, traceIdA } from '../../../otlp/bytes.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { bytesField, messageField } from '../../../support/protobuf-writer.ts';
import { buildBlock, toSpanBatches } from '../block-fixtures.ts';
import { allTime } from '../../../../src/query/time/time-range.ts';

const attribute = (field: number, key: string, value: string): Buffer =>
  messageField(field, [bytesField(1, key), messageField(2, [bytesField(1, value)])]);

test('the attribute maps of a file have unique keys, and lose no value', async () => {
  const directory = createTestDirectory('repeated-keys');
  const path = join(directory, 'file.parquet');
  const event = messageField(11, [attribute(3, 'user', 'eve'), attribute(3, 'user', 'fay')]);
  const request = encodeSpansAsExport(
    encodeSpanFields(attribute(9, 'user', 'ada'), attribute(9, 'user', 'bob'), attribute(9, 'user#2', 'cy'), event),
  );
  await writeParquetFile(path, toSpanBatches([buildBlock(request)]), { maxGroupSpans: 10 });

  const timeRange = { fromNs: 0n, toNs: 2n ** 64n - 1n };
  const predicates = ['ada', 'bob', 'fay', 'nobody'].map((text) =>
    buildSpanSql({ kind: 'attribute', key: 'user', test: { kind: 'equals', text, isString: true } }, timeRange),
  );
  const keys = ['SpanAttributes', 'Events[1].Attributes'].map((column) => `array_to_string(map_keys(${column}), ' ')`);
  const sql = `SELECT ${[...keys, ...predicates].join(', ')} FROM '${path}'`;
  expect(await runDuckDbQuery({ executablePath: null, sql, directory, signal: new AbortController().signal })).toEqual([
    ['"user user#3 user#2"', '"user user#2"', 'true', 'true', 'true', 'false'],
  ]);

  const { buffer } = new Uint8Array(readFileSync(path));
  const stored = await readTraceFromFile(
    { byteLength: buffer.byteLength, slice: async (from, to) => buffer.slice(from, to) },
    traceIdA,
    [0],
  );
  expect(mergeTraceSync([stored ?? Buffer.alloc(0)], traceIdA)).toEqual(mergeTraceSync([request], traceIdA));
});

test.each([1, 31, 32, 1_000])('renames a duplicate of the first key in a row with %i distinct keys', (keyCount) => {
  const column = new AttributeColumn();
  for (let key = 0; key <= keyCount; key += 1) column.keys.addString(`k${key % keyCount}`);
  column.endRow();
  column.makeKeysUnique();
  expect(String(column.keys.at(keyCount))).toBe('k0#2');
});

test('an error of the bundled DuckDB is reported with its reason', async () => {
  const query = {
    executablePath: null,
    sql: 'SELECT no_such_column',
    directory: createTestDirectory('duckdb'),
    signal: new AbortController().signal,
  };
  await expect(runDuckDbQuery(query)).rejects.toThrow(/archive search failed in DuckDB.*no_such_column/);
});

test.each([
  ['span-kind', Buffer.of(0x30, 6)],
  ['status', messageField(15, [Buffer.of(0x18, 5)])],
] as const)('a query that excludes %s 0 matches a span whose enum value is unknown', async (kind, field) => {
  const directory = createTestDirectory(`unknown-${kind}`);
  const path = join(directory, 'file.parquet');
  await writeParquetFile(path, toSpanBatches([buildBlock(encodeSpansAsExport(encodeSpanFields(field)))]));
  const where = buildSpanSql({ kind: 'not', operands: { kind, value: 0 } }, { fromNs: 0n, toNs: 2n ** 64n - 1n });
  const sql = `SELECT count(*) FROM '${path}' WHERE ${where}`;
  const { signal } = new AbortController();
  expect(await runDuckDbQuery({ executablePath: null, sql, directory, signal })).toEqual([['1']]);
});

const toMap = (...values: Buffer[]): Buffer =>
  messageField(
    6,
    values.map((value) => messageField(1, [bytesField(1, 'to'), messageField(2, [value])])),
  );

test('a condition matches the earlier entry of a repeated map key, for every type, depth and owner', async () => {
  const double = Buffer.alloc(9, 0x21);
  double.writeDoubleLE(8000, 1);
  const valuesByText = {
    'ada@example.com': bytesField(1, 'ada@example.com'),
    4711: Buffer.of(0x18, 0xe7, 0x24),
    // A padded varint.
    4712: Buffer.of(0x18, 0xe8, 0xa4, 0),
    8000: double,
    true: Buffer.of(0x10, 1),
  };
  const map = toMap(...Object.values(valuesByText), bytesField(1, 'last'));
  const encode = (field: number, key: string, value = map): Buffer =>
    messageField(field, [bytesField(1, key), messageField(2, [value])]);
  const span = encodeSpanFields(
    encode(9, 'span'),
    encode(9, 'nested', messageField(5, [messageField(1, [toMap(map)])])),
    messageField(11, [encode(3, 'event')]),
    messageField(13, [encode(4, 'link')]),
  );
  const request = messageField(1, [
    messageField(1, [encode(1, 'resource')]),
    messageField(2, [messageField(2, [span].flat())]),
  ]);
  const directory = createTestDirectory('repeated-entries');
  const path = join(directory, 'file.parquet');
  await writeParquetFile(path, toSpanBatches([buildBlock(request)]));

  const cases = ['span', 'nested', 'event', 'link', 'resource']
    .flatMap((key) => [key, `${key}.to`])
    .flatMap((key) => [...Object.keys(valuesByText), 'nobody', '99999'].map((text) => ({ key, text })));
  const predicates = cases.map(({ key, text }) =>
    buildSpanSql({ kind: 'attribute', key, test: { kind: 'equals', text, isString: false } }, allTime),
  );
  const sql = `SELECT ${predicates.join(', ')} FROM '${path}'`;
  const [row = []] = await runDuckDbQuery({
    executablePath: null,
    sql,
    directory,
    signal: new AbortController().signal,
  });
  expect(cases.filter((_, column) => row[column] === 'true')).toEqual(cases.filter(({ text }) => text in valuesByText));
});
