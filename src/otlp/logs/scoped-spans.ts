/**
 * Splits a stored TracesData message into its scopes, and assembles such a message. Unlike ../walk.ts, it checks only
 * the protobuf framing, not the spans. The web UI shares this file, so it must not use Node.js APIs.
 */
import type { Scope } from '../walk.ts';
import { concatBytes, encodeBytesField, makeTag, WireReader, wireTypes } from '../wire.ts';

export interface ScopedSpans {
  /** The scopes of one resource share the same `resourceBytes` object. */
  readonly scope: Scope;
  /** Encoded Span messages, or LogRecord messages in a LogsData. */
  readonly spans: readonly Uint8Array[];
}

/** TracesData.resource_spans is field 1. ResourceSpans.scope_spans and ScopeSpans.spans are both field 2. */
const [resourceField, childField] = [1, 2];

/** Throws WireError if the message is malformed. */
export function* splitByScope(traces: Uint8Array): Generator<ScopedSpans, void, void> {
  for (const resource of splitChildren(traces, resourceField).children) {
    const { children: scopes, otherFields: resourceBytes } = splitChildren(resource, childField);
    for (const scope of scopes) {
      const { children: spans, otherFields: scopeBytes } = splitChildren(scope, childField);
      yield { scope: { resourceBytes, scopeBytes }, spans };
    }
  }
}

function splitChildren(message: Uint8Array, field: number): { children: Uint8Array[]; otherFields: Uint8Array } {
  const childTag = makeTag(field, wireTypes.bytes);
  const [children, otherFields]: [Uint8Array[], Uint8Array[]] = [[], []];
  for (const reader = new WireReader(message); reader.offset < reader.end;) {
    const fieldStart = reader.offset;
    const tag = reader.readTag();
    if (tag === childTag) children.push(reader.readBytes());
    else {
      reader.skip(tag);
      otherFields.push(message.subarray(fieldStart, reader.offset));
    }
  }
  return { children, otherFields: concatBytes(otherFields) };
}

/** The inverse of `splitByScope`. Omits scopes without spans, and yields after each scope. */
export function* encodeScopedSpans(groups: Iterable<ScopedSpans>): Generator<void, Uint8Array, void> {
  const scopesByResource = new Map<Uint8Array, Uint8Array[]>();
  for (const { scope, spans } of groups) {
    if (spans.length === 0) continue;
    const scopes = scopesByResource.get(scope.resourceBytes) ?? [];
    scopesByResource.set(scope.resourceBytes, scopes);
    const encodedSpans = spans.map((span) => encodeBytesField(childField, span));
    scopes.push(encodeBytesField(childField, concatBytes([scope.scopeBytes, ...encodedSpans])));
    yield;
  }
  return concatBytes(
    Array.from(scopesByResource, ([resourceBytes, scopes]) =>
      encodeBytesField(resourceField, concatBytes([resourceBytes, ...scopes])),
    ),
  );
}
