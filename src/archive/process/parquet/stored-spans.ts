/**
 * Reads all spans or log records of an archive file, with their exact bytes. It works on whole columns, and so avoids
 * the object per value that reading a single trace allocates (read-trace.ts).
 */
import { type Data, type RecordBatch, tableFromIPC } from 'apache-arrow';
import type * as ParquetWasm from 'parquet-wasm/esm';
import { nsPerUs } from '../../../common/units.ts';
import { isRecordScope } from '../../../otlp/logs/stored-record.ts';
import { readTenant } from '../../../otlp/provenance.ts';
import { noId, type BlockScope, ScopeTable } from '../../../store/blocks/scope-table.ts';
import type { TraceSet } from '../../../store/blocks/trace-removal.ts';
import type { FileContentKind } from '../../file-name.ts';
import { getParquetLibrary } from './parquet.ts';
import type { SpanBatch, RawSpan } from './row-groups.ts';
import { rawColumnNames, rebuildColumnNames, SpanColumns, stringColumns } from './span-columns.ts';
import { SpanRebuilder } from './span-form.ts';
import { ArrowStringColumn } from './string-column.ts';

/** Number of rows decoded at a time, in addition to those of the row group being built. */
const rowsPerBatch = 1024;

type ExcludedTraces = Pick<TraceSet, 'has'>;

/** Yields all rows of the file, or of some row groups, except those of `excludedTraces`. */
export async function* readStoredSpans(
  file: Blob,
  excludedTraces: ExcludedTraces,
  kind: FileContentKind = 'spans',
  rowGroups?: number[],
): AsyncGenerator<SpanBatch, void, undefined> {
  for await (const batch of readBatches(file, listColumns(kind), rowGroups)) yield batch.readRows(excludedTraces, kind);
}

/**
 * Visits the rows that have a scope in `scopesByRow`. The library would repeat each resource for every row, which takes
 * longer than decoding all other columns.
 */
export async function visitSelectedRows(
  file: Blob,
  kind: FileContentKind,
  scopesByRow: readonly (BlockScope | null)[],
  visit: (scope: BlockScope, raw: Uint8Array) => void,
): Promise<void> {
  const columns = listColumns(kind).filter((name) => name !== 'ResourcePart' && name !== 'ScopePart');
  let firstRow = 0;
  for await (const batch of readBatches(file, columns)) {
    let readRow: RowReader | undefined;
    for (let row = 0; row < batch.rowCount; row += 1) {
      const scope = scopesByRow[firstRow + row];
      if (scope === undefined) throw new Error('the columns of a row group differ in length');
      if (scope !== null) visit(scope, (readRow ??= batch.createRowReader(kind))(row));
    }
    firstRow += batch.rowCount;
  }
}

/** Returns the encoded span or log record in a row. */
type RowReader = (row: number) => Uint8Array;

const listColumns = (kind: FileContentKind): readonly string[] =>
  kind === 'records' ? ['TraceId', ...rawColumnNames] : rebuildColumnNames;

async function* readBatches(
  file: Blob,
  columns: readonly string[],
  rowGroups?: number[],
): AsyncGenerator<StoredBatch, void, undefined> {
  const { ParquetFile } = await getParquetLibrary();
  const parquet = await ParquetFile.fromFile(file);
  const options = { batchSize: rowsPerBatch, concurrency: 1, columns: [...columns], ...(rowGroups && { rowGroups }) };
  const batches = (await parquet.stream(options)) as unknown;
  for await (const batch of batches as AsyncIterable<ParquetWasm.RecordBatch>)
    for (const rows of tableFromIPC(batch.intoIPCStream()).batches) yield new StoredBatch(rows);
  parquet.free();
}

class StoredBatch {
  readonly #rows: RecordBatch;

  constructor(rows: RecordBatch) {
    this.#rows = rows;
  }

  get rowCount(): number {
    return this.#rows.numRows;
  }

  createRowReader(kind: FileContentKind): RowReader {
    const rawBytesColumn = this.#getStringColumn('Exact');
    if (kind === 'records') return (row) => rawBytesColumn.at(row);
    const columns = new SpanColumns();
    for (const [name, field] of stringColumns) wrapStrings(columns[field], this.#getColumn(name));
    const attributes = this.#getColumn('SpanAttributes');
    const [keys, values] = (attributes.children[0] as Data).children as [Data, Data];
    columns.attributes.lists.offsets = attributes.valueOffsets as Int32Array<ArrayBuffer>;
    wrapStrings(columns.attributes.keys, keys);
    wrapStrings(columns.attributes.values, values);
    const micros = this.#getColumn('Timestamp').values as BigInt64Array;
    const remainderNanos = this.#getColumn('StartNanos').values as Int32Array;
    const durations = this.#getColumn('Duration').values as BigInt64Array;
    columns.start.valuesNs = new BigUint64Array(micros.length);
    columns.duration.valuesNs = new BigUint64Array(
      durations.buffer as ArrayBuffer,
      durations.byteOffset,
      durations.length,
    );
    const formColumn = this.#getStringColumn('Form');
    const rebuilder = new SpanRebuilder();
    return (row) => {
      const form = formColumn.at(row).toString('latin1');
      if (form === '') return rawBytesColumn.at(row);
      columns.start.valuesNs[row] = (micros[row] ?? 0n) * nsPerUs + BigInt(remainderNanos[row] ?? 0);
      return Buffer.from(rebuilder.rebuild(form, columns, row));
    };
  }

  #getColumn(name: string): Data {
    const index = this.#rows.schema.fields.findIndex((field) => field.name === name);
    const column = this.#rows.data.children[index];
    if (column === undefined) throw new Error(`Parquet file has no column ${name}`);
    return column;
  }

  #getStringColumn(name: string): ArrowStringColumn {
    const column = new ArrowStringColumn();
    wrapStrings(column, this.#getColumn(name));
    return column;
  }

  *readRows(excludedTraces: ExcludedTraces, kind: FileContentKind): Generator<RawSpan, void, undefined> {
    const traceIds = this.#getStringColumn('TraceId');
    const [resourceColumn, scopeColumn] = [this.#getStringColumn('ResourcePart'), this.#getStringColumn('ScopePart')];
    const readRow = this.createRowReader(kind);
    const scopeTable = new ScopeTable();
    const traceId = Buffer.alloc(16);
    for (let row = 0; row < this.#rows.numRows; row += 1) {
      traceId.write(traceIds.at(row).toString('latin1'), 'hex');
      const rowScope: BlockScope = { resourceBytes: resourceColumn.at(row), scopeBytes: scopeColumn.at(row) };
      if (excludedTraces.has(traceId, 0, readTenant(rowScope))) continue;
      const existingIndex = scopeTable.find(rowScope);
      // An operator may have accepted the wrong file.
      if (isRecordScope(rowScope) !== (kind === 'records'))
        throw new Error(`the file contains rows that are not ${kind === 'records' ? 'log records' : 'spans'}`);
      const raw = readRow(row);
      const scopeIndex = existingIndex === noId ? scopeTable.add(rowScope) : existingIndex;
      yield { raw, start: 0, end: raw.length, scope: scopeIndex, scopes: scopeTable.scopes };
    }
  }
}

const wrapStrings = (column: ArrowStringColumn, { values, valueOffsets, length }: Data): void =>
  column.wrap(values as Uint8Array, valueOffsets as Int32Array, length);
