/**
 * Decodes stored traces into plain objects, for code that handles individual spans: compatibility APIs, the CLI and
 * tests.
 */
import { readRecordedProvenance, type RecordedProvenance } from './provenance.ts';
import { keyValue, resourceSpans, scopeSpans, span } from './schema.ts';
import {
  cloneReader,
  makeMessageTag,
  iterateNestedMessages,
  readObject,
  type JsonObject,
  type JsonValue,
} from './read-object.ts';
import type { Scope } from './walk.ts';
import { WireReader } from './wire.ts';

/** An empty value is null, an integer is a bigint, and a double is a number. */
export type AttributeValue =
  | null
  | string
  | boolean
  | bigint
  | number
  | Uint8Array
  | readonly AttributeValue[]
  /** If a key occurs twice, the last value wins. */
  | ReadonlyMap<string, AttributeValue>;
/** In the order that the client sent. A key can occur twice, although OTLP forbids it. */
export type Attributes = readonly (readonly [key: string, value: AttributeValue])[];

export interface DecodedResource extends RecordedProvenance {
  /** `service.name`, or '' if the resource has none. */
  readonly serviceName: string;
  readonly attributes: Attributes;
  readonly schemaUrl: string;
}

export interface DecodedScope {
  readonly name: string;
  readonly version: string;
  readonly attributes: Attributes;
  readonly schemaUrl: string;
}

export interface DecodedSpan {
  /** All spans of a resource share this object. */
  readonly resource: DecodedResource;
  readonly scope: DecodedScope;
  /** IDs are lowercase hex, or '' if absent. */
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId: string;
  readonly traceState: string;
  readonly flags: number;
  readonly name: string;
  /** Span.SpanKind: 0 unspecified, 1 internal, 2 server, 3 client, 4 producer, 5 consumer. */
  readonly kind: number;
  readonly startTimeUnixNano: bigint;
  readonly endTimeUnixNano: bigint;
  readonly attributes: Attributes;
  readonly droppedAttributesCount: number;
  readonly events: readonly DecodedEvent[];
  readonly droppedEventsCount: number;
  readonly links: readonly DecodedLink[];
  readonly droppedLinksCount: number;
  /** Status.StatusCode: 0 unset, 1 ok, 2 error. */
  readonly status: { readonly code: number; readonly message: string };
}

export interface DecodedEvent {
  readonly timeUnixNano: bigint;
  readonly name: string;
  readonly attributes: Attributes;
  readonly droppedAttributesCount: number;
}

export interface DecodedLink {
  readonly traceId: string;
  readonly spanId: string;
  readonly traceState: string;
  readonly flags: number;
  readonly attributes: Attributes;
  readonly droppedAttributesCount: number;
}

/** Decodes the spans of a TracesData message, in order. Throws WireError if it is malformed. */
export const decodeTrace = (traces: Uint8Array): DecodedSpan[] => [...iterateSpans(traces)];

/** Like `decodeTrace`, but decodes lazily, because a trace can have 100,000 spans. */
export function* iterateSpans(traces: Uint8Array): Generator<DecodedSpan, void, void> {
  for (const resourceReader of iterateNestedMessages(new WireReader(traces), makeMessageTag(1))) {
    const resource = toResource(
      readObject(resourceSpans, cloneReader(resourceReader), makeMessageTag(2)),
      traces.subarray(resourceReader.offset, resourceReader.end),
    );
    for (const scopeReader of iterateNestedMessages(resourceReader, makeMessageTag(2))) {
      const scope = toScope(readObject(scopeSpans, cloneReader(scopeReader), makeMessageTag(2)));
      for (const spanReader of iterateNestedMessages(scopeReader, makeMessageTag(2)))
        yield toSpan(readObject(span, spanReader), resource, scope);
    }
  }
}

/** Decodes the resource and scope that the spans of a ScopeSpans message share. */
export function decodeResourceAndScope({ resourceBytes, scopeBytes }: Scope): Pick<DecodedSpan, 'resource' | 'scope'> {
  return {
    resource: toResource(readObject(resourceSpans, new WireReader(resourceBytes)), resourceBytes),
    scope: toScope(readObject(scopeSpans, new WireReader(scopeBytes))),
  };
}

/** Decodes the value of the KeyValue message in bytes[start, end). Throws WireError if it is malformed. */
export const decodeAttributeValue = (bytes: Uint8Array, start: number, end: number): AttributeValue =>
  toAttributeValue(getObject(readObject(keyValue, new WireReader(bytes, start, end)), 'value'));

