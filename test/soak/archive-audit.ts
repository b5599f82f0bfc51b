/**
 * Reads an archive's Parquet files as an external query engine would, and passes each row to the soak test's oracle.
 */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { zstdDecompressSync } from 'node:zlib';
import { parquetMetadata, parquetReadObjects } from 'hyparquet';
import { defaultTenant } from '../../src/common/tenants.ts';
import type { SoakRun } from './run.ts';

interface Row {
  readonly Tenant?: string;
  readonly Writer?: string;
  readonly TraceId: string;
  readonly SpanId: string;
  readonly ServiceName: string;
  readonly Timestamp: Date;
  readonly SpanName?: string;
  readonly Body?: string;
  readonly SpanAttributes?: Record<string, string>;
  readonly LogAttributes?: Record<string, string>;
}

const auditedColumns: ReadonlySet<string> = new Set<keyof Row>([
  'Tenant',
  'Writer',
  'TraceId',
  'SpanId',
  'ServiceName',
  'Timestamp',
  'SpanName',
  'Body',
  'SpanAttributes',
  'LogAttributes',
]);
const compressors = { ZSTD: (input: Uint8Array): Uint8Array => zstdDecompressSync(input) };

/**
 * `liveFileCount` is the number of files that the cluster lists. An unlisted file could hide a loss from the oracle.
 */
export async function auditArchive(run: SoakRun, liveFileCount: number): Promise<void> {
  const { archivePath } = run.deployment;
  const names = globSync('{spans,logs}/**/*.parquet', { cwd: archivePath });
  if (names.length !== liveFileCount)
    throw new Error(`the archive has ${names.length} Parquet files, but the cluster lists ${liveFileCount}`);
  for (const name of names) {
    const signal = name.startsWith('spans/') ? 'spans' : 'records';
    const file = new Uint8Array(readFileSync(join(archivePath, name))).buffer;
    const columns = [...auditedColumns.intersection(new Set(parquetMetadata(file).schema.map((field) => field.name)))];
    const rows = (await parquetReadObjects({ file, compressors, columns })) as Row[];
    for (const row of rows) {
      const item = {
        tenant: row.Tenant ?? defaultTenant,
        writer: row.Writer ?? '',
        traceId: row.TraceId,
        spanId: row.SpanId,
        service: row.ServiceName,
        text: row.SpanName ?? row.Body ?? '',
        timeMs: row.Timestamp.getTime(),
        attributes: { ...(row.SpanAttributes ?? row.LogAttributes) },
      };
      run.oracle.recordArchived(item, signal);
    }
    run.count(`archived ${signal} audited`, rows.length);
  }
}
