/** Turns pieces of files into OTLP exports, whichever program wrote them. */
import { translatingSpans, zipkinKinds } from '../../api/zipkin/take-spans.ts';
import { QuorateError } from '../../common/errors.ts';
import { enumValuesByName, decodeJsonExport, JsonError } from '../../otlp/json/json-decode.ts';
import { type MessageSchema, resourceSpans, scopeSpans, span as spanSchema, tracesData } from '../../otlp/schema.ts';
import type { JsonObject, JsonValue } from '../../otlp/read-object.ts';
import { walkExportSync, type WalkedExport } from '../../otlp/walk.ts';
import { noSpanLimits } from '../../otlp/span-limits.ts';
import { WireError, WireReader } from '../../otlp/wire.ts';
import { writeObject } from '../../otlp/write-object.ts';
import { runToCompletion } from '../../platform/executor.ts';
import { isMarkedTruncated, type JaegerSpan, type JaegerTrace, otlpOfJaeger } from './jaeger-traces.ts';
import type { Piece } from './read-pieces.ts';

/** One sentence: why a piece holds no spans. */
export class PieceError extends Error {
  override readonly name = 'PieceError';
}

export interface Translated {
  /** ExportTraceServiceRequests. */
  readonly requests: readonly Uint8Array[];
  /** Spans that cannot be sent, by the reason. */
  readonly rejected: ReadonlyMap<string, number>;
  /** Exports without traces, by what they hold. */
  readonly others: ReadonlyMap<string, number>;
  /** Spans that are sent with a changed value, by the change. */
  readonly warnings: ReadonlyMap<string, number>;
  /** IDs of traces that their source marked as truncated. */
  readonly truncated: ReadonlySet<string>;
}

