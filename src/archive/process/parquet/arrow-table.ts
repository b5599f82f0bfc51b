/**
 * The schemas of archive files. Spans follow the `otel_traces` table of the ClickHouse exporter, with three
 * differences:
 *
 * - Timestamps are in microseconds, because Spark rejects nanoseconds.
 * - `Events` and `Links` are lists of structs, because dots in column names break filters in Trino.
 * - The columns from `StartNanos` on allow each span to be reconstructed byte for byte.
 *
 * Log records follow the exporter's `otel_logs` table, also with timestamps in microseconds, followed by the exact
 * bytes of each stored record.
 *
 * Both schemas can end with `Tenant` and `Writer` (provenance-columns.ts). Columns are only ever added.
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
import type { RecordColumns } from './record-columns.ts';
import type { ScopeColumns } from './scope-columns.ts';
import type { SpanColumns } from './span-columns.ts';
import type { AttributeColumn, ListOffsets, ArrowStringColumn } from './string-column.ts';

type Column = readonly [name: string, data: Data];

const utf8Type = new Utf8();
const binaryType = new Binary();
const timestampType = new TimestampMicrosecond('UTC');
const createField = (name: string, type: DataType): Field => new Field(name, type, false);
const keyValueType = new Struct([createField('key', utf8Type), createField('value', utf8Type)]);
const attributeMapType = new MapType<Utf8, Utf8>(new Field('key_value', keyValueType, false) as never);

const getStringBuffers = ({ data, offsets, length }: ArrowStringColumn) => ({
  length,
  nullCount: 0,
  valueOffsets: offsets.subarray(0, length + 1),
  data: data.subarray(0, offsets[length]),
});
const toUtf8Data = (column: ArrowStringColumn): Data => makeData({ type: utf8Type, ...getStringBuffers(column) });
const toBinaryData = (column: ArrowStringColumn): Data => makeData({ type: binaryType, ...getStringBuffers(column) });
const toTimestampData = (data: BigInt64Array): Data =>
  makeData({ type: timestampType, length: data.length, nullCount: 0, data });
const toInt64Data = (data: BigInt64Array): Data =>
  makeData({ type: new Int64(), length: data.length, nullCount: 0, data });
const toInt32Data = (data: Int32Array): Data =>
  makeData({ type: new Int32(), length: data.length, nullCount: 0, data });

function toMapData({ lists, keys, values }: AttributeColumn): Data {
  const { length } = lists;
  const child = makeData({
    type: keyValueType,
    length: keys.length,
    nullCount: 0,
    children: [toUtf8Data(keys), toUtf8Data(values)],
  });
  const valueOffsets = lists.offsets.subarray(0, length + 1);
  return makeData({ type: attributeMapType, length, nullCount: 0, valueOffsets, child } as never);
}

const createStructType = (columns: readonly Column[]): Struct =>
  new Struct(columns.map(([name, data]) => createField(name, data.type)));

function toListData({ offsets, length }: ListOffsets, elementCount: number, columns: readonly Column[]): Data {
  const type = createStructType(columns);
  const child = makeData({ type, length: elementCount, nullCount: 0, children: columns.map(([, data]) => data) });
  const valueOffsets = offsets.subarray(0, length + 1);
  return makeData({ type: new List(createField('element', type)), length, nullCount: 0, valueOffsets, child });
}

export interface FileColumns {
  readonly spans: SpanColumns;
  readonly scopes: ScopeColumns;
  /**
   * The layout of each span's protobuf encoding (span-form.ts). Empty for rows in which the `exact` column holds the
   * span's raw bytes instead.
   */
  readonly form: ArrowStringColumn;
  readonly exact: ArrowStringColumn;
}

