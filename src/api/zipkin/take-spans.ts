/**
 * Turns the spans that Zipkin's reporters send into an OTLP export. What OTLP has no field for becomes an attribute with the
 * name that the OpenTelemetry Collector gives it, so that `show-spans.ts` can give the same span back.
 */
import { isIPv4, isIPv6 } from 'node:net';
import { statusCode } from '../../otlp/constants.ts';
import { badRequest } from '../../common/errors.ts';
import { nsPerMs, nsPerUs } from '../../common/units.ts';
import { tracesData } from '../../otlp/schema.ts';
import type { SpanRejectionReason } from '../../otlp/span-limits.ts';
import {
  type JsonObject,
  type JsonValue,
  makeMessageTag,
  iterateNestedMessages,
  readObject,
} from '../../otlp/read-object.ts';
import type { WalkedExport } from '../../otlp/walk.ts';
import { WireError, WireReader } from '../../otlp/wire.ts';
import { writeObject } from '../../otlp/write-object.ts';
import { findNestingError } from '../http/json-body.ts';
import { isObject, getObjectArrayField, getObjectField, getStringField } from '../json/json-fields.ts';
import { zipkinSpan } from './messages.ts';

/** In the order of their numbers in protobuf, and as the kinds of OTLP. */
export const zipkinKinds = { CLIENT: 3, SERVER: 2, PRODUCER: 4, CONSUMER: 5 } as const;
const kindNames = [undefined, ...Object.keys(zipkinKinds)];
const kindsByName = new Map<unknown, number>([...Object.entries(zipkinKinds), ['INTERNAL', 1]]);
const portMax = 65_535;
/** Later times do not fit into 64 bits with a sign. */
const timeMaxNs = 2n ** 63n - 1n;

export interface TranslatedSpans {
  /** The bytes of an ExportTraceServiceRequest. */
  readonly request: Uint8Array;
  /** Spans in it. */
  readonly spanCount: number;
  /** Spans without the ids that every span needs. All others are in the request. */
  readonly rejected: WalkedExport['rejected'];
}

/** A job that can pause. Throws `bad-request` if the body is no list of spans. */
export function* translatingSpans(
  body: Uint8Array,
  isProtobuf: boolean,
  nowMs: number,
): Generator<void, TranslatedSpans, void> {
  const spans = isProtobuf ? fromProtobuf(body) : fromJson(body);
  const byService = new Map<string, JsonValue[]>();
  const countsByReason = new Map<SpanRejectionReason, number>();
  let firstMessage: string | null = null;
  let count = 0;
  for (const [at, span] of spans.entries()) {
    const [fault, reason] = mistakeIn(span) ?? [];
    if (fault === undefined) {
      const service = getStringField(getObjectField(span as JsonObject, 'localEndpoint'), 'serviceName');
      const known = byService.get(service) ?? [];
      byService.set(service, known);
      known.push(otlpSpan(span as JsonObject, nowMs));
    } else {
      countsByReason.set(fault, (countsByReason.get(fault) ?? 0) + 1);
      firstMessage ??= `span ${at}: ${reason}`;
      count += 1;
    }
    yield;
  }
  const resourceSpans = [...byService].map(([service, own]) => ({
    resource: { attributes: service === '' ? [] : [attribute('service.name', service)] },
    scopeSpans: [{ spans: own }],
  }));
  yield;
  const request = writeObject(tracesData, { resourceSpans });
  return { request, spanCount: spans.length - count, rejected: { count, firstMessage, countsByReason } };
}

/** null: the bytes of this span are damaged. */
function fromProtobuf(body: Uint8Array): (JsonObject | null)[] {
  try {
    return Array.from(iterateNestedMessages(new WireReader(body), makeMessageTag(1)), ({ bytes, offset, end }) =>
      spanIn(new WireReader(bytes, offset, end)),
    );
  } catch (error) {
    if (error instanceof WireError) throw badRequest(`the body is not a ListOfSpans of Zipkin: ${error.message}`);
    throw error;
  }
}

