/** Users' queries depend on the columns of archive files, so columns may only be appended. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parquetMetadata, type SchemaElement } from 'hyparquet';
import { afterAll, expect, test } from 'vitest';
import { writeParquetFile } from '../../../../src/archive/process/parquet/file-writer.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { createSmallExport } from '../../../support/otlp-workload.ts';
import { SeededRandom } from '../../../support/seeded-random.ts';
import { buildBlock, toSpanBatches } from '../block-fixtures.ts';

const directory = createTestDirectory('archive-schema', afterAll);

function formatType({ type, logical_type: logical, converted_type: converted }: SchemaElement): string {
  const unit = logical !== undefined && 'unit' in logical ? ` ${logical.unit}` : '';
  return [type, logical?.type ?? converted].filter((part) => part !== undefined).join(' ') + unit;
}

test('column names and types match those of all earlier files', async () => {
  const path = join(directory, 'one.parquet');
  await writeParquetFile(path, toSpanBatches([buildBlock(createSmallExport(new SeededRandom(1), { spans: 1 }).body)]));
  const { schema } = parquetMetadata(new Uint8Array(readFileSync(path)).buffer);
  const isColumn = ({ name }: SchemaElement): boolean => /^[A-Z]/.test(name);
  expect(schema.filter(isColumn).map((element) => `${element.name} ${formatType(element)}`)).toEqual([
    'Timestamp INT64 TIMESTAMP MICROS',
    'TraceId BYTE_ARRAY STRING',
    'SpanId BYTE_ARRAY STRING',
    'ParentSpanId BYTE_ARRAY STRING',
    'TraceState BYTE_ARRAY STRING',
    'SpanName BYTE_ARRAY STRING',
    'SpanKind BYTE_ARRAY STRING',
    'ServiceName BYTE_ARRAY STRING',
    'ResourceAttributes MAP',
    'ScopeName BYTE_ARRAY STRING',
    'ScopeVersion BYTE_ARRAY STRING',
    'SpanAttributes MAP',
    'Duration INT64',
    'StatusCode BYTE_ARRAY STRING',
    'StatusMessage BYTE_ARRAY STRING',
    'Events LIST',
    'Timestamp INT64 TIMESTAMP MICROS',
    'Name BYTE_ARRAY STRING',
    'Attributes MAP',
    'Links LIST',
    'TraceId BYTE_ARRAY STRING',
    'SpanId BYTE_ARRAY STRING',
    'TraceState BYTE_ARRAY STRING',
    'Attributes MAP',
    'StartNanos INT32',
    'Form BYTE_ARRAY STRING',
    'Exact BYTE_ARRAY',
    'ResourcePart BYTE_ARRAY',
    'ScopePart BYTE_ARRAY',
  ]);
});
