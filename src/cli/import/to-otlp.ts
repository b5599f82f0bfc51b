/** Translates input records into OTLP export requests, whichever program wrote them. */
import { translateZipkinSpans, zipkinKinds } from '../../api/zipkin/translate-spans.ts';
import { QuorateError } from '../../common/errors.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { enumValuesByName, decodeJsonExport, JsonError } from '../../otlp/json/json-decode.ts';
import { jsonStampField } from '../../otlp/json/json-fields.ts';
import type { TranslatedLogs } from '../../otlp/logs/translate-logs.ts';
import {
  type FieldSchema,
  type MessageSchema,
  repeatedMessageField,
  resourceSpans,
  scopeSpans,
  span as spanSchema,
  tracesData,
} from '../../otlp/schema.ts';
import type { JsonObject, JsonValue } from '../../otlp/read-object.ts';
import { walkExportSync, type WalkedExport } from '../../otlp/walk.ts';
import { noSpanLimits } from '../../otlp/span-limits.ts';
import { WireError, WireReader } from '../../otlp/wire.ts';
import { writeObject } from '../../otlp/write-object.ts';
import { runSync } from '../../platform/executor.ts';
import { decodeTextFile } from '../../platform/text-file.ts';
import { isMarkedTruncated, type JaegerSpan, type JaegerTrace, convertJaegerTrace } from './jaeger-traces.ts';
import type { InputRecord } from './read-records.ts';
import { encodeNumberedRecords, tryTranslateLogs } from './log-exports.ts';

/** A record cannot be translated into spans. The message gives the reason. */
export class RecordError extends Error {
  override readonly name = 'RecordError';
}

/** What a translation found, apart from the spans themselves. */
interface TranslationReport {
  /** The number of spans that cannot be sent, by reason. */
  readonly rejected: Map<string, number>;
  /** The same for log records. */
  readonly rejectedLogs: Map<string, number>;
  /** The number of log exports that are sent with a modified value, by their first modification. */
  readonly logWarnings: Map<string, number>;
  /** The number of exports of other signals, by signal. */
  readonly otherSignalCounts: Map<string, number>;
  /** The number of spans that are sent with a modified value, by modification. */
  readonly warnings: Map<string, number>;
  /** IDs of traces that their source marked as truncated. */
  readonly truncatedTraceIds: Set<string>;
  /** The tenants that the spans had in Quorate. Spans from other programs count as the default tenant. */
  readonly tenants: Set<string>;
}

export interface TranslatedRecords extends TranslationReport {
  /** TracesData messages with spans and stored log records. */
  readonly requests: readonly Uint8Array[];
}

