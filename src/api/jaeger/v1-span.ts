/**
 * Writes the JSON of Jaeger's v1 spans and processes directly from their protobuf messages, which is several times
 * faster than decoding them into objects. OTLP fields without a counterpart become tags. As in protobuf, fields can be
 * in any order, the last occurrence of a scalar wins, and the occurrences of a message are merged.
 *
 * A *list* is the JSON of an array without its brackets.
 */
import { nsPerUs } from '../../common/units.ts';
import { statusCode } from '../../otlp/constants.ts';
import { formatAttributeValue } from '../../otlp/format-value.ts';
import { placeholderKey } from '../../otlp/logs/placeholder.ts';
import { type AttributeValue, decodeAttributeValue } from '../../otlp/read-trace.ts';
import { peekKeyLength, readStringAttribute } from '../../otlp/span-fields.ts';
import * as tags from '../../otlp/span-tags.ts';
import { WireReader } from '../../otlp/wire.ts';
import { decodeUtf8 } from '../../query/filter/string-predicates.ts';
import { spanKinds } from '../../query/language/keywords.ts';
import type { PageSpan } from './page-spans.ts';
import { toJaegerServiceName } from './service-names.ts';
import { shortenTraceId } from './trace-id.ts';

/** The attribute in which Jaeger itself stores its warnings about a span. */
export const warningsAttribute = '@jaeger@warnings';

