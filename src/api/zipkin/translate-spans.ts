/**
 * Translates Zipkin spans into an OTLP export. Data that has no OTLP field becomes an attribute, named as in the
 * OpenTelemetry Collector, so that `encode-spans.ts` can reconstruct the original span.
 */
import { isIPv4, isIPv6 } from 'node:net';
import { spanKind, statusCode } from '../../otlp/constants.ts';
import { badRequest } from '../../common/errors.ts';
import { nsPerMs, nsPerUs } from '../../common/units.ts';
import { resourceSpans, span as spanSchema } from '../../otlp/schema.ts';
import { limitMessages, noSpanLimits, type SpanLimits, type SpanRejectionReason } from '../../otlp/span-limits.ts';
import { type JsonObject, type JsonValue, readObject } from '../../otlp/read-object.ts';
import type { WalkedExport } from '../../otlp/walk.ts';
import { concatBytes, WireError, type WireReader } from '../../otlp/wire.ts';
import { writeObject } from '../../otlp/write-object.ts';
import { isObject, getObjectArrayField, getObjectField, getStringField } from '../json/json-fields.ts';
import { zipkinSpan } from './messages.ts';
import { createNotAListError, splitJsonSpans, splitProtobufSpans } from './split-spans.ts';
import { encodeResourceSpans } from '../../otlp/regroup-spans.ts';

/** Maps Zipkin's span kinds, in protobuf enum order, to OTLP kind numbers. */
export const zipkinKinds = { CLIENT: 3, SERVER: 2, PRODUCER: 4, CONSUMER: 5 } as const;
const kindNames = [undefined, ...Object.keys(zipkinKinds)];
const kindsByName = new Map<unknown, number>([...Object.entries(zipkinKinds), ['INTERNAL', spanKind.internal]]);
const skippedSpansPerYield = 1_024;
const maxPort = 65_535;
/** The latest time that fits in a signed 64-bit integer. */
const maxTimeNs = 2n ** 63n - 1n;

export interface TranslatedSpans {
  /** An encoded ExportTraceServiceRequest. */
  readonly request: Uint8Array;
  /** Number of spans in `request`. */
  readonly spanCount: number;
  /** Spans rejected for a missing or invalid ID, or for a limit. All other spans are in `request`. */
  readonly rejected: WalkedExport['rejected'];
}

/** Throws `bad-request` if the body is not a list of spans. Yields periodically. */
export function* translateZipkinSpans(
  body: Uint8Array,
  isProtobuf: boolean,
  nowMs: number,
  limits: SpanLimits = noSpanLimits,
): Generator<void, TranslatedSpans, void> {
  const spansByService = new Map<string, Uint8Array[]>();
  const rejected = {
    count: 0,
    firstMessage: null as string | null,
    countsByReason: new Map<SpanRejectionReason, number>(),
  };
  let [count, v1Count] = [0, 0];
  const reject = (reason: SpanRejectionReason, describe: (limits: SpanLimits) => string): void => {
    rejected.count += 1;
    rejected.countsByReason.set(reason, (rejected.countsByReason.get(reason) ?? 0) + 1);
    rejected.firstMessage ??= `span ${count}: ${describe(limits)}`;
  };
  const addSpan = (span: unknown): void => {
    if (isV1Span(span)) v1Count += 1;
    const problem = validateSpan(span);
    if (problem !== null) return reject(problem[0], () => problem[1]);
    const service = getStringField(getObjectField(span as JsonObject, 'localEndpoint'), 'serviceName');
    const serviceSpans = spansByService.getOrInsert(service, []);
    // The copy releases the writer's much larger buffer.
    serviceSpans.push(new Uint8Array(writeObject(spanSchema, toOtlpSpan(span as JsonObject, nowMs))));
  };
  for (const { encoded, fieldCount } of isProtobuf ? splitProtobufSpans(body) : splitJsonSpans(body)) {
    if (count >= limits.spansPerRequestMax) reject('spans-per-request', limitMessages['spans-per-request']);
    else if (fieldCount > limits.fieldsMax) reject('fields', limitMessages.fields);
    else addSpan(typeof encoded === 'string' ? parseJsonSpan(encoded) : decodeSpan(encoded));
    count += 1;
    if (count < limits.spansPerRequestMax || count % skippedSpansPerYield === 0) yield;
  }
  if (count > 0 && v1Count === count)
    throw badRequest("Zipkin v1 spans are not supported: set the reporter's encoding to JSON_V2 or PROTO3");
  const resources: Uint8Array[] = [];
  for (const [service, spans] of spansByService) {
    const resource = { attributes: service === '' ? [] : [createStringAttribute('service.name', service)] };
    const scope = { resourceBytes: writeObject(resourceSpans, { resource }), scopeBytes: new Uint8Array(0) };
    resources.push(encodeResourceSpans(scope, spans));
    yield;
  }
  return { request: concatBytes(resources), spanCount: count - rejected.count, rejected };
}