/** The field of a ResourceSpans in which Quorate's JSON has the tenant. */
const tenantKey = 'quorateTenant';
/** The highest value of `--any-value-depth-max`. The target applies its own. */
const maxValueDepth = 100;
const exportStartPattern = /^\s*\{\s*"resourceSpans"/;
/** Matches the start of an element of `resourceSpans`. */
const resourceStartPattern = /^\s*\{\s*"(resource|scopeSpans|instrumentationLibrarySpans|schemaUrl)"/;

/** Translates records that have the same source and format. Throws RecordError. */
export function translateRecords(records: readonly InputRecord[]): TranslatedRecords {
  const [firstRecord] = records;
  const state: TranslationState = {
    otlp: [],
    zipkin: [],
    rejected: new Map(),
    rejectedLogs: new Map(),
    logWarnings: new Map(),
    logs: [],
    replacedFields: new Set(),
    otherSignalCounts: new Map(),
    warnings: new Map(),
    truncatedTraceIds: new Set(),
    tenants: new Set(),
  };
  const toTranslation = (requests: readonly Uint8Array[]): TranslatedRecords => {
    // The fast paths accept only records without tenants.
    if (state.tenants.size === 0 && requests.some(({ length }) => length > 0)) state.tenants.add(defaultTenant);
    return { ...state, requests };
  };
  if (firstRecord?.format === 'protobuf')
    return toTranslation(records.map(({ bytes }) => translateProtobuf(bytes, state)));
  if (records.every(({ bytes }) => exportStartPattern.test(bytes.toString('latin1', 0, 64)))) {
    const exports = records.map(({ bytes }) => tryDecodeOtlpJson(bytes)).filter((request) => request !== null);
    if (exports.length === records.length) return toTranslation(exports);
  }
  const text = Buffer.concat(
    records.flatMap(({ bytes }, index) => (index === 0 ? [bytes] : [Buffer.from(','), bytes])),
  );
  const otlp = resourceStartPattern.test(text.toString('latin1', 0, 64))
    ? tryDecodeOtlpJson(Buffer.concat([Buffer.from('{"resourceSpans":['), text, Buffer.from(']}')]))
    : null;
  return toTranslation(
    otlp === null ? translateJsonValues(parseJsonLossless(`[${decodeRecords(text)}]`) as JsonValue[], state) : [otlp],
  );
}

/** Decodes records and not whole files, because a line that was cut within a character must not end the import. */
function decodeRecords(bytes: Buffer): string {
  try {
    return decodeTextFile(bytes);
  } catch (error) {
    // A crash can leave NUL bytes in a file of any encoding.
    throw new RecordError(bytes.includes(0) ? 'invalid JSON (it contains NUL bytes)' : (error as Error).message);
  }
}

/** The fast path. Returns null unless the text is strictly valid OTLP JSON, and names no tenant. */
function tryDecodeOtlpJson(text: Buffer): Uint8Array | null {
  if (text.includes(tenantKey)) return null;
  try {
    const { request, hint, ignoredKey } = decodeJsonExport(text);
    return hint === null && ignoredKey === null && request.length > 0 ? request : null;
  } catch (error) {
    if (error instanceof JsonError) return null;
    throw error;
  }
}

/** Parses JSON, but returns integers that JavaScript would round as strings. */
function parseJsonLossless(text: string): unknown {
  const hasOnlySafeIntegers = !/[\s:[,]-?(?:9\d{15}|\d{17})/.test(text);
  const reviveLargeInteger = (_: string, value: unknown, context?: { readonly source?: string }): unknown =>
    typeof value === 'number' &&
    Number.isInteger(value) &&
    !Number.isSafeInteger(value) &&
    /^-?\d+$/.test(context?.source ?? '')
      ? context?.source
      : value;
  try {
    return JSON.parse(text, hasOnlySafeIntegers ? undefined : reviveLargeInteger) as unknown;
  } catch (error) {
    throw new RecordError(`invalid JSON (${(error as Error).message.replace(/, ?".*/s, '')})`);
  }
}

const otherSignals = { resourceMetrics: 'metrics', resourceProfiles: 'profiles' };

function translateJsonValues(values: readonly JsonValue[], state: TranslationState): Uint8Array[] {
  for (const value of values) collectValue(value, state);
  const requests = [...state.logs];
  if (state.otlp.length > 0) requests.push(encodeTraces({ resourceSpans: state.otlp }));
  if (state.zipkin.length > 0) requests.push(...translateZipkinJson(state.zipkin, state.rejected));
  for (const span of state.zipkin)
    for (const warning of listZipkinWarnings(span)) incrementCount(state.warnings, warning);
  return requests;
}

/** The state of a translation in progress. */
interface TranslationState extends TranslationReport {
  /** ResourceSpans messages in OTLP JSON. */
  readonly otlp: JsonValue[];
  readonly zipkin: JsonObject[];
  readonly logs: Uint8Array[];
  /** The fields of the current span or resource whose values were dropped. */
  readonly replacedFields: Set<string>;
}

export const incrementCount = (counts: Map<string, number>, name: string, amount = 1): unknown =>
  counts.set(name, (counts.get(name) ?? 0) + amount);

/** Strips the position of the span from the message, so that equal reasons share one count. */
export function countRejectedSpans(
  countsByReason: Map<string, number>,
  { count, firstMessage }: Pick<WalkedExport['rejected'], 'count' | 'firstMessage'>,
): void {
  if (count > 0 && firstMessage !== null)
    incrementCount(
      countsByReason,
      firstMessage.replace(/^(span|log record) \d+: /, '').replaceAll(/\blog record \d+/g, 'a log record'),
      count,
    );
}

function collectValue(value: JsonValue | null, state: TranslationState): void {
  if (Array.isArray(value)) {
    for (const item of value) collectValue(item, state);
    return;
  }
  if (typeof value !== 'object' || value === null) throw new RecordError('not a trace');
  const list = value['resourceSpans'] ?? value['resource_spans'] ?? value['batches'];
  const resourceLogs = value['resourceLogs'] ?? value['resource_logs'];
  if (Array.isArray(resourceLogs)) addJsonLogs(resourceLogs, state);
  const wrappedValue = value['trace'] ?? value['result'] ?? value['data'] ?? value['_source'];
  if (Array.isArray(list)) for (const item of list) addResourceSpans(item, state);
  else if (Array.isArray(value['spans']) && ('traceID' in value || 'processes' in value))
    addJaegerTrace(value as unknown as JaegerTrace, state);
  else if ('spanID' in value && 'traceID' in value) addJaegerTrace({ spans: [value as unknown as JaegerSpan] }, state);
  else if (['scopeSpans', 'scope_spans', 'instrumentationLibrarySpans'].some((name) => name in value))
    addResourceSpans(value, state);
  else if ('traceId' in value && 'id' in value) state.zipkin.push(value);
  else if (typeof wrappedValue === 'object' && wrappedValue !== null && !('schema' in value))
    collectValue(wrappedValue, state);
  else if (!Array.isArray(resourceLogs)) handleValueWithoutSpans(value, state);
}

function addResourceSpans(value: JsonValue, state: TranslationState): void {
  const resource = canonicalize(resourceSpans, value, state);
  const stamp = (value as JsonObject)[jsonStampField.name];
  if (typeof stamp === 'string') resource[jsonStampField.name] = stamp;
  state.otlp.push(resource);
  if (state.replacedFields.size > 0) {
    const spans = ([resource['scopeSpans'] ?? []].flat() as JsonObject[]).flatMap((scope) => scope['spans'] ?? []);
    reportReplacedFields(state, ' in the resource or scope', spans.length);
  }
  addTenant(value, state);
}

function reportReplacedFields({ replacedFields, warnings }: TranslationState, location = '', spanCount = 1): void {
  for (const name of replacedFields)
    incrementCount(warnings, `an invalid ${name}${location}, which was dropped`, spanCount);
  replacedFields.clear();
}

function addTenant(resource: JsonValue, { tenants }: TranslationState): void {
  const tenant = (resource as JsonObject)[tenantKey];
  tenants.add(typeof tenant === 'string' ? tenant : defaultTenant);
}

function addJsonLogs(resourceLogs: JsonValue[], state: TranslationState): void {
  try {
    const json = Buffer.from(JSON.stringify({ resourceLogs }));
    const { request, hint } = decodeJsonExport(json, { anyValueDepthMax: maxValueDepth }, 'logs');
    const translated = tryTranslateLogs(request);
    if (translated === null) throw new RecordError('invalid OTLP logs');
    if (hint !== null) incrementCount(state.logWarnings, hint.replaceAll(/\[\d+\]/g, ''));
    for (const resource of resourceLogs) addTenant(resource, state);
    state.logs.push(finishLogs(translated, state));
  } catch (error) {
    throw error instanceof JsonError ? new RecordError(`invalid OTLP logs (${error.message})`) : error;
  }
}

/** Reports the log records that cannot be sent, and returns the others. */
function finishLogs(translated: TranslatedLogs, state: TranslationState): Uint8Array {
  countRejectedSpans(state.rejectedLogs, translated.walked.rejected);
  if (translated.unselected.count > 0) incrementCount(state.otherSignalCounts, 'log records that have no trace ID');
  return encodeNumberedRecords(translated);
}

const emptyResponseKeys = ['trace', 'result', 'data', 'traces', 'total', 'limit', 'offset', 'errors', 'metrics'];

/** Counts another signal, ignores an empty response, and throws RecordError for anything else. */
function handleValueWithoutSpans(value: JsonObject, { otherSignalCounts }: TranslationState): void {
  const signal = Object.entries(otherSignals).find(([name]) => name in value)?.[1];
  if (signal !== undefined) {
    incrementCount(otherSignalCounts, signal);
    return;
  }
  const [error] = Array.isArray(value['errors']) ? (value['errors'] as JsonObject[]) : [];
  if (error !== undefined)
    throw new RecordError(`expected spans, but found an API error response: ${JSON.stringify(error['msg'])}`);
  if (!Object.keys(value).every((key) => emptyResponseKeys.includes(key)))
    throw new RecordError(describeUnsupported(value));
}

function addJaegerTrace(trace: JaegerTrace, state: TranslationState): void {
  try {
    state.otlp.push(...convertJaegerTrace(trace));
    for (const span of trace.spans) if (isMarkedTruncated(span)) state.truncatedTraceIds.add(span.traceID);
  } catch (error) {
    // Retry the spans individually, so that only the invalid ones are rejected.
    if (trace.spans.length === 1) {
      incrementCount(
        state.rejected,
        error instanceof SyntaxError ? error.message : 'a Jaeger span is missing an ID or a timestamp',
      );
      return;
    }
    for (const span of trace.spans) addJaegerTrace({ ...trace, spans: [span] }, state);
  }
}

const stampedResourceSpans = { ...resourceSpans, fields: [jsonStampField, ...resourceSpans.fields] };
const stampedTracesData = { ...tracesData, fields: [repeatedMessageField(1, 'resourceSpans', stampedResourceSpans)] };

function encodeTraces(traces: JsonObject): Uint8Array {
  try {
    return writeObject(stampedTracesData, traces);
  } catch (error) {
    throw new RecordError(`invalid OTLP value (${(error as Error).message})`);
  }
}

/** Lists what the translation drops or replaces in a Zipkin span. */
function listZipkinWarnings({ kind, timestamp, duration, shared }: JsonObject): string[] {
  const isNumber = (value: unknown): boolean => ['number', 'string'].includes(typeof value) && Number(value) >= 0;
  const isKnownKind =
    typeof kind === 'string' && ['', 'INTERNAL', ...Object.keys(zipkinKinds)].includes(kind.toUpperCase());
  // A server span that shares its ID with the client span needs no timestamp.
  const hasTime = timestamp == null ? shared === true : isNumber(timestamp);
  return [
    ...(kind == null || isKnownKind ? [] : ['an unrecognized kind, which was dropped']),
    ...(hasTime ? [] : ['no valid timestamp, so the start time was taken from the trace or set to 0']),
    ...(duration == null || isNumber(duration) ? [] : ['an invalid duration, which was set to 0']),
  ];
}

function translateZipkinJson(spans: readonly JsonObject[], rejected: Map<string, number>): Uint8Array[] {
  const startTimesByTrace = new Map<JsonValue | undefined, JsonValue>();
  for (const { traceId, timestamp } of spans)
    if (timestamp !== undefined && Number(timestamp) < Number(startTimesByTrace.get(traceId) ?? Infinity))
      startTimesByTrace.set(traceId, timestamp);
  // A shared server span may lack a timestamp, so use the start of its trace.
  const timestampedSpans = spans.map((span) =>
    span['timestamp'] == null && startTimesByTrace.has(span['traceId']) && !Array.isArray(span['annotations'])
      ? { ...span, timestamp: startTimesByTrace.get(span['traceId']) as JsonValue }
      : span,
  );
  try {
    const translated = runSync(translateZipkinSpans(Buffer.from(JSON.stringify(timestampedSpans)), false, 0));
    countRejectedSpans(rejected, translated.rejected);
    return translated.spanCount === 0 ? [] : [translated.request];
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    if (timestampedSpans.length > 1) return timestampedSpans.flatMap((span) => translateZipkinJson([span], rejected));
    countRejectedSpans(rejected, { count: 1, firstMessage: error.message });
    return [];
  }
}

/** Returns the value of a message's first field, which must be length-delimited. Throws RecordError. */
function readFirstField(bytes: Buffer): Buffer {
  try {
    const reader = new WireReader(bytes);
    reader.readTag();
    const length = reader.readLength();
    return bytes.subarray(reader.offset, reader.offset + length);
  } catch (error) {
    throw error instanceof WireError ? new RecordError(`invalid protobuf: ${error.message}`) : error;
  }
}

/** Accepts an OTLP message, a Tempo response that wraps one, or a Zipkin span list. All three use field 1. */
function translateProtobuf(bytes: Buffer, state: TranslationState): Uint8Array {
  if (inspectExport(bytes, state)) return bytes;
  const innerMessage = readFirstField(bytes);
  if (inspectExport(innerMessage, state)) return innerMessage;
  const logs = tryTranslateLogs(bytes);
  // Require a valid trace ID, because the random IDs in a Zipkin message can parse as an empty log record.
  if (logs !== null && logs.walked.spanCount > 0) {
    for (const scope of logs.walked.scopes) state.tenants.add(readTenant(scope));
    return finishLogs(logs, state);
  }
  try {
    const { request, rejected } = runSync(translateZipkinSpans(bytes, true, 0));
    countRejectedSpans(state.rejected, rejected);
    return request;
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    throw new RecordError('not an OTLP, Tempo or Zipkin span message');
  }
}

/** Returns whether the bytes are an OTLP export with spans. If they are, adds its tenants. */
function inspectExport(bytes: Uint8Array, { tenants }: TranslationState): boolean {
  const walkedExport = tryWalkExport(bytes);
  if (walkedExport === null || walkedExport.spanCount === 0) return false;
  for (const scope of walkedExport.scopes) tenants.add(readTenant(scope));
  return true;
}

/** Returns null if the bytes are not an OTLP export. The returned columns are valid only until the next call. */
export function tryWalkExport(bytes: Uint8Array): WalkedExport | null {
  try {
    return walkExportSync(bytes, noSpanLimits);
  } catch (error) {
    if (error instanceof WireError) return null;
    throw error;
  }
}

const legacyFieldNames = new Map([
  ['instrumentationLibrarySpans', 'scopeSpans'],
  ['instrumentationLibrary', 'scope'],
]);

/**
 * Converts standard protobuf JSON, which Tempo writes, to OTLP JSON. The standard mapping has base64 IDs and named
 * enums.
 */
function canonicalize(message: MessageSchema, value: JsonValue | null, state: TranslationState): JsonObject {
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw new RecordError(`${message.name} must be an object`);
  const object: JsonObject = {};
  for (const [key, fieldValue] of Object.entries(value) as [string, JsonValue | null][]) {
    const camelCaseKey = key.replaceAll(/_(\w)/g, (_, letter: string) => letter.toUpperCase());
    const mayHaveLegacyNames = message === resourceSpans || message === scopeSpans;
    const name = (mayHaveLegacyNames ? legacyFieldNames.get(camelCaseKey) : undefined) ?? camelCaseKey;
    const field = message.fields.find((candidate) => candidate.name === name);
    if (field === undefined || (fieldValue === null && field.type !== 'double')) continue;
    if (field.type === 'int64' && isOutsideRange(fieldValue, -(2n ** 63n), 2n ** 63n)) {
      // The JavaScript exporter writes every whole number as an integer.
      object['doubleValue'] = Number(fieldValue);
      continue;
    }
    if (fieldValue === null || wouldBeMisread(field, fieldValue) || (message.oneof && Object.keys(object).length > 0)) {
      state.replacedFields.add(name);
      continue;
    }
    const convert = (item: JsonValue): JsonValue => {
      if (field.message !== null) return canonicalize(field.message, item, state);
      // Grafana's download puts maps and arrays into stringValue.
      if (field.type === 'string' && typeof item !== 'string') return JSON.stringify(item);
      if (field.type === 'id') return toHexId(item as string, name === 'traceId' ? 32 : 16);
      return field.type === 'enum' ? (enumValuesByName.get(item as string) ?? item) : item;
    };
    if (field.message === spanSchema)
      object[name] = [fieldValue].flat().flatMap((item) => canonicalizeSpan(item, state) ?? []);
    else object[name] = field.repeated && Array.isArray(fieldValue) ? fieldValue.map(convert) : convert(fieldValue);
  }
  return object;
}

function isOutsideRange(value: JsonValue | null, min: bigint, end: bigint): boolean {
  if (!Number.isInteger(value) && !(typeof value === 'string' && /^-?\d+$/.test(value))) return false;
  return BigInt(value as string | number) < min || BigInt(value as string | number) >= end;
}

/** Whether `writeObject` would silently encode another value, such as NaN for "n/a" or 0 for an empty string. */
function wouldBeMisread({ type }: FieldSchema, value: JsonValue): boolean {
  if (type === 'message' || type === 'string') return false;
  if (type === 'id' || type === 'bytes')
    return typeof value === 'string' ? !/^[\w+/-]*={0,2}$/.test(value) : Array.isArray(value);
  if (typeof value === 'boolean') return type !== 'bool';
  if (typeof value === 'object' || String(value).trim() === '') return true;
  switch (type) {
    case 'double':
      return !Number.isFinite(Number(value)) && !(typeof value === 'string' && /^(NaN|[+-]?Infinity)$/.test(value));
    case 'bool':
      return isOutsideRange(value, 0n, 2n);
    case 'enum':
      return isOutsideRange(value, -(2n ** 31n), 2n ** 31n);
    case 'fixed64':
      return isOutsideRange(value, 0n, 2n ** 64n);
    case 'int64':
      return false;
    default:
      return !Number.isInteger(Number(value)) || isOutsideRange(value, 0n, 2n ** 32n);
  }
}

/** Returns null for a span with an invalid value, so that the other spans are still imported. */
function canonicalizeSpan(value: JsonValue | null, state: TranslationState): JsonObject | null {
  try {
    const spanState = { ...state, replacedFields: new Set<string>() };
    const span = canonicalize(spanSchema, value, spanState);
    writeObject(spanSchema, span);
    reportReplacedFields(spanState);
    return span;
  } catch {
    incrementCount(state.rejected, 'a field has a value of the wrong type for OTLP');
    return null;
  }
}

/** Accepts a hex or base64 ID, and restores omitted leading zeros. */
function toHexId(text: string, digits: number): string {
  if (text === '') return text;
  return (
    /^[\da-f]+$/i.test(text) && text.length <= digits ? text : Buffer.from(text, 'base64').toString('hex')
  ).padStart(digits, '0');
}

const traceListHint = 'this is a list of traces without their spans: save each trace by its ID';
const dataFrameHint =
  'these are Grafana data frames: in Explore, download the trace with Inspector > Data > Download traces';
const logLineHint =
  'this is a log line: extract the OTLP JSON from it, or write traces with the Collector file exporter';

/** The fields that identify each unsupported format, and the hint to show for it. */
const unsupportedFormats: readonly (readonly [fields: readonly string[], hint: string])[] = [
  [['rootServiceName'], traceListHint],
  [['startNs'], traceListHint],
  [
    ['context', 'start_time'],
    'this is SDK console exporter output: send the spans with an OTLP exporter or through a Collector',
  ],
  [['schema', 'data'], dataFrameHint],
  [['fields', 'meta'], dataFrameHint],
  [['frames'], dataFrameHint],
  [['results'], dataFrameHint],
  [
    ['hits'],
    'this is an Elasticsearch response: extract its documents with `jq -c ".hits.hits[]"`, or import from Jaeger with --from URL',
  ],
  [['TraceId', 'SpanId'], 'this is a ClickHouse row: import from a Jaeger that reads this table, with --from URL'],
  [['log', 'stream'], 'this is a Docker log: extract the messages with `jq -j .log`'],
  [['message'], logLineHint],
  [['msg'], logLineHint],
];

/** Recognizes JSON that users often mistake for an importable trace, and explains how to get a real one. */
const describeUnsupported = (value: JsonObject): string =>
  unsupportedFormats.find(([fields]) => fields.every((field) => field in value))?.[1] ??
  `unsupported trace format with the fields ${Object.keys(value).slice(0, 5).join(', ')}`;