const placeholderWarning = 'this is a placeholder for log records whose span is not in the trace';
const scopeNameTag = 0x0a;
const scopeVersionTag = 0x12;
const emptyString = '""';
/** Matches any character but the printable ASCII ones that JSON does not escape. */
const specialCharacter = /[^ !#-[\]-~]/;

/** What the JSON of a span has from the rest of its trace. */
export interface SpanContext {
  /** In Jaeger's format. */
  readonly traceId: string;
  readonly processId: string;
  /** The result of `formatScopeTags`. */
  readonly scopeTags: string;
  /** A warning about the span's place in the trace, or null. */
  readonly warning: string | null;
}

export function formatSpan(span: PageSpan, { traceId, processId, scopeTags, warning }: SpanContext): string {
  const message = new MessageReader(span.bytes, span.start, span.end);
  const { wire } = message;
  let name = emptyString;
  let traceState = emptyString;
  let statusMessage = emptyString;
  let references = span.parentId === '' ? '' : formatReference('CHILD_OF', traceId, span.parentId);
  let spanTags = '';
  let logs = '';
  let storedWarnings: AttributeValue = null;
  let isPlaceholder = false;
  while (wire.offset < span.end) {
    const tag = wire.readTag();
    if (tag === tags.attributesTag) {
      const json = message.readAttribute();
      if (message.key === warningsAttribute) storedWarnings = message.decodeValue();
      else spanTags = append(spanTags, json);
      isPlaceholder ||= message.key === placeholderKey && message.decodeValue() === true;
    } else if (tag === tags.nameTag) name = message.readString();
    else if (tag === tags.traceStateTag) traceState = message.readString();
    else if (tag === tags.statusTag) statusMessage = readStatusMessage(message) ?? statusMessage;
    else if (tag === tags.eventsTag) logs = append(logs, readEvent(message));
    else if (tag === tags.linksTag) references = append(references, readLink(message));
    else wire.skip(tag);
  }
  if (span.statusCode === statusCode.error) spanTags = append(spanTags, errorTag);
  spanTags = append(spanTags, kindTags[span.kind] ?? '');
  spanTags = append(spanTags, statusTags[span.statusCode] ?? '');
  spanTags = append(spanTags, formatFieldTag('otel.status_description', statusMessage));
  spanTags = append(spanTags, scopeTags);
  spanTags = append(spanTags, formatFieldTag('w3c.tracestate', traceState));
  const warnings = Array.isArray(storedWarnings) ? [...(storedWarnings as readonly AttributeValue[])] : [];
  if (warning !== null) warnings.push(warning);
  if (isPlaceholder) warnings.push(placeholderWarning);
  const durationNs = span.endNs > span.startNs ? span.endNs - span.startNs : 0n;
  return (
    `{"traceID":"${traceId}","spanID":"${span.id}","operationName":${name},"references":[${references}],` +
    `"startTime":${toMicroseconds(span.startNs)},"duration":${toMicroseconds(durationNs)},"tags":[${spanTags}],` +
    `"logs":[${logs}],"processID":"${processId}","warnings":${formatWarnings(warnings)}}`
  );
}

/** `resourceBytes` holds the fields of a ResourceSpans message without its scopes. */
export function formatProcess(resourceBytes: Uint8Array): string {
  const message = MessageReader.open(resourceBytes);
  const { wire } = message;
  let serviceName = '';
  let processTags = '';
  for (let end = message.enterEnvelope(); end !== null; end = message.enterEnvelope())
    while (wire.offset < end) {
      const tag = wire.readTag();
      if (tag !== tags.resourceAttributesTag) {
        wire.skip(tag);
        continue;
      }
      const json = message.readAttribute();
      if (message.key === 'service.name') serviceName = message.decodeStringValue();
      else processTags = append(processTags, json);
    }
  return `{"serviceName":${JSON.stringify(toJaegerServiceName(serviceName))},"tags":[${processTags}]}`;
}

/** Returns a list of tags. `scopeBytes` holds the fields of a ScopeSpans message without its spans. */
export function formatScopeTags(scopeBytes: Uint8Array): string {
  const message = MessageReader.open(scopeBytes);
  const { wire } = message;
  let name = emptyString;
  let version = emptyString;
  for (let end = message.enterEnvelope(); end !== null; end = message.enterEnvelope())
    while (wire.offset < end) {
      const tag = wire.readTag();
      if (tag === scopeNameTag) name = message.readString();
      else if (tag === scopeVersionTag) version = message.readString();
      else wire.skip(tag);
    }
  return append(formatFieldTag('otel.scope.name', name), formatFieldTag('otel.scope.version', version));
}

/** Returns null if the status has no message. */
function readStatusMessage(message: MessageReader): string | null {
  const { wire } = message;
  let text: string | null = null;
  for (const end = message.enter(); wire.offset < end;) {
    const tag = wire.readTag();
    if (tag === tags.statusMessageTag) text = message.readString();
    else wire.skip(tag);
  }
  return text;
}

function readEvent(message: MessageReader): string {
  const { wire } = message;
  let timeNs = 0n;
  let name = emptyString;
  let fields = '';
  let hasEventField = false;
  for (const end = message.enter(); wire.offset < end;) {
    const tag = wire.readTag();
    if (tag === tags.eventAttributesTag) {
      fields = append(fields, message.readAttribute());
      hasEventField ||= message.key === 'event';
    } else if (tag === tags.eventTimeTag) timeNs = message.readTimeNs();
    else if (tag === tags.eventNameTag) name = message.readString();
    else wire.skip(tag);
  }
  if (!hasEventField) fields = append(formatFieldTag('event', name), fields);
  return `{"timestamp":${toMicroseconds(timeNs)},"fields":[${fields}]}`;
}

function readLink(message: MessageReader): string {
  const { wire } = message;
  let traceId = '';
  let spanId = '';
  let isParent = false;
  for (const end = message.enter(); wire.offset < end;) {
    const tag = wire.readTag();
    if (tag === tags.linkAttributesTag) {
      message.readAttribute();
      // OpenTracing allows several parents. Translation to OTLP turns them into links.
      isParent ||= message.key === 'opentracing.ref_type' && message.decodeValue() === 'child_of';
    } else if (tag === tags.traceIdTag) traceId = message.readId();
    else if (tag === tags.spanIdTag) spanId = message.readId();
    else wire.skip(tag);
  }
  return formatReference(isParent ? 'CHILD_OF' : 'FOLLOWS_FROM', shortenTraceId(traceId), spanId);
}

/** Reads the values of a message as JSON. Each `read` method expects the cursor after the tag of a field. */
class MessageReader {
  readonly wire: WireReader;
  /** The key of the attribute that was read last. */
  key = '';
  readonly #bytes: Buffer;
  readonly #start: number;
  /** The message with one character per byte. Slicing it is much cheaper than decoding each string. */
  readonly #latin1: string;
  #attributeStart = 0;
  #attributeEnd = 0;

  constructor(bytes: Buffer, start: number, end: number) {
    this.wire = new WireReader(bytes, start, end);
    this.#bytes = bytes;
    this.#start = start;
    this.#latin1 = bytes.toString('latin1', start, end);
  }

  static open({ buffer, byteOffset, length }: Uint8Array): MessageReader {
    return new MessageReader(Buffer.from(buffer, byteOffset, length), 0, length);
  }

  /** Moves to the start of a length-delimited value, and returns the offset of its end. */
  enter(): number {
    const length = this.wire.readLength();
    return this.wire.offset + length;
  }

  /** Enters the next Resource or InstrumentationScope message. Returns null if there is none. */
  enterEnvelope(): number | null {
    const { wire } = this;
    while (wire.offset < wire.end) {
      const tag = wire.readTag();
      if (tag === tags.envelopeTag) return this.enter();
      wire.skip(tag);
    }
    return null;
  }

  readString(): string {
    const end = this.enter();
    const start = this.wire.offset;
    this.wire.offset = end;
    const text = this.#slicePlainText(start, end);
    return text === null ? JSON.stringify(this.#bytes.toString('utf8', start, end)) : `"${text}"`;
  }

  /** Returns hex digits, without quotes. */
  readId(): string {
    const end = this.enter();
    const start = this.wire.offset;
    this.wire.offset = end;
    return this.#bytes.toString('hex', start, end);
  }

  readTimeNs(): bigint {
    const { offset } = this.wire;
    this.wire.advance(8);
    return this.#bytes.readBigUInt64LE(offset);
  }

  /** Returns the JSON of a tag, and sets `key`. */
  readAttribute(): string {
    const end = this.enter();
    const start = this.wire.offset;
    this.#attributeStart = start;
    this.#attributeEnd = end;
    const json = this.#readUsualAttribute(start, end) ?? this.#formatDecodedAttribute(start, end);
    this.wire.offset = end;
    return json;
  }

  /** Returns the value of the attribute that was read last. */
  decodeValue(): AttributeValue {
    return decodeAttributeValue(this.#bytes, this.#attributeStart, this.#attributeEnd);
  }

  /** Like `decodeValue`, but returns '' for a value that is not a string. */
  decodeStringValue(): string {
    return decodeUtf8(readStringAttribute(this.#bytes, this.#attributeStart, this.#attributeEnd).text);
  }

  /** Returns null unless the attribute is a plain key followed by one string or unsigned 32-bit integer. */
  #readUsualAttribute(start: number, end: number): string | null {
    const { wire } = this;
    const keyLength = peekKeyLength(this.#bytes, start, end);
    const keyEnd = start + 2 + keyLength;
    const key = keyLength < 0 ? null : this.#slicePlainText(start + 2, keyEnd);
    if (key === null) return null;
    this.key = key;
    wire.offset = keyEnd + 1;
    const type = wire.readLength() === 0 ? null : wire.readTag();
    if (type === tags.textTag) {
      const text = this.readString();
      return wire.offset === end ? `{"key":"${key}","type":"string","value":${text}}` : null;
    }
    if (type !== tags.integerTag) return null;
    wire.readVarint64();
    return wire.offset === end && wire.high === 0 ? `{"key":"${key}","type":"int64","value":${wire.low}}` : null;
  }

  #formatDecodedAttribute(start: number, end: number): string {
    this.key = decodeUtf8(readStringAttribute(this.#bytes, start, end).key);
    return JSON.stringify({ key: this.key, ...toTypedValue(this.decodeValue()) });
  }

  /** Returns null if the text must be decoded as UTF-8, or escaped. */
  #slicePlainText(start: number, end: number): string | null {
    const text = this.#latin1.slice(start - this.#start, end - this.#start);
    return specialCharacter.test(text) ? null : text;
  }
}

interface TypedValue {
  readonly type: 'string' | 'bool' | 'int64' | 'float64' | 'binary';
  readonly value: string | boolean | number;
}

function toTypedValue(value: AttributeValue): TypedValue {
  switch (typeof value) {
    case 'boolean':
      return { type: 'bool', value };
    case 'number':
      return { type: 'float64', value: Number.isFinite(value) ? value : String(value) };
    case 'bigint': {
      const number = Number(value);
      return { type: 'int64', value: Number.isSafeInteger(number) ? number : String(value) };
    }
    default:
      return { type: value instanceof Uint8Array ? 'binary' : 'string', value: formatAttributeValue(value) };
  }
}

const append = (list: string, items: string): string =>
  list === '' || items === '' ? list + items : `${list},${items}`;

const toMicroseconds = (ns: bigint): number => Number(ns / nsPerUs);

const formatReference = (type: 'CHILD_OF' | 'FOLLOWS_FROM', traceId: string, spanId: string): string =>
  `{"refType":"${type}","traceID":"${traceId}","spanID":"${spanId}"}`;

/** A client can store values of any type as warnings, and `JSON.stringify` throws on a bigint. */
const formatWarnings = (warnings: readonly AttributeValue[]): string =>
  warnings.length === 0
    ? 'null'
    : JSON.stringify(warnings, (_, value: unknown) => (typeof value === 'bigint' ? String(value) : value));

/** Returns the tag for a field of a span, or an empty list if the field is empty. `text` is a JSON string. */
const formatFieldTag = (key: string, text: string): string =>
  text === emptyString ? '' : `{"key":"${key}","type":"string","value":${text}}`;

const errorTag = '{"key":"error","type":"bool","value":true}';
const kindTags = spanKinds.map((name, kind) => (kind === 0 ? '' : formatFieldTag('span.kind', `"${name}"`)));
const statusTags = ['', 'OK', 'ERROR'].map((name) => formatFieldTag('otel.status_code', `"${name}"`));