/** Returns null if the span is malformed. */
function decodeSpan(reader: WireReader): JsonObject | null {
  try {
    const { kind, tags, ...span } = readObject(zipkinSpan, reader);
    return {
      ...span,
      ...(kind === undefined ? {} : { kind: kindNames[Number(kind)] ?? '' }),
      tags: Object.fromEntries(
        ((tags ?? []) as JsonObject[]).map((tag) => [getStringField(tag, 'key'), getStringField(tag, 'value')]),
      ),
    };
  } catch (error) {
    if (error instanceof WireError) return null;
    throw error;
  }
}

function parseJsonSpan(json: string): unknown {
  try {
    // Some reporters send null for absent fields.
    return JSON.parse(json, json.includes('null') ? (_, value: unknown) => value ?? undefined : undefined);
  } catch {
    throw createNotAListError();
  }
}

const isV1Span = (span: unknown): boolean =>
  isObject(span) &&
  ('binaryAnnotations' in span ||
    getObjectArrayField(span, 'annotations').some((annotation) => 'endpoint' in annotation));

/** Returns why the span must be rejected, or null. Only IDs are checked: any other invalid field is ignored. */
function validateSpan(span: unknown): readonly [reason: SpanRejectionReason, message: string] | null {
  if (!isObject(span)) return ['trace-id', 'a span must be an object, such as {"traceId": ..., "id": ...}'];
  const describeInvalidId = (name: string, digitCount: number): string =>
    `${name} must be 1 to ${digitCount} hex digits and must not be all zeros`;
  if (parseId(span, 'traceId', 32) === '') return ['trace-id', describeInvalidId('traceId', 32)];
  if (parseId(span, 'id', 16) === '') return ['span-id', describeInvalidId('id', 16)];
  // An all-zero ID means that there is no parent.
  if (parseId(span, 'parentId', 16) === '' && !/^0*$/.test(getStringField(span, 'parentId')))
    return ['span-id', 'parentId must be at most 16 hex digits'];
  return null;
}

function toOtlpSpan(span: JsonObject, nowMs: number): JsonObject {
  const annotations = getObjectArrayField(span, 'annotations').map((annotation) => ({
    timeNs: parseTimeNs(annotation, 'timestamp'),
    value: getStringField(annotation, 'value'),
  }));
  const timestampsNs = [parseTimeNs(span, 'timestamp'), ...annotations.map(({ timeNs }) => timeNs)].filter(
    (ns) => ns > 0n,
  );
  const startNs = timestampsNs[0] ?? BigInt(Math.floor(nowMs)) * nsPerMs;
  const endNs = startNs + parseTimeNs(span, 'duration');
  const tags = Object.entries(getObjectField(span, 'tags')).map(
    ([key, value]) => [key, stringifyValue(value)] as const,
  );
  const kind = kindsByName.get(getStringField(span, 'kind').toUpperCase());
  const [spanId, parentSpanId] = [parseId(span, 'id', 16), parseId(span, 'parentId', 16)];
  return {
    traceId: parseId(span, 'traceId', 32),
    spanId,
    // As in Zipkin, a span cannot be its own parent.
    ...(parentSpanId === '' || parentSpanId === spanId ? {} : { parentSpanId }),
    name: getStringField(span, 'name'),
    ...(kind === undefined ? {} : { kind }),
    startTimeUnixNano: String(startNs),
    endTimeUnixNano: String(endNs > maxTimeNs ? maxTimeNs : endNs),
    attributes: [
      ...tags.map(([key, value]) => createStringAttribute(key, value)),
      ...toEndpointAttributes(getObjectField(span, 'localEndpoint'), 'net.host'),
      ...toEndpointAttributes(getObjectField(span, 'remoteEndpoint'), 'net.peer'),
      ...['shared', 'debug'].flatMap((name) =>
        span[name] === true ? [{ key: `zipkin.${name}`, value: { boolValue: true } }] : [],
      ),
    ],
    events: annotations.map(({ timeNs, value }) => ({ timeUnixNano: String(timeNs), name: value })),
    ...deriveStatus(new Map(tags)),
  };
}

