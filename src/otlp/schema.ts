/**
 * The messages of opentelemetry-proto 1.11 that make up a trace (trace.proto, common.proto, resource.proto), as a
 * table. The export walker uses its wire types, and the JSON codec its names. Any other field is unknown: the walker
 * preserves its bytes, and the JSON codec ignores it.
 *
 * AnyValue.string_value_strindex and KeyValue.key_strindex are omitted on purpose. They belong to profiles, and a trace
 * receiver must treat them as absent.
 */
import { wireTypes, type WireType } from './wire.ts';

export type ScalarType =
  | 'string'
  | 'bytes'
  | 'id'
  | 'bool'
  | 'uint32'
  | 'fixed32'
  | 'enum'
  | 'int64'
  | 'fixed64'
  | 'double';

export interface FieldSchema {
  readonly number: number;
  /** The lowerCamelCase name of OTLP JSON. */
  readonly name: string;
  readonly repeated: boolean;
  readonly type: ScalarType | 'message';
  /** The schema of the nested message. Null unless the type is `message`. */
  readonly message: MessageSchema | null;
}

export interface MessageSchema {
  readonly name: string;
  /** True if at most one field may be set, in which case a default value counts as set (AnyValue). */
  readonly oneof: boolean;
  /** Sorted by field number. */
  readonly fields: readonly FieldSchema[];
  /** Deprecated fields that OTLP JSON used before OTLP 0.15. */
  readonly legacyFields: readonly FieldSchema[];
}

const wireTypeByFieldType: Readonly<Record<FieldSchema['type'], WireType>> = {
  string: wireTypes.bytes,
  bytes: wireTypes.bytes,
  id: wireTypes.bytes,
  message: wireTypes.bytes,
  bool: wireTypes.varint,
  uint32: wireTypes.varint,
  enum: wireTypes.varint,
  int64: wireTypes.varint,
  fixed64: wireTypes.fixed64,
  double: wireTypes.fixed64,
  fixed32: wireTypes.fixed32,
};

export function getWireType(field: FieldSchema): WireType {
  return wireTypeByFieldType[field.type];
}

export function scalarField(number: number, name: string, type: ScalarType): FieldSchema {
  return { number, name, type, repeated: false, message: null };
}
export function repeatedScalarField(number: number, name: string, type: ScalarType): FieldSchema {
  return { number, name, type, repeated: true, message: null };
}
export function messageField(number: number, name: string, message: MessageSchema): FieldSchema {
  return { number, name, type: 'message', repeated: false, message };
}
export function repeatedMessageField(number: number, name: string, message: MessageSchema): FieldSchema {
  return { number, name, type: 'message', repeated: true, message };
}
export function defineMessage(
  name: string,
  fields: readonly FieldSchema[],
  legacyFields: readonly FieldSchema[] = [],
): MessageSchema {
  return { name, oneof: false, fields, legacyFields };
}

// AnyValue is recursive, so its fields are filled in after the list types are defined.
const anyValueFields: FieldSchema[] = [];
export const anyValue: MessageSchema = {
  name: 'AnyValue',
  oneof: true,
  fields: anyValueFields,
  legacyFields: [],
};
export const keyValue = defineMessage('KeyValue', [
  scalarField(1, 'key', 'string'),
  messageField(2, 'value', anyValue),
]);
const arrayValue = defineMessage('ArrayValue', [repeatedMessageField(1, 'values', anyValue)]);
const keyValueList = defineMessage('KeyValueList', [repeatedMessageField(1, 'values', keyValue)]);
anyValueFields.push(
  scalarField(1, 'stringValue', 'string'),
  scalarField(2, 'boolValue', 'bool'),
  scalarField(3, 'intValue', 'int64'),
  scalarField(4, 'doubleValue', 'double'),
  messageField(5, 'arrayValue', arrayValue),
  messageField(6, 'kvlistValue', keyValueList),
  scalarField(7, 'bytesValue', 'bytes'),
);

const entityRef = defineMessage('EntityRef', [
  scalarField(1, 'schemaUrl', 'string'),
  scalarField(2, 'type', 'string'),
  repeatedScalarField(3, 'idKeys', 'string'),
  repeatedScalarField(4, 'descriptionKeys', 'string'),
]);

export const resource = defineMessage('Resource', [
  repeatedMessageField(1, 'attributes', keyValue),
  scalarField(2, 'droppedAttributesCount', 'uint32'),
  repeatedMessageField(3, 'entityRefs', entityRef),
]);

export const instrumentationScope = defineMessage('InstrumentationScope', [
  scalarField(1, 'name', 'string'),
  scalarField(2, 'version', 'string'),
  repeatedMessageField(3, 'attributes', keyValue),
  scalarField(4, 'droppedAttributesCount', 'uint32'),
]);

const event = defineMessage('Event', [
  scalarField(1, 'timeUnixNano', 'fixed64'),
  scalarField(2, 'name', 'string'),
  repeatedMessageField(3, 'attributes', keyValue),
  scalarField(4, 'droppedAttributesCount', 'uint32'),
]);

const link = defineMessage('Link', [
  scalarField(1, 'traceId', 'id'),
  scalarField(2, 'spanId', 'id'),
  scalarField(3, 'traceState', 'string'),
  repeatedMessageField(4, 'attributes', keyValue),
  scalarField(5, 'droppedAttributesCount', 'uint32'),
  scalarField(6, 'flags', 'fixed32'),
]);

const status = defineMessage('Status', [scalarField(2, 'message', 'string'), scalarField(3, 'code', 'enum')]);

export const span = defineMessage('Span', [
  scalarField(1, 'traceId', 'id'),
  scalarField(2, 'spanId', 'id'),
  scalarField(3, 'traceState', 'string'),
  scalarField(4, 'parentSpanId', 'id'),
  scalarField(5, 'name', 'string'),
  scalarField(6, 'kind', 'enum'),
  scalarField(7, 'startTimeUnixNano', 'fixed64'),
  scalarField(8, 'endTimeUnixNano', 'fixed64'),
  repeatedMessageField(9, 'attributes', keyValue),
  scalarField(10, 'droppedAttributesCount', 'uint32'),
  repeatedMessageField(11, 'events', event),
  scalarField(12, 'droppedEventsCount', 'uint32'),
  repeatedMessageField(13, 'links', link),
  scalarField(14, 'droppedLinksCount', 'uint32'),
  messageField(15, 'status', status),
  scalarField(16, 'flags', 'fixed32'),
]);

export const scopeSpans = defineMessage(
  'ScopeSpans',
  [
    messageField(1, 'scope', instrumentationScope),
    repeatedMessageField(2, 'spans', span),
    scalarField(3, 'schemaUrl', 'string'),
  ],
  [messageField(1, 'instrumentationLibrary', instrumentationScope)],
);

/**
 * The predecessor of scope_spans, sent by SDKs from before OTLP 0.15 (2022 and earlier). Only the name and number
 * differ. As OTLP requires of receivers, it is read only if a ResourceSpans has no scope_spans, because some senders
 * wrote both.
 */
export const legacyScopeSpans = repeatedMessageField(1000, 'instrumentationLibrarySpans', scopeSpans);

export const resourceSpans = defineMessage(
  'ResourceSpans',
  [
    messageField(1, 'resource', resource),
    repeatedMessageField(2, 'scopeSpans', scopeSpans),
    scalarField(3, 'schemaUrl', 'string'),
  ],
  [legacyScopeSpans],
);

/** The schema of both ExportTraceServiceRequest and TracesData, which have the same fields. */
export const tracesData = defineMessage('TracesData', [repeatedMessageField(1, 'resourceSpans', resourceSpans)]);
