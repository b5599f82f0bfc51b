/**
 * The schema of the archive's files: the table `otel_traces` of the ClickHouse exporter, with three changes. Times are in
 * microseconds, because Spark refuses nanoseconds. `Events` and `Links` are lists of structs, because dots in the names of columns
 * break filters in Trino. And the columns from `StartNanos` on give each span back byte for byte. Columns are only ever added.
 */
import {
  Binary,
  type Data,
  type DataType,
  Field,
  Int32,
  Int64,
  List,
  makeData,
  Map_ as MapType,
  RecordBatch,
  RecordBatchStreamWriter,
  Schema,
  Struct,
  TimestampMicrosecond,
  Utf8,
} from 'apache-arrow';
import type { ScopeColumns } from './scope-columns.ts';
import type { SpanColumns } from './span-columns.ts';
import type { AttributeColumn, ListOffsets, TextColumn } from './text-column.ts';

type Column = readonly [name: string, data: Data];

const utf8 = new Utf8();
const binary = new Binary();
const time = new TimestampMicrosecond('UTC');
const field = (name: string, type: DataType): Field => new Field(name, type, false);
const pair = new Struct([field('key', utf8), field('value', utf8)]);
const attributes = new MapType<Utf8, Utf8>(new Field('key_value', pair, false) as never);

const textBuffers = ({ data, offsets, length }: TextColumn) => ({
  length,
  nullCount: 0,
  valueOffsets: offsets.subarray(0, length + 1),
  data: data.subarray(0, offsets[length]),
});
const text = (column: TextColumn): Data => makeData({ type: utf8, ...textBuffers(column) });
const bytes = (column: TextColumn): Data => makeData({ type: binary, ...textBuffers(column) });
const micros = (data: BigInt64Array): Data => makeData({ type: time, length: data.length, nullCount: 0, data });
const int64 = (data: BigInt64Array): Data => makeData({ type: new Int64(), length: data.length, nullCount: 0, data });
const int32 = (data: Int32Array): Data => makeData({ type: new Int32(), length: data.length, nullCount: 0, data });

function map({ lists, keys, values }: AttributeColumn): Data {
  const { length } = lists;
  const child = makeData({ type: pair, length: keys.length, nullCount: 0, children: [text(keys), text(values)] });
  const valueOffsets = lists.offsets.subarray(0, length + 1);
  return makeData({ type: attributes, length, nullCount: 0, valueOffsets, child } as never);
}

const structOf = (columns: readonly Column[]): Struct =>
  new Struct(columns.map(([name, data]) => field(name, data.type)));

function list({ offsets, length }: ListOffsets, elements: number, columns: readonly Column[]): Data {
  const type = structOf(columns);
  const child = makeData({ type, length: elements, nullCount: 0, children: columns.map(([, data]) => data) });
  const valueOffsets = offsets.subarray(0, length + 1);
  return makeData({ type: new List(field('element', type)), length, nullCount: 0, valueOffsets, child });
}

export interface FileColumns {
  readonly spans: SpanColumns;
  readonly scopes: ScopeColumns;
  /** Empty where `exact` has the span. */
  readonly form: TextColumn;
  readonly exact: TextColumn;
}

const columnsOf = ({ spans, scopes, form, exact }: FileColumns): Column[] => [
  ['Timestamp', micros(spans.start.micros)],
  ['TraceId', text(spans.traceId)],
  ['SpanId', text(spans.spanId)],
  ['ParentSpanId', text(spans.parentSpanId)],
  ['TraceState', text(spans.traceState)],
  ['SpanName', text(spans.name)],
  ['SpanKind', text(spans.kind)],
  ['ServiceName', text(scopes.service)],
  ['ResourceAttributes', map(scopes.resource)],
  ['ScopeName', text(scopes.name)],
  ['ScopeVersion', text(scopes.version)],
  ['SpanAttributes', map(spans.attributes)],
  ['Duration', int64(new BigInt64Array(spans.duration.times.buffer, 0, spans.length))],
  ['StatusCode', text(spans.statusCode)],
  ['StatusMessage', text(spans.statusMessage)],
  [
    'Events',
    list(spans.events, spans.eventName.length, [
      ['Timestamp', micros(spans.eventTime.micros)],
      ['Name', text(spans.eventName)],
      ['Attributes', map(spans.eventAttributes)],
    ]),
  ],
  [
    'Links',
    list(spans.links, spans.linkTraceId.length, [
      ['TraceId', text(spans.linkTraceId)],
      ['SpanId', text(spans.linkSpanId)],
      ['TraceState', text(spans.linkTraceState)],
      ['Attributes', map(spans.linkAttributes)],
    ]),
  ],
  ['StartNanos', int32(spans.start.nanos)],
  ['Form', text(form)],
  ['Exact', bytes(exact)],
  ['ResourcePart', bytes(scopes.resourceBytes)],
  ['ScopePart', bytes(scopes.scopeBytes)],
];

/** The columns as a stream in Arrow's own format, which `parquet-wasm` takes. */
export function arrowStreamOf(given: FileColumns): Uint8Array {
  const columns = columnsOf(given);
  const type = structOf(columns);
  const data = makeData({
    type,
    length: given.spans.length,
    nullCount: 0,
    children: columns.map(([, column]) => column),
  });
  return RecordBatchStreamWriter.writeAll([new RecordBatch(new Schema(type.children), data)]).toUint8Array(true);
}