const exportBegins = /^\s*\{\s*"resourceSpans"/;
/** How an element of `resourceSpans` begins. */
const resourceBegins = /^\s*\{\s*"(resource|scopeSpans|instrumentationLibrarySpans|schemaUrl)"/;

/** What these pieces hold, which come from one file. Throws PieceError. */
export function translate(pieces: readonly Piece[]): Translated {
  const [first] = pieces;
  const found: Sorted = {
    otlp: [],
    zipkin: [],
    rejected: new Map(),
    others: new Map(),
    warnings: new Map(),
    truncated: new Set(),
  };
  const sure = (requests: readonly Uint8Array[]): Translated => ({ ...found, requests });
  if (first?.form === 'protobuf') return sure(pieces.map(({ bytes }) => fromProtobuf(bytes, found)));
  if (pieces.every(({ bytes }) => exportBegins.test(bytes.toString('latin1', 0, 64)))) {
    const exports = pieces.map(({ bytes }) => fromOtlpJson(bytes)).filter((one) => one !== null);
    if (exports.length === pieces.length) return sure(exports);
  }
  const text = Buffer.concat(pieces.flatMap(({ bytes }, at) => (at === 0 ? [bytes] : [Buffer.from(','), bytes])));
  const otlp = resourceBegins.test(text.toString('latin1', 0, 64))
    ? fromOtlpJson(Buffer.concat([Buffer.from('{"resourceSpans":['), text, Buffer.from(']}')]))
    : null;
  return sure(otlp === null ? fromValues(parse(`[${text.toString()}]`) as JsonValue[], found) : [otlp]);
}

/** null if this is not exactly the JSON of OTLP. */
function fromOtlpJson(text: Buffer): Uint8Array | null {
  try {
    const { request, hint, ignoredKey } = decodeJsonExport(text);
    return hint === null && ignoredKey === null && request.length > 0 ? request : null;
  } catch (error) {
    if (error instanceof JsonError) return null;
    throw error;
  }
}

/** Numbers that JavaScript would round stay text. */
function parse(text: string): unknown {
  const isExact = !/[\s:[,]-?(?:9\d{15}|\d{17})/.test(text);
  const exact = (_: string, value: unknown, context?: { readonly source?: string }): unknown =>
    typeof value === 'number' &&
    Number.isInteger(value) &&
    !Number.isSafeInteger(value) &&
    /^-?\d+$/.test(context?.source ?? '')
      ? context?.source
      : value;
  try {
    return JSON.parse(text, isExact ? undefined : exact) as unknown;
  } catch (error) {
    throw new PieceError(`this is not JSON (${(error as Error).message.replace(/, ?".*/s, '')})`);
  }
}

const otherSignals = { resourceMetrics: 'metrics', resourceLogs: 'log lines', resourceProfiles: 'profiles' };

function fromValues(values: readonly JsonValue[], found: Sorted): Uint8Array[] {
  for (const value of values) sort(value, found);
  const requests: Uint8Array[] = [];
  if (found.otlp.length > 0) requests.push(write({ resourceSpans: found.otlp }));
  if (found.zipkin.length > 0) requests.push(...fromZipkin(found.zipkin, found.rejected));
  for (const span of found.zipkin) for (const change of listZipkinChanges(span)) count(found.warnings, change);
  return requests;
}

interface Sorted {
  /** ResourceSpans. */
  readonly otlp: JsonValue[];
  readonly zipkin: JsonObject[];
  readonly rejected: Map<string, number>;
  readonly others: Map<string, number>;
  readonly warnings: Map<string, number>;
  readonly truncated: Set<string>;
}

export const count = (counts: Map<string, number>, name: string, more = 1): unknown =>
  counts.set(name, (counts.get(name) ?? 0) + more);

function sort(value: JsonValue | null, found: Sorted): void {
  if (Array.isArray(value)) {
    for (const one of value) sort(one, found);
    return;
  }
  if (typeof value !== 'object' || value === null) throw new PieceError('this is no trace');
  const list = value['resourceSpans'] ?? value['resource_spans'] ?? value['batches'];
  const around = value['trace'] ?? value['result'] ?? value['data'] ?? value['_source'];
  if (Array.isArray(list)) found.otlp.push(...list.map((one) => canonical(resourceSpans, one, found)));
  else if (Array.isArray(value['spans']) && ('traceID' in value || 'processes' in value))
    addJaeger(value as unknown as JaegerTrace, found);
  else if ('spanID' in value && 'traceID' in value) addJaeger({ spans: [value as unknown as JaegerSpan] }, found);
  else if (['scopeSpans', 'scope_spans', 'instrumentationLibrarySpans'].some((name) => name in value))
    found.otlp.push(canonical(resourceSpans, value, found));
  else if ('traceId' in value && 'id' in value) found.zipkin.push(value);
  else if (typeof around === 'object' && around !== null && !('schema' in value)) sort(around, found);
  else explain(value, found);
}

/** Of something that holds no spans. */
function explain(value: JsonObject, { others }: Sorted): void {
  const signal = Object.entries(otherSignals).find(([name]) => name in value)?.[1];
  if (signal !== undefined) {
    count(others, signal);
    return;
  }
  const names = Object.keys(value);
  const [error] = Array.isArray(value['errors']) ? (value['errors'] as JsonObject[]) : [];
  if (error !== undefined) throw new PieceError(`this is an error message: ${JSON.stringify(error['msg'])}`);
  // Answers without a trace.
  if (
    names.every((name) =>
      ['trace', 'result', 'data', 'traces', 'total', 'limit', 'offset', 'errors', 'metrics'].includes(name),
    )
  )
    return;
  throw new PieceError(describeUnsupported(value));
}

function addJaeger(trace: JaegerTrace, found: Sorted): void {
  try {
    found.otlp.push(...otlpOfJaeger(trace));
    for (const span of trace.spans) if (isMarkedTruncated(span)) found.truncated.add(span.traceID);
  } catch (error) {
    // One odd span costs only itself.
    if (trace.spans.length === 1) {
      count(found.rejected, error instanceof SyntaxError ? error.message : 'a span of Jaeger lacks an id or a time');
      return;
    }
    for (const span of trace.spans) addJaeger({ ...trace, spans: [span] }, found);
  }
}

function write(traces: JsonObject): Uint8Array {
  try {
    return writeObject(tracesData, traces);
  } catch (error) {
    throw new PieceError(`a value is not what OTLP has there (${(error as Error).message})`);
  }
}

/** What the translation drops or replaces in a Zipkin span. */
function listZipkinChanges({ kind, timestamp, duration, shared }: JsonObject): string[] {
  const isNumber = (value: unknown): boolean => ['number', 'string'].includes(typeof value) && Number(value) >= 0;
  const isKnownKind =
    typeof kind === 'string' && ['', 'INTERNAL', ...Object.keys(zipkinKinds)].includes(kind.toUpperCase());
  // A server that shares the span of its client needs no time of its own.
  const hasTime = timestamp == null ? shared === true : isNumber(timestamp);
  return [
    ...(kind == null || isKnownKind ? [] : ['an unrecognized kind, which was dropped']),
    ...(hasTime ? [] : ['no valid timestamp, so the start time was taken from the trace or set to 0']),
    ...(duration == null || isNumber(duration) ? [] : ['an invalid duration, which was set to 0']),
  ];
}

function fromZipkin(spans: readonly JsonObject[], rejected: Map<string, number>): Uint8Array[] {
  const startOf = new Map<JsonValue | undefined, JsonValue>();
  for (const { traceId, timestamp } of spans)
    if (timestamp !== undefined && Number(timestamp) < Number(startOf.get(traceId) ?? Infinity))
      startOf.set(traceId, timestamp);
  // A server that shares the span of its client may have no time.
  const timed = spans.map((span) =>
    span['timestamp'] == null && startOf.has(span['traceId']) && !Array.isArray(span['annotations'])
      ? { ...span, timestamp: startOf.get(span['traceId']) as JsonValue }
      : span,
  );
  try {
    const found = runToCompletion(translatingSpans(Buffer.from(JSON.stringify(timed)), false, 0));
    if (found.rejected.firstMessage !== null)
      count(rejected, found.rejected.firstMessage.replace(/^span \d+: /, ''), found.rejected.count);
    return found.spanCount === 0 ? [] : [found.request];
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    if (timed.length > 1) return timed.flatMap((span) => fromZipkin([span], rejected));
    count(rejected, error.message.replace(/^span \d+: /, ''));
    return [];
  }
}

/** A message of OTLP, Tempo's answer around one, or a list of Zipkin's spans: all have something in field 1. */
function fromProtobuf(bytes: Buffer, found: Sorted): Uint8Array {
  if (hasSpans(bytes)) return bytes;
  const reader = new WireReader(bytes);
  reader.readTag();
  const length = reader.readLength();
  const inner = bytes.subarray(reader.offset, reader.offset + length);
  if (hasSpans(inner)) return inner;
  try {
    const { request, rejected } = runToCompletion(translatingSpans(bytes, true, 0));
    if (rejected.firstMessage !== null)
      count(found.rejected, rejected.firstMessage.replace(/^span \d+: /, ''), rejected.count);
    return request;
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    throw new PieceError('this is no message with spans of OTLP, Tempo or Zipkin');
  }
}

function hasSpans(bytes: Uint8Array): boolean {
  const walked = walk(bytes);
  return walked !== null && walked.spanCount > 0;
}

/** null if the bytes are no export. The columns are valid until the next call. */
export function walk(bytes: Uint8Array): WalkedExport | null {
  try {
    return walkExportSync(bytes, noSpanLimits);
  } catch (error) {
    if (error instanceof WireError) return null;
    throw error;
  }
}

const oldNames = new Map([
  ['instrumentationLibrarySpans', 'scopeSpans'],
  ['instrumentationLibrary', 'scope'],
]);

/** The JSON of protobuf's own libraries, which Tempo writes, as that of OTLP: ids are base64 there, and enums have names. */
function canonical(message: MessageSchema, value: JsonValue | null, found: Sorted): JsonObject {
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw new PieceError(`${message.name} must be an object`);
  const object: JsonObject = {};
  for (const [given, inner] of Object.entries(value) as [string, JsonValue | null][]) {
    const camel = given.replaceAll(/_(\w)/g, (_, letter: string) => letter.toUpperCase());
    const isOld = message === resourceSpans || message === scopeSpans;
    const name = (isOld ? oldNames.get(camel) : undefined) ?? camel;
    const field = message.fields.find((one) => one.name === name);
    if (field === undefined || inner === null) continue;
    const one = (item: JsonValue): JsonValue => {
      if (field.message !== null) return canonical(field.message, item, found);
      // Grafana's download puts maps and arrays into stringValue.
      if (field.type === 'string' && typeof item !== 'string') return JSON.stringify(item);
      if (field.type === 'id') return hexId(item as string, name === 'traceId' ? 32 : 16);
      return field.type === 'enum' ? (enumValuesByName.get(item as string) ?? item) : item;
    };
    if (field.message === spanSchema) object[name] = [inner].flat().flatMap((item) => canonicalSpan(item, found) ?? []);
    else object[name] = field.repeated && Array.isArray(inner) ? inner.map(one) : one(inner);
  }
  return object;
}

/** Returns null for a span with an invalid value, so that the value costs no other span. */
function canonicalSpan(value: JsonValue | null, found: Sorted): JsonObject | null {
  try {
    const span = canonical(spanSchema, value, found);
    writeObject(spanSchema, span);
    return span;
  } catch {
    count(found.rejected, 'a field has a value of the wrong type for OTLP');
    return null;
  }
}

/** Short ids lack zeros in front. */
function hexId(text: string, digits: number): string {
  if (text === '') return text;
  return (
    /^[\da-f]+$/i.test(text) && text.length <= digits ? text : Buffer.from(text, 'base64').toString('hex')
  ).padStart(digits, '0');
}

const listAdvice = 'this is a list of traces without their spans: save each trace by its id';
const frameAdvice =
  'these are Grafana data frames: in Explore, download the trace with Inspector > Data > Download traces';
const logAdvice =
  'this is a log line: extract the OTLP JSON from it, or write traces with the file exporter of the Collector';

/** The fields that identify a format, and the advice for it. */
const formats: readonly (readonly [fields: readonly string[], advice: string])[] = [
  [['rootServiceName'], listAdvice],
  [['startNs'], listAdvice],
  [
    ['context', 'start_time'],
    'this is what the console exporter of an SDK prints: send the spans with its OTLP exporter, or by a Collector',
  ],
  [['schema', 'data'], frameAdvice],
  [['fields', 'meta'], frameAdvice],
  [['frames'], frameAdvice],
  [['results'], frameAdvice],
  [
    ['hits'],
    'this is an Elasticsearch response: extract its documents with `jq -c ".hits.hits[]"`, or import from Jaeger with --from URL',
  ],
  [['TraceId', 'SpanId'], 'this is a ClickHouse row: import from a Jaeger that reads this table, with --from URL'],
  [['log', 'stream'], 'this is a Docker log: extract the messages with `jq -j .log`'],
  [['message'], logAdvice],
  [['msg'], logAdvice],
];

/** Returns the advice for a known format, or null. */
const findFormatAdvice = (value: JsonObject): string | null =>
  formats.find(([fields]) => fields.every((field) => field in value))?.[1] ?? null;

/** Recognizes JSON that users often mistake for an importable trace, and advises how to get one. */
const describeUnsupported = (value: JsonObject): string =>
  findFormatAdvice(value) ?? `this is no trace of a known form: it has ${Object.keys(value).slice(0, 5).join(', ')}`;