function spanIn(message: WireReader): JsonObject | null {
  try {
    const { kind, tags, ...span } = readObject(zipkinSpan, message);
    return {
      ...span,
      ...(kind === undefined ? {} : { kind: kindNames[Number(kind)] ?? '' }),
      tags: Object.fromEntries(
        ((tags ?? []) as JsonObject[]).map((one) => [getStringField(one, 'key'), getStringField(one, 'value')]),
      ),
    };
  } catch (error) {
    if (error instanceof WireError) return null;
    throw error;
  }
}

function fromJson(body: Uint8Array): unknown[] {
  // Reporters that have nothing to send may send nothing.
  if (body.length === 0) return [];
  // The decoder drops a byte order mark.
  const json = new TextDecoder().decode(body);
  const nestingError = findNestingError(json);
  if (nestingError !== null) throw nestingError;
  let list: unknown;
  try {
    // Some reporters send null for what a span does not have.
    list = JSON.parse(json, (_, value: unknown) => value ?? undefined);
  } catch {
    list = null;
  }
  if (!Array.isArray(list))
    throw badRequest('the body is not a list of Zipkin spans in JSON: send [{"traceId": ..., "id": ...}]');
  // A null in the list is a hole by now.
  const spans = Array.from<unknown>(list);
  if (spans.length > 0 && spans.every(isOfV1))
    throw badRequest("these are spans of Zipkin's format v1: set the encoder of the reporter to JSON_V2 or PROTO3");
  return spans;
}

const isOfV1 = (span: unknown): boolean =>
  isObject(span) &&
  ('binaryAnnotations' in span || getObjectArrayField(span, 'annotations').some((one) => 'endpoint' in one));

/** Why this span cannot be stored; null if it can. All else that is odd costs only the field. */
function mistakeIn(span: unknown): readonly [fault: SpanRejectionReason, reason: string] | null {
  if (!isObject(span)) return ['trace-id', 'this is not a span: send {"traceId": ..., "id": ...}'];
  const message = (name: string, digits: number): string =>
    `${name} must have up to ${digits} hex digits, and not all zeros`;
  if (idOf(span, 'traceId', 32) === '') return ['trace-id', message('traceId', 32)];
  if (idOf(span, 'id', 16) === '') return ['span-id', message('id', 16)];
  // Zeros mean that there is no parent.
  if (idOf(span, 'parentId', 16) === '' && !/^0*$/.test(getStringField(span, 'parentId')))
    return ['span-id', 'parentId must have up to 16 hex digits'];
  return null;
}

function otlpSpan(span: JsonObject, nowMs: number): JsonObject {
  const annotations = getObjectArrayField(span, 'annotations').map((one) => ({
    timeNs: nsOf(one, 'timestamp'),
    value: getStringField(one, 'value'),
  }));
  const times = [nsOf(span, 'timestamp'), ...annotations.map(({ timeNs }) => timeNs)].filter((ns) => ns > 0n);
  const start = times[0] ?? BigInt(Math.floor(nowMs)) * nsPerMs;
  const end = start + nsOf(span, 'duration');
  const tags = Object.entries(getObjectField(span, 'tags')).map(([key, value]) => [key, textIn(value)] as const);
  const kind = kindsByName.get(getStringField(span, 'kind').toUpperCase());
  const [spanId, parentSpanId] = [idOf(span, 'id', 16), idOf(span, 'parentId', 16)];
  return {
    traceId: idOf(span, 'traceId', 32),
    spanId,
    // As in Zipkin, a span is not its own parent.
    ...(parentSpanId === '' || parentSpanId === spanId ? {} : { parentSpanId }),
    name: getStringField(span, 'name'),
    ...(kind === undefined ? {} : { kind }),
    startTimeUnixNano: String(start),
    endTimeUnixNano: String(end > timeMaxNs ? timeMaxNs : end),
    attributes: [
      ...tags.map(([key, value]) => attribute(key, value)),
      ...endpointAttributes(getObjectField(span, 'localEndpoint'), 'net.host'),
      ...endpointAttributes(getObjectField(span, 'remoteEndpoint'), 'net.peer'),
      ...['shared', 'debug'].flatMap((name) =>
        span[name] === true ? [{ key: `zipkin.${name}`, value: { boolValue: true } }] : [],
      ),
    ],
    events: annotations.map(({ timeNs, value }) => ({ timeUnixNano: String(timeNs), name: value })),
    ...statusOf(new Map(tags)),
  };
}

