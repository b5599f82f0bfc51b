/**
 * Reads the spans of a Parquet file of the archive again, with the very bytes that clients sent. It reads whole columns, so it needs no
 * object for each value, as reading one trace does (read-trace.ts).
 */
import { type Data, type RecordBatch, tableFromIPC } from 'apache-arrow';
import type * as ParquetWasm from 'parquet-wasm/esm';
import { nsPerUs } from '../../../common/units.ts';
import { none, type Scope, ScopeTable } from '../../../store/blocks/scope-table.ts';
import type { TombstoneSet } from '../../../store/tombstone-set.ts';
import { parquetLibrary } from './parquet.ts';
import type { Piece, PlacedSpan } from './row-groups.ts';
import { SpanColumns } from './span-columns.ts';
import { SpanRebuilder } from './span-form.ts';
import { TextColumn } from './text-column.ts';

/** Rows that are in memory at a time, beside those of the new row group. */
const batchRows = 1024;

/** Columns of text, by their names in the file. */
const texts = {
  TraceId: 'traceId',
  SpanId: 'spanId',
  ParentSpanId: 'parentSpanId',
  TraceState: 'traceState',
  SpanName: 'name',
  SpanKind: 'kind',
  StatusCode: 'statusCode',
  StatusMessage: 'statusMessage',
} as const;
const others = ['Timestamp', 'StartNanos', 'Duration', 'SpanAttributes', 'Form', 'Exact', 'ResourcePart', 'ScopePart'];

/** All spans of the file but those of the traces `without`. */
export async function* storedSpans(
  file: Blob,
  without: Pick<TombstoneSet, 'has'>,
): AsyncGenerator<Piece, void, undefined> {
  const { ParquetFile } = await parquetLibrary();
  const parquet = await ParquetFile.fromFile(file);
  const columns = [...Object.keys(texts), ...others];
  const batches = (await parquet.stream({ batchSize: batchRows, concurrency: 1, columns })) as unknown;
  for await (const batch of batches as AsyncIterable<ParquetWasm.RecordBatch>)
    for (const rows of tableFromIPC(batch.intoIPCStream()).batches) yield new StoredBatch(rows).spans(without);
  parquet.free();
}

class StoredBatch {
  readonly #rows: RecordBatch;
  readonly #columns = new SpanColumns();

  constructor(rows: RecordBatch) {
    this.#rows = rows;
    const columns = this.#columns;
    for (const [name, own] of Object.entries(texts)) columns[own].view(...textOf(this.#column(name)));
    const attributes = this.#column('SpanAttributes');
    const [keys, values] = (attributes.children[0] as Data).children as [Data, Data];
    columns.attributes.lists.offsets = attributes.valueOffsets as Int32Array<ArrayBuffer>;
    columns.attributes.keys.view(...textOf(keys));
    columns.attributes.values.view(...textOf(values));
    const [micros, nanos] = [this.#column('Timestamp').values, this.#column('StartNanos').values] as [
      BigInt64Array,
      Int32Array,
    ];
    columns.start.times = BigUint64Array.from(micros, (us, row) =>
      BigInt.asUintN(64, us * nsPerUs + BigInt(nanos[row] ?? 0)),
    );
    columns.duration.times = BigUint64Array.from(this.#column('Duration').values as BigInt64Array);
  }

  #column(name: string): Data {
    const at = this.#rows.schema.fields.findIndex((field) => field.name === name);
    const column = this.#rows.data.children[at];
    if (column === undefined) throw new Error(`the file has no column ${name}`);
    return column;
  }

  #text(name: string): TextColumn {
    const column = new TextColumn();
    column.view(...textOf(this.#column(name)));
    return column;
  }

  *spans(without: Pick<TombstoneSet, 'has'>): Generator<PlacedSpan, void, undefined> {
    const columns = this.#columns;
    const [form, exact, resource, scope] = ['Form', 'Exact', 'ResourcePart', 'ScopePart'].map((name) =>
      this.#text(name),
    ) as [TextColumn, TextColumn, TextColumn, TextColumn];
    const rebuilder = new SpanRebuilder();
    const table = new ScopeTable();
    const traceId = Buffer.alloc(16);
    for (let row = 0; row < this.#rows.numRows; row += 1) {
      traceId.write(columns.traceId.at(row).toString('latin1'), 'hex');
      if (without.has(traceId)) continue;
      const own: Scope = { resourceBytes: resource.at(row), scopeBytes: scope.at(row) };
      const found = table.find(own);
      const text = form.at(row).toString('latin1');
      const raw = text === '' ? exact.at(row) : Buffer.from(rebuilder.rebuild(text, columns, row));
      yield { raw, start: 0, end: raw.length, scope: found === none ? table.add(own) : found, scopes: table.scopes };
    }
  }
}

const textOf = ({ values, valueOffsets, length }: Data): [Uint8Array, Int32Array, number] => [
  values as Uint8Array,
  valueOffsets as Int32Array,
  length,
];
