/**
 * The `Tenant` and `Writer` columns, which repeat the provenance in `ResourcePart` (the encoded resource) for query
 * engines. Nodes use them only to select the candidates of a search; `ResourcePart` alone determines who may read a
 * row.
 *
 * A file has both columns if any of its rows has a writer, or a tenant other than the default one. Otherwise it has
 * neither.
 */
import { type FileMetaData, parquetMetadataAsync, parquetReadObjects } from 'hyparquet';
import { defaultTenant } from '../../../common/tenants.ts';
import { MiB } from '../../../common/units.ts';
import { readProvenance, withoutProvenance } from '../../../otlp/provenance.ts';
import { compressors, type FileBytes } from './file-bytes.ts';
import type { RowGroup } from './row-groups.ts';

const columnNames = ['Tenant', 'Writer'];
/** The approximate size of the batches in which rows are decoded, because every row can repeat a large resource. */
const targetBatchBytes = 16 * MiB;

/** A SQL select list that supplies the columns for a file without them. */
export const defaultProvenanceSql = `'${defaultTenant}' AS Tenant, '' AS Writer`;

/** Compares by identity: `withoutProvenance` returns its argument if there is nothing to remove. */
export const needsProvenanceColumns = ({ scopes }: RowGroup): boolean =>
  scopes.some(({ resourceBytes }) => withoutProvenance(resourceBytes) !== resourceBytes);

const hasColumn = ({ schema }: FileMetaData, column: string): boolean => schema.some(({ name }) => name === column);

export const hasProvenanceColumns = (metadata: FileMetaData): boolean =>
  columnNames.every((column) => hasColumn(metadata, column));

interface ProvenanceRow {
  readonly ResourcePart: Uint8Array;
  readonly Tenant?: string;
  readonly Writer?: string;
}

/**
 * Describes the first row whose columns disagree with its `ResourcePart`, or returns null if there is none. The
 * description omits tenant and writer names, because clients of other tenants can see it. Rejects only on a read error;
 * a decoding error is reported as a mismatch.
 */
export async function findProvenanceMismatch(file: FileBytes): Promise<string | null> {
  const readErrors: unknown[] = [];
  const slice: FileBytes['slice'] = (start, end) =>
    file.slice(start, end).catch((error: unknown) => {
      readErrors.push(error);
      throw error;
    });
  return checkRows({ byteLength: file.byteLength, slice }).catch(() => {
    if (readErrors.length > 0) throw readErrors[0];
    return 'its Tenant, Writer or ResourcePart column cannot be decoded';
  });
}

async function checkRows(file: FileBytes): Promise<string | null> {
  const metadata = await parquetMetadataAsync(file);
  const columns = ['ResourcePart', ...columnNames.filter((column) => hasColumn(metadata, column))];
  const options = { file, metadata, columns, compressors, utf8: false, useOffsetIndex: true };
  for (const range of splitRows(metadata)) {
    const rows = (await parquetReadObjects({ ...options, ...range })) as unknown as ProvenanceRow[];
    for (const [index, row] of rows.entries()) {
      const column = findMismatchedColumn(row);
      if (column !== null)
        return `its ${column} column disagrees with ResourcePart in row ${range.rowStart + index + 1}`;
    }
  }
  return null;
}

function* splitRows({ row_groups: groups }: FileMetaData): Generator<{ rowStart: number; rowEnd: number }, void, void> {
  let groupStart = 0;
  for (const { num_rows: rowCount, total_byte_size: bytes } of groups) {
    const groupEnd = groupStart + Number(rowCount);
    const rowsPerBatch = Math.ceil(Number(rowCount) / Math.max(1, Math.round(Number(bytes) / targetBatchBytes)));
    for (let rowStart = groupStart; rowStart < groupEnd; rowStart += rowsPerBatch)
      yield { rowStart, rowEnd: Math.min(groupEnd, rowStart + rowsPerBatch) };
    groupStart = groupEnd;
  }
}

function findMismatchedColumn({ ResourcePart, Tenant = defaultTenant, Writer = '' }: ProvenanceRow): string | null {
  const { tenant, writer } = readProvenance({ resourceBytes: ResourcePart });
  if (Tenant !== tenant) return 'Tenant';
  return Writer === (writer ?? '') ? null : 'Writer';
}