/** In Zipkin, a span with the tag `error` has failed, whatever the tag says. OpenTelemetry also writes `error=false`. */
function statusOf(tags: ReadonlyMap<string, string>): JsonObject {
  const error = tags.get('error');
  // Some exporters write the number, or the name that the Collector has for it.
  const code = tags.get('otel.status_code')?.replace('STATUS_CODE_', '') ?? '';
  if (['OK', '1'].includes(code)) return { status: { code: 1 } };
  if ((error === undefined || error === 'false') && !['ERROR', '2'].includes(code)) return {};
  const message = tags.get('otel.status_description') ?? (error === 'true' ? '' : (error ?? ''));
  return { status: { code: statusCode.error, message } };
}

function endpointAttributes(endpoint: JsonObject, prefix: 'net.host' | 'net.peer'): JsonObject[] {
  const service = prefix === 'net.peer' ? getStringField(endpoint, 'serviceName') : '';
  // Of addresses that are none, Zipkin takes no notice.
  const ip = [addressOf(endpoint, 'ipv4'), addressOf(endpoint, 'ipv6')].find((one) => isIPv4(one) || isIPv6(one));
  const port = Math.trunc(Number(endpoint['port'] ?? 0));
  return [
    ...(service === '' ? [] : [attribute('peer.service', service)]),
    ...(ip === undefined ? [] : [attribute(`${prefix}.ip`, ip)]),
    ...(port > 0 && port <= portMax ? [{ key: `${prefix}.port`, value: { intValue: String(port) } }] : []),
  ];
}

/** Text in JSON, and bytes in protobuf, which `readObject` makes base64 of. */
function addressOf(endpoint: JsonObject, name: 'ipv4' | 'ipv6'): string {
  const text = getStringField(endpoint, name);
  if (text === '' || isIPv4(text) || isIPv6(text)) return text;
  const bytes = Buffer.from(text, 'base64');
  if (bytes.length === 4) return bytes.join('.');
  if (bytes.length !== 16) return '';
  // A URL has the short form of the address.
  return new URL(`http://[${(bytes.toString('hex').match(/.{4}/g) ?? []).join(':')}]`).hostname.slice(1, -1);
}

const attribute = (key: string, value: string): JsonObject => ({ key, value: { stringValue: value } });

/** '' if the span has no such id. */
function idOf(span: JsonObject, name: string, digits: 16 | 32): string {
  const id = getStringField(span, name).toLowerCase();
  return /^[\da-f]+$/.test(id) && id.length <= digits && !/^0+$/.test(id) ? id.padStart(digits, '0') : '';
}

/** Zipkin's times are in us. What is no time, or negative, counts as 0. */
function nsOf(object: JsonObject, name: string): bigint {
  const value = object[name];
  // Some languages write 1.7e15, or a fraction.
  const text = typeof value === 'string' && /^\d+$/.test(value) ? value : Math.trunc(Number(textIn(value ?? '')));
  const number = typeof text === 'string' ? BigInt(text.slice(0, 20)) : text > 0 && text < 1e20 ? BigInt(text) : 0n;
  // A number that is too large for us is in ns, and JSON has rounded it.
  const us = [number, (number + nsPerUs / 2n) / nsPerUs].find((one) => one * nsPerUs <= timeMaxNs);
  return (us ?? 0n) * nsPerUs;
}

/** Tags are texts in Zipkin. Some reporters send numbers. */
const textIn = (value: JsonValue): string => (typeof value === 'object' ? JSON.stringify(value) : String(value));