/**
 * Zipkin treats a span with an `error` tag as failed, regardless of the tag's value. Quorate makes an exception for
 * `error=false`, which OpenTelemetry writes.
 */
function deriveStatus(tags: ReadonlyMap<string, string>): JsonObject {
  const error = tags.get('error');
  // Some exporters write the numeric code, or the Collector's name for it.
  const code = tags.get('otel.status_code')?.replace('STATUS_CODE_', '') ?? '';
  if (['OK', '1'].includes(code)) return { status: { code: statusCode.ok } };
  if ((error === undefined || error === 'false') && !['ERROR', '2'].includes(code)) return {};
  // The redactor must apply the rules for each tag that is copied here to the status message.
  const message = tags.get('otel.status_description') ?? (error === 'true' ? '' : (error ?? ''));
  return { status: { code: statusCode.error, message } };
}

function toEndpointAttributes(endpoint: JsonObject, prefix: 'net.host' | 'net.peer'): JsonObject[] {
  const service = prefix === 'net.peer' ? getStringField(endpoint, 'serviceName') : '';
  // Zipkin ignores invalid addresses.
  const ip = [parseAddress(endpoint, 'ipv4'), parseAddress(endpoint, 'ipv6')].find(
    (address) => isIPv4(address) || isIPv6(address),
  );
  const port = Math.trunc(Number(stringifyValue(endpoint['port'] ?? 0)));
  return [
    ...(service === '' ? [] : [createStringAttribute('peer.service', service)]),
    ...(ip === undefined ? [] : [createStringAttribute(`${prefix}.ip`, ip)]),
    ...(port > 0 && port <= maxPort ? [{ key: `${prefix}.port`, value: { intValue: String(port) } }] : []),
  ];
}

/** An address is a string in JSON, and bytes in protobuf, which `readObject` returns as base64. */
function parseAddress(endpoint: JsonObject, name: 'ipv4' | 'ipv6'): string {
  const text = getStringField(endpoint, name);
  if (text === '' || isIPv4(text) || isIPv6(text)) return text;
  const bytes = Buffer.from(text, 'base64');
  if (bytes.length === 4) return bytes.join('.');
  if (bytes.length !== 16) return '';
  // URL parsing compresses the IPv6 address to its short form.
  return new URL(`http://[${(bytes.toString('hex').match(/.{4}/g) ?? []).join(':')}]`).hostname.slice(1, -1);
}

const createStringAttribute = (key: string, value: string): JsonObject => ({ key, value: { stringValue: value } });

/** Returns the ID padded to `digitCount` digits, or an empty string if it is missing, invalid or all zeros. */
function parseId(span: JsonObject, name: string, digitCount: 16 | 32): string {
  const id = getStringField(span, name).toLowerCase();
  return /^[\da-f]+$/.test(id) && id.length <= digitCount && !/^0+$/.test(id) ? id.padStart(digitCount, '0') : '';
}

/** Converts a Zipkin time or duration from microseconds. Returns 0 if it is invalid or negative. */
function parseTimeNs(object: JsonObject, name: string): bigint {
  const value = object[name];
  // Reporters in some languages write 1.7e15, or a fractional value.
  const digitsOrNumber =
    typeof value === 'string' && /^\d+$/.test(value) ? value : Math.trunc(Number(stringifyValue(value ?? '')));
  const timestamp =
    typeof digitsOrNumber === 'string'
      ? BigInt(digitsOrNumber.slice(0, 20))
      : digitsOrNumber > 0 && digitsOrNumber < 1e20
        ? BigInt(digitsOrNumber)
        : 0n;
  // A value too large to be microseconds is nanoseconds, which JSON parsing has rounded.
  const us = [timestamp, (timestamp + nsPerUs / 2n) / nsPerUs].find((candidate) => candidate * nsPerUs <= maxTimeNs);
  return (us ?? 0n) * nsPerUs;
}

/** Zipkin tag values are strings, but some reporters send numbers. */
const stringifyValue = (value: JsonValue): string =>
  typeof value === 'object' ? JSON.stringify(value) : String(value);
