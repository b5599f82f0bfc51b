/** Decodes the spans of a trace into the form that the GenAI parser (src/otlp/agents) expects. */
import { genAiKeys, callKindKeys } from '../../../src/otlp/agents/genai-keys.ts';
import type { TurnSpan } from '../../../src/otlp/agents/turn.ts';
import { anyValue, span as spanSchema } from '../../../src/otlp/schema.ts';
import { attributesTag, eventAttributesTag, eventsTag, keyTag, valueTag } from '../../../src/otlp/span-tags.ts';
import { WireReader } from '../../../src/otlp/wire.ts';
import { findLastField, scanFields } from '../protobuf-fields.ts';
import { getMessages, type DecodedMessage, readMessage, getString } from '../protobuf-message.ts';
import type { SpanEnvelope, SpanColumnTable } from '../span-columns.ts';
import { bytesEqual } from '../string-table.ts';

type AttributeValue = TurnSpan['attributes'][number][1];

const encodeUtf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

/** An attribute whose presence marks a span or an event as a model or tool call. */
interface CallMarker {
  readonly key: Uint8Array;
  /** The attribute values that identify a model or tool call. Null if the key alone identifies one. */
  readonly values: ReadonlySet<string> | null;
}

/** Keyed by the length of the attribute's key. */
type CallMarkers = ReadonlyMap<number, readonly CallMarker[]>;

/** Returns markers for the attributes that identify a model or tool call, plus one for each of `otherKeys`. */
const buildMarkers = (otherKeys: readonly string[]): CallMarkers =>
  Map.groupBy(
    [
      ...callKindKeys.map(([key, kinds]): CallMarker => {
        const callKinds = Object.entries(kinds).filter(([, kind]) => kind === 'model' || kind === 'tool');
        return { key: encodeUtf8(key), values: new Set(callKinds.map(([name]) => name)) };
      }),
      ...[...genAiKeys.tool, ...otherKeys].map((key): CallMarker => ({ key: encodeUtf8(key), values: null })),
    ],
    ({ key }) => key.length,
  );

const spanMarkers = buildMarkers([]);
/** Log records can hold a conversation that no span attribute reveals. */
const eventMarkers = buildMarkers([...genAiKeys.provider, 'prompt', 'response']);

/**
 * Whether the trace contains a model or tool call. This runs for every trace, so it decodes an attribute's value only
 * if its key is a call marker.
 */
export function hasAgentCalls({ count, envelopes, arrays }: SpanColumnTable): boolean {
  for (let span = 0; span < count; span += 1) {
    const { page } = envelopes[arrays.envelope[span] as number] as SpanEnvelope;
    const reader = new WireReader(page, arrays.start[span], arrays.end[span]);
    for (const [start, end] of scanFields(reader, attributesTag))
      if (isCallAttribute(spanMarkers, page, start, end)) return true;
    for (const event of scanFields(new WireReader(page, arrays.start[span], arrays.end[span]), eventsTag))
      for (const [start, end] of scanFields(new WireReader(page, ...event), eventAttributesTag))
        if (isCallAttribute(eventMarkers, page, start, end)) return true;
  }
  return false;
}

function isCallAttribute(markers: CallMarkers, page: Uint8Array, start: number, end: number): boolean {
  // Fast path: the key is the first field, and its length rules out nearly all attributes.
  if (page[start] === keyTag && !markers.has(page[start + 1] as number)) return false;
  const [keyStart, keyEnd] = findLastField(new WireReader(page, start, end), keyTag);
  const marker = markers.get(keyEnd - keyStart)?.find(({ key }) => bytesEqual(key, page, keyStart, keyEnd));
  if (marker === undefined) return false;
  const value = readMessage(
    anyValue,
    new WireReader(page, ...findLastField(new WireReader(page, start, end), valueTag)),
  );
  return marker.values?.has(getString(value, 'stringValue')) ?? true;
}

export interface AgentSpans {
  /** The earliest spans, up to the size limit. */
  readonly spans: readonly TurnSpan[];
  readonly unreadCount: number;
}

/**
 * Decodes spans in start order, up to `maxBytes`. The limit is needed because each model call repeats the whole message
 * history, so agent traces can be very large.
 */
export function decodeAgentSpans(columns: SpanColumnTable, maxBytes: number): AgentSpans {
  const { count, arrays } = columns;
  const spansByStart = Array.from({ length: count }, (_, span) => span).sort(
    (a, b) =>
      (arrays.startHigh[a] as number) - (arrays.startHigh[b] as number) ||
      (arrays.startLow[a] as number) - (arrays.startLow[b] as number) ||
      a - b,
  );
  const spans: TurnSpan[] = [];
  let totalBytes = 0;
  for (const span of spansByStart) {
    totalBytes += (arrays.end[span] as number) - (arrays.start[span] as number);
    if (totalBytes > maxBytes && spans.length > 0) break;
    spans.push(decodeSpan(columns, span));
  }
  return { spans, unreadCount: count - spans.length };
}

function decodeSpan({ envelopes, arrays, strings }: SpanColumnTable, span: number): TurnSpan {
  const { page, service } = envelopes[arrays.envelope[span] as number] as SpanEnvelope;
  const spanMessage = readMessage(spanSchema, new WireReader(page, arrays.start[span], arrays.end[span]));
  const status = (spanMessage['status'] as DecodedMessage | undefined) ?? {};
  return {
    spanId: getString(spanMessage, 'spanId'),
    parentSpanId: getString(spanMessage, 'parentSpanId'),
    name: getString(spanMessage, 'name'),
    resource: { serviceName: strings.values[service] ?? '' },
    startTimeUnixNano: (spanMessage['startTimeUnixNano'] as bigint | undefined) ?? 0n,
    endTimeUnixNano: (spanMessage['endTimeUnixNano'] as bigint | undefined) ?? 0n,
    attributes: decodeAttributes(spanMessage, 'attributes'),
    droppedAttributesCount: Number(spanMessage['droppedAttributesCount'] ?? 0),
    events: getMessages(spanMessage, 'events').map((event) => ({
      name: getString(event, 'name'),
      timeUnixNano: (event['timeUnixNano'] as bigint | undefined) ?? 0n,
      attributes: decodeAttributes(event, 'attributes'),
    })),
    status: { code: Number(status['code'] ?? 0), message: getString(status, 'message') },
  };
}

const decodeAttributes = (message: DecodedMessage, fieldName: string): [string, AttributeValue][] =>
  getMessages(message, fieldName).map((attribute) => [
    getString(attribute, 'key'),
    decodeValue(attribute['value'] as DecodedMessage | undefined),
  ]);

function decodeValue(value: DecodedMessage | undefined): AttributeValue {
  const [[kind, payload] = ['', null]] = Object.entries(value ?? {});
  if (kind === 'arrayValue') return getMessages(payload as DecodedMessage, 'values').map(decodeValue);
  return kind === 'kvlistValue'
    ? new Map(decodeAttributes(payload as DecodedMessage, 'values'))
    : (payload as AttributeValue);
}
