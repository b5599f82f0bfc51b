/** Decodes all fields of a span into strings for the details panel. */
import { readRecordedProvenance, type RecordedProvenance } from '../../src/otlp/provenance.ts';
import { isExceptionEvent } from '../../src/otlp/span-outcome.ts';
import {
  instrumentationScope as scopeSchema,
  resource as resourceSchema,
  span as spanSchema,
} from '../../src/otlp/schema.ts';
import { WireReader } from '../../src/otlp/wire.ts';
import { getMessages, type DecodedMessage, readMessage, getString } from './protobuf-message.ts';
import type { SpanEnvelope, SpanColumnTable } from './span-columns.ts';

export interface DisplayAttribute {
  readonly key: string;
  readonly value: string;
  /** Whether the value is a string, which determines how it is quoted in a query. */
  readonly isString: boolean;
}

export interface SpanEvent {
  readonly name: string;
  /** Nanoseconds since the epoch. */
  readonly timeNs: bigint;
  readonly isException: boolean;
  readonly attributes: readonly DisplayAttribute[];
}

export interface SpanLink {
  readonly traceId: string;
  readonly spanId: string;
  readonly attributes: readonly DisplayAttribute[];
}

export interface SpanDetails {
  readonly provenance: RecordedProvenance;
  readonly attributes: readonly DisplayAttribute[];
  readonly resource: readonly DisplayAttribute[];
  readonly scope: string;
  readonly events: readonly SpanEvent[];
  readonly links: readonly SpanLink[];
  readonly statusMessage: string;
  /** Total number of attributes, events and links that the sender dropped. */
  readonly droppedCount: number;
}

export function decodeSpanDetails(columns: SpanColumnTable, span: number): SpanDetails {
  return {
    ...decodeEnvelopeDetails(columns, columns.arrays.envelope[span] as number),
    ...decodeOwnDetails(columns, span),
  };
}

/** The details that all spans of an envelope share. */
export function decodeEnvelopeDetails(columns: SpanColumnTable, envelope: number) {
  const { page, start, resource, scope } = columns.envelopes[envelope] as SpanEnvelope;
  const scopeMessage = readMessage(scopeSchema, new WireReader(page, ...scope));
  return {
    provenance: readRecordedProvenance(page.subarray(start)),
    resource: decodeAttributes(readMessage(resourceSchema, new WireReader(page, ...resource))),
    scope: `${getString(scopeMessage, 'name')} ${getString(scopeMessage, 'version')}`.trim(),
  };
}

export function decodeOwnDetails(columns: SpanColumnTable, span: number) {
  const { page } = columns.envelopes[columns.arrays.envelope[span] as number] as SpanEnvelope;
  const spanMessage = readMessage(
    spanSchema,
    new WireReader(page, columns.arrays.start[span], columns.arrays.end[span]),
  );
  return {
    name: getString(spanMessage, 'name'),
    spanId: getString(spanMessage, 'spanId'),
    attributes: decodeAttributes(spanMessage),
    events: getMessages(spanMessage, 'events').map(decodeEvent),
    links: getMessages(spanMessage, 'links').map((link) => ({
      traceId: getString(link, 'traceId'),
      spanId: getString(link, 'spanId'),
      attributes: decodeAttributes(link),
    })),
    statusMessage: getString((spanMessage['status'] as DecodedMessage | undefined) ?? {}, 'message'),
    droppedCount: ['droppedAttributesCount', 'droppedEventsCount', 'droppedLinksCount'].reduce(
      (sum, name) => sum + Number(spanMessage[name] ?? 0),
      0,
    ),
  };
}

function decodeEvent(event: DecodedMessage): SpanEvent {
  const [name, attributes] = [getString(event, 'name'), decodeAttributes(event)];
  return {
    name,
    timeNs: (event['timeUnixNano'] as bigint | undefined) ?? 0n,
    isException: isExceptionEvent({ name, attributes: attributes.map(({ key, value }) => [key, value]) }),
    attributes,
  };
}

const decodeAttributes = (message: DecodedMessage): DisplayAttribute[] =>
  getMessages(message, 'attributes').map((attribute) => {
    const value = attribute['value'] as DecodedMessage | undefined;
    return {
      key: getString(attribute, 'key'),
      value: formatAnyValue(value),
      isString: value?.['stringValue'] !== undefined,
    };
  });

/** Formats an OTLP AnyValue. Maps and arrays become JSON, without loss of numeric precision. */
export function formatAnyValue(value: DecodedMessage | undefined): string {
  const [[kind, payload] = ['', '']] = Object.entries(value ?? {});
  switch (kind) {
    case 'arrayValue':
      return `[${getMessages(payload as DecodedMessage, 'values')
        .map(formatAsJson)
        .join(',')}]`;
    case 'kvlistValue':
      return `{${getMessages(payload as DecodedMessage, 'values')
        .map(
          (entry) =>
            `${JSON.stringify(getString(entry, 'key'))}:${formatAsJson(entry['value'] as DecodedMessage | undefined)}`,
        )
        .join(',')}}`;
    case 'bytesValue':
      return Array.from(payload as Uint8Array, (byte) => byte.toString(16).padStart(2, '0')).join(' ');
    default:
      return typeof payload === 'object' ? '' : String(payload);
  }
}

function formatAsJson(value: DecodedMessage | undefined): string {
  const [kind] = Object.keys(value ?? {});
  const text = formatAnyValue(value);
  return kind === 'stringValue' || kind === 'bytesValue' ? JSON.stringify(text) : text || 'null';
}