const toSpanArrowColumns = ({ spans, scopes, form, exact }: FileColumns): Column[] => [
  ['Timestamp', toTimestampData(spans.start.micros)],
  ['TraceId', toUtf8Data(spans.traceId)],
  ['SpanId', toUtf8Data(spans.spanId)],
  ['ParentSpanId', toUtf8Data(spans.parentSpanId)],
  ['TraceState', toUtf8Data(spans.traceState)],
  ['SpanName', toUtf8Data(spans.name)],
  ['SpanKind', toUtf8Data(spans.kind)],
  ['ServiceName', toUtf8Data(scopes.service)],
  ['ResourceAttributes', toMapData(scopes.resource)],
  ['ScopeName', toUtf8Data(scopes.name)],
  ['ScopeVersion', toUtf8Data(scopes.version)],
  ['SpanAttributes', toMapData(spans.attributes)],
  ['Duration', toInt64Data(new BigInt64Array(spans.duration.valuesNs.buffer, 0, spans.length))],
  ['StatusCode', toUtf8Data(spans.statusCode)],
  ['StatusMessage', toUtf8Data(spans.statusMessage)],
  [
    'Events',
    toListData(spans.events, spans.eventName.length, [
      ['Timestamp', toTimestampData(spans.eventTime.micros)],
      ['Name', toUtf8Data(spans.eventName)],
      ['Attributes', toMapData(spans.eventAttributes)],
    ]),
  ],
  [
    'Links',
    toListData(spans.links, spans.linkTraceId.length, [
      ['TraceId', toUtf8Data(spans.linkTraceId)],
      ['SpanId', toUtf8Data(spans.linkSpanId)],
      ['TraceState', toUtf8Data(spans.linkTraceState)],
      ['Attributes', toMapData(spans.linkAttributes)],
    ]),
  ],
  ['StartNanos', toInt32Data(spans.start.remainderNanos)],
  ['Form', toUtf8Data(form)],
  ['Exact', toBinaryData(exact)],
  ['ResourcePart', toBinaryData(scopes.resourceBytes)],
  ['ScopePart', toBinaryData(scopes.scopeBytes)],
];

export interface RecordFileColumns extends Omit<FileColumns, 'form'> {
  readonly records: RecordColumns;
}

const toRecordArrowColumns = ({ spans, records, scopes, exact }: RecordFileColumns): Column[] => [
  ['Timestamp', toTimestampData(spans.start.micros)],
  ['TraceId', toUtf8Data(spans.traceId)],
  ['SpanId', toUtf8Data(records.spanId)],
  ['TraceFlags', toInt32Data(records.traceFlags)],
  ['SeverityText', toUtf8Data(records.severityText)],
  ['SeverityNumber', toInt32Data(records.severityNumber)],
  ['ServiceName', toUtf8Data(scopes.service)],
  ['Body', toUtf8Data(records.body)],
  ['ResourceAttributes', toMapData(scopes.resource)],
  ['ScopeName', toUtf8Data(scopes.name)],
  ['ScopeVersion', toUtf8Data(scopes.version)],
  ['LogAttributes', toMapData(records.attributes)],
  ['EventName', toUtf8Data(spans.name)],
  ['Exact', toBinaryData(exact)],
  ['ResourcePart', toBinaryData(scopes.resourceBytes)],
  ['ScopePart', toBinaryData(scopes.scopeBytes)],
];

/** Encodes the columns as an Arrow IPC stream, which is the input format of `parquet-wasm`. */
export function encodeArrowStream(fileColumns: FileColumns | RecordFileColumns, hasProvenance: boolean): Uint8Array {
  const columns = 'records' in fileColumns ? toRecordArrowColumns(fileColumns) : toSpanArrowColumns(fileColumns);
  const { tenant, writer } = fileColumns.scopes;
  if (hasProvenance) columns.push(['Tenant', toUtf8Data(tenant)], ['Writer', toUtf8Data(writer)]);
  const type = createStructType(columns);
  const data = makeData({
    type,
    length: fileColumns.spans.length,
    nullCount: 0,
    children: columns.map(([, column]) => column),
  });
  return RecordBatchStreamWriter.writeAll([new RecordBatch(new Schema(type.children), data)]).toUint8Array(true);
}
