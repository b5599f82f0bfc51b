/**
 * An export request as decoded by protobufjs: its spans in order, each with its byte range, content, resource and
 * scope. Byte ranges come from shallow decoders that parse one level each, so they are independent of Quorate's parser.
 */
import { decodeReference, measureGroupDepth, lookupReferenceType, type ReferenceMessage } from './reference-schema.ts';

export interface ReferenceSpan {
  /** The span message occupies request[start, end). */
  readonly start: number;
  readonly end: number;
  readonly content: SpanContent;
  readonly scope: ReferenceScope;
}

/** The data shared by all spans of one ScopeSpans. */
export interface ReferenceScope {
  readonly resourceBytes: Uint8Array;
  readonly scopeBytes: Uint8Array;
  readonly shared: SizeMetrics;
}

/** The quantities that the span limits restrict. */
export interface SizeMetrics {
  /** The maximum nesting depth of AnyValues, including groups in their unknown fields. */
  readonly depth: number;
  /** The largest number of attributes in one message. */
  readonly attributes: number;
  readonly keyBytes: number;
}

interface Integer64 {
  readonly low: number;
  readonly high: number;
}
interface AnyValue extends ReferenceMessage {
  readonly arrayValue?: ReferenceMessage & { readonly values: readonly AnyValue[] };
  readonly kvlistValue?: ReferenceMessage & { readonly values: readonly KeyValue[] };
}
interface KeyValue extends ReferenceMessage {
  readonly key: Uint8Array;
  readonly value?: AnyValue;
}
interface MessageWithAttributes extends ReferenceMessage {
  readonly attributes: readonly KeyValue[];
}
export interface SpanContent extends MessageWithAttributes {
  readonly traceId: Uint8Array;
  readonly spanId: Uint8Array;
  readonly startTimeUnixNano: Integer64;
  readonly endTimeUnixNano: Integer64;
  readonly events: readonly MessageWithAttributes[];
  readonly links: readonly MessageWithAttributes[];
  readonly status?: ReferenceMessage;
}
interface ScopeSpans extends ReferenceMessage {
  readonly scope?: MessageWithAttributes;
  readonly spans: readonly SpanContent[];
}
interface ResourceSpans extends ReferenceMessage {
  readonly resource?: MessageWithAttributes & { readonly entityRefs: readonly ReferenceMessage[] };
  /** Decoded from `oldScopeSpans` if the message has no scope_spans field. */
  scopeSpans: readonly ScopeSpans[];
  /** The encoded scopes in the field that was used before OTLP 0.15. */
  readonly oldScopeSpans: readonly Uint8Array[];
}
export interface TracesData extends ReferenceMessage {
  readonly resourceSpans: readonly ResourceSpans[];
}

export const tracesType = lookupReferenceType('TracesData');
const scopeSpansType = lookupReferenceType('ScopeSpans');
const requestOutline = lookupReferenceType('RequestOutline');
const resourceOutline = lookupReferenceType('ResourceOutline');
const scopeOutline = lookupReferenceType('ScopeOutline');

/** Returns the decoded request, or null if protobufjs rejects it. */
export function decodeTraces(request: Uint8Array): TracesData | null {
  try {
    const traces = decodeReference(tracesType, request) as TracesData;
    for (const resource of traces.resourceSpans)
      if (resource.scopeSpans.length === 0)
        resource.scopeSpans = resource.oldScopeSpans.map((old) => decodeReference(scopeSpansType, old) as ScopeSpans);
    return traces;
  } catch {
    return null;
  }
}

/** Returns the spans of `request`. `traces` must be the decoded form of the same request. */
export function listReferenceSpans(request: Uint8Array, traces: TracesData): ReferenceSpan[] {
  const spans: ReferenceSpan[] = [];
  const requestChildren = splitChildren(requestOutline, request, 'resourceSpans').children;
  traces.resourceSpans.forEach((resource, resourceIndex) => {
    const resourceBytes = requestChildren[resourceIndex];
    const current = splitChildren(resourceOutline, resourceBytes, 'scopeSpans');
    const outer =
      current.children.length > 0 ? current : splitChildren(resourceOutline, resourceBytes, 'oldScopeSpans');
    resource.scopeSpans.forEach((scope, scopeIndex) => {
      if (scope.spans.length === 0) return;
      const inner = splitChildren(scopeOutline, outer.children[scopeIndex], 'spans');
      const shared = new SizeMetricsCollector();
      shared.visitUnknownFields(resource, 0);
      shared.visitUnknownFields(scope, 0);
      if (resource.resource) shared.visitWithAttributes(resource.resource);
      for (const entity of resource.resource?.entityRefs ?? []) shared.visitUnknownFields(entity, 0);
      if (scope.scope) shared.visitWithAttributes(scope.scope);
      const referenceScope = { resourceBytes: outer.rest, scopeBytes: inner.rest, shared };
      scope.spans.forEach((content, spanIndex) => {
        const bytes = inner.children[spanIndex] ?? new Uint8Array(0);
        const start = bytes.byteOffset - request.byteOffset;
        spans.push({ start, end: start + bytes.length, content, scope: referenceScope });
      });
    });
  });
  return spans;
}

/** Measures a span, excluding its resource and scope. */
export function measureSpan(span: SpanContent): SizeMetrics {
  const collector = new SizeMetricsCollector();
  collector.visitWithAttributes(span);
  for (const event of span.events) collector.visitWithAttributes(event);
  for (const link of span.links) collector.visitWithAttributes(link);
  if (span.status) collector.visitUnknownFields(span.status, 0);
  return collector;
}

class SizeMetricsCollector implements SizeMetrics {
  depth = 0;
  attributes = 0;
  keyBytes = 0;

  visitWithAttributes(message: MessageWithAttributes): void {
    this.visitUnknownFields(message, 0);
    this.attributes = Math.max(this.attributes, message.attributes.length);
    for (const attribute of message.attributes) this.#visitKeyValue(attribute, 0);
  }

  visitUnknownFields({ $unknowns }: ReferenceMessage, depth: number): void {
    for (const unknown of $unknowns ?? []) this.depth = Math.max(this.depth, depth + measureGroupDepth(unknown));
  }

  #visitKeyValue(keyValue: KeyValue, depth: number): void {
    this.visitUnknownFields(keyValue, depth);
    this.keyBytes = Math.max(this.keyBytes, keyValue.key.length);
    if (keyValue.value) this.#visitValue(keyValue.value, depth + 1);
  }

  #visitValue(value: AnyValue, depth: number): void {
    this.depth = Math.max(this.depth, depth);
    this.visitUnknownFields(value, depth);
    if (value.arrayValue) {
      this.visitUnknownFields(value.arrayValue, depth);
      for (const item of value.arrayValue.values) this.#visitValue(item, depth + 1);
    }
    if (value.kvlistValue) {
      this.visitUnknownFields(value.kvlistValue, depth);
      for (const item of value.kvlistValue.values) this.#visitKeyValue(item, depth);
    }
  }
}

/**
 * Splits a message into the values of its repeated `field` and the concatenated bytes of all fields that `outline` does
 * not declare.
 */
function splitChildren(
  outline: typeof requestOutline,
  bytes: Uint8Array = new Uint8Array(0),
  field: string,
): { readonly children: readonly Uint8Array[]; readonly rest: Uint8Array } {
  const message = decodeReference(outline, bytes);
  const children = (message as unknown as Readonly<Record<string, readonly Uint8Array[]>>)[field] ?? [];
  return { children, rest: Buffer.concat(message.$unknowns ?? []) };
}