/** Decodes the span message in bytes[start, end). Throws WireError if it is malformed. */
export function decodeSpanMessage(
  { resource, scope }: Pick<DecodedSpan, 'resource' | 'scope'>,
  bytes: Uint8Array,
  start: number,
  end: number,
): DecodedSpan {
  return toSpan(readObject(span, new WireReader(bytes, start, end)), resource, scope);
}

function toResource(json: JsonObject, resourceBytes: Uint8Array): DecodedResource {
  const attributes = getAttributes(getObject(json, 'resource'));
  const serviceName = attributes.findLast(([key]) => key === 'service.name')?.[1];
  return {
    serviceName: typeof serviceName === 'string' ? serviceName : '',
    attributes,
    schemaUrl: getString(json, 'schemaUrl'),
    ...readRecordedProvenance(resourceBytes),
  };
}

function toScope(json: JsonObject): DecodedScope {
  const scope = getObject(json, 'scope');
  return {
    name: getString(scope, 'name'),
    version: getString(scope, 'version'),
    attributes: getAttributes(scope),
    schemaUrl: getString(json, 'schemaUrl'),
  };
}

function toSpan(json: JsonObject, resource: DecodedResource, scope: DecodedScope): DecodedSpan {
  const status = getObject(json, 'status');
  return {
    resource,
    scope,
    traceId: getString(json, 'traceId'),
    spanId: getString(json, 'spanId'),
    parentSpanId: getString(json, 'parentSpanId'),
    traceState: getString(json, 'traceState'),
    flags: getNumber(json, 'flags'),
    name: getString(json, 'name'),
    kind: getNumber(json, 'kind'),
    startTimeUnixNano: BigInt(getString(json, 'startTimeUnixNano')),
    endTimeUnixNano: BigInt(getString(json, 'endTimeUnixNano')),
    attributes: getAttributes(json),
    droppedAttributesCount: getNumber(json, 'droppedAttributesCount'),
    events: getObjects(json, 'events').map((event) => ({
      timeUnixNano: BigInt(getString(event, 'timeUnixNano')),
      name: getString(event, 'name'),
      attributes: getAttributes(event),
      droppedAttributesCount: getNumber(event, 'droppedAttributesCount'),
    })),
    droppedEventsCount: getNumber(json, 'droppedEventsCount'),
    links: getObjects(json, 'links').map((link) => ({
      traceId: getString(link, 'traceId'),
      spanId: getString(link, 'spanId'),
      traceState: getString(link, 'traceState'),
      flags: getNumber(link, 'flags'),
      attributes: getAttributes(link),
      droppedAttributesCount: getNumber(link, 'droppedAttributesCount'),
    })),
    droppedLinksCount: getNumber(json, 'droppedLinksCount'),
    status: { code: getNumber(status, 'code'), message: getString(status, 'message') },
  };
}

function getAttributes(json: JsonObject, name = 'attributes'): Attributes {
  return getObjects(json, name).map((entry) => [getString(entry, 'key'), toAttributeValue(getObject(entry, 'value'))]);
}

function toAttributeValue(json: JsonObject): AttributeValue {
  const [name] = Object.keys(json);
  switch (name) {
    case 'stringValue':
      return getString(json, name);
    case 'boolValue':
      return json[name] === true;
    case 'intValue':
      return BigInt(getString(json, name));
    case 'doubleValue':
      return Number(json[name]);
    case 'arrayValue':
      return getObjects(getObject(json, name), 'values').map(toAttributeValue);
    case 'kvlistValue':
      return new Map(getAttributes(getObject(json, name), 'values'));
    case 'bytesValue':
      return Buffer.from(getString(json, name), 'base64');
    default:
      return null;
  }
}

function getString(json: JsonObject, name: string): string {
  const value = json[name];
  return typeof value === 'string' ? value : '';
}

function getNumber(json: JsonObject, name: string): number {
  const value = json[name];
  return typeof value === 'number' ? value : 0;
}

function getObject(json: JsonObject, name: string): JsonObject {
  return asObject(json[name]);
}

function getObjects(json: JsonObject, name: string): JsonObject[] {
  const value = json[name];
  return Array.isArray(value) ? value.map(asObject) : [];
}

function asObject(value: JsonValue | undefined): JsonObject {
  return typeof value === 'object' && !Array.isArray(value) ? value : {};
}
