/**
 * Finds the limits that a span violates, using only the protobufjs decoding. This is an independent check of the
 * rejection reasons that Quorate's own parser reports.
 */
import type { SpanRejectionReason, SpanLimits } from '../../src/otlp/span-limits.ts';
import { measureSpan, type ReferenceSpan } from './reference-export.ts';

const messagePatterns: Readonly<Record<SpanRejectionReason, RegExp>> = {
  'trace-id': /trace ID must/,
  'span-id': /span ID must/,
  'span-bytes': /span size must be at most \d+ bytes/,
  'shared-bytes': /resource and scope size must be at most \d+ bytes/,
  'shared-ratio': /total resource size, counted once per scope/,
  depth: /must be nested at most/,
  attributes: /must have at most \d+ attributes/,
  events: /must have at most \d+ events/,
  links: /must have at most \d+ links/,
  fields: /must each have at most \d+ fields, including nested fields/,
  'key-bytes': /attribute keys must be at most/,
  'value-bytes': /attribute values must be at most/,
  'spans-per-request': /a request must have at most \d+ spans/,
  // The fuzzer never deletes traces or restricts services.
  deleted: /^never$/,
  'forbidden-service': /^never$/,
};

export interface SpanViolations {
  /** Violations that require the span to be rejected. */
  readonly certain: readonly SpanRejectionReason[];
  /** Violations that cannot be confirmed or ruled out, because protobufjs merges repeated fields. */
  readonly possible: readonly SpanRejectionReason[];
}

/** Returns the violations of the span at position `spanIndex` in its request. */
export function findViolations(span: ReferenceSpan, limits: SpanLimits, spanIndex: number): SpanViolations {
  const certain: SpanRejectionReason[] = [];
  const possible: SpanRejectionReason[] = [];
  const { content, scope } = span;
  const { shared } = scope;
  const bytes = span.end - span.start;
  const sharedBytes = scope.resourceBytes.length + scope.scopeBytes.length;
  const metrics = measureSpan(content);
  if (!isValidId(content.traceId, 16)) certain.push('trace-id');
  if (!isValidId(content.spanId, 8)) certain.push('span-id');
  if (bytes > limits.spanBytesMax) certain.push('span-bytes');
  if (sharedBytes > limits.spanBytesMax) certain.push('shared-bytes');
  if (Math.max(metrics.depth, shared.depth) > limits.anyValueDepthMax) certain.push('depth');
  if (metrics.attributes > limits.attributesMax) certain.push('attributes');
  if (content.events.length > limits.eventsMax) certain.push('events');
  if (content.links.length > limits.linksMax) certain.push('links');
  if (Math.max(metrics.keyBytes, shared.keyBytes) > limits.keyBytesMax) certain.push('key-bytes');
  if (spanIndex >= limits.spansPerRequestMax) certain.push('spans-per-request');
  // protobufjs may have merged two resources, and their attributes with them.
  if (shared.attributes > limits.attributesMax) possible.push('attributes');
  // An overridden key or value may have been longer than the last one, which is all that protobufjs keeps.
  if (Math.max(bytes, sharedBytes) > limits.keyBytesMax) possible.push('key-bytes');
  if (Math.max(bytes, sharedBytes) > limits.valueBytesMax) possible.push('value-bytes');
  // protobufjs does not report the number of fields, but each field takes at least one byte.
  if (Math.max(bytes, sharedBytes) > limits.fieldsMax) possible.push('fields');
  return { certain, possible };
}

/** Returns whether the rejection message matches one of the violations. */
export function isReasonJustified(reason: string, violations: SpanViolations): boolean {
  return [...violations.certain, ...violations.possible].some((violation) => messagePatterns[violation].test(reason));
}

function isValidId(id: Uint8Array, length: number): boolean {
  if (id.length !== length) return false;
  for (const byte of id) if (byte !== 0) return true;
  return false;
}
