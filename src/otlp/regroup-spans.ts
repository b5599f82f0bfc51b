/** Reassembles encoded spans into TracesData messages, each group under its resource and scope. */
import { noSpanLimits } from './span-limits.ts';
import { type Scope, walkExport } from './walk.ts';
import { encodeBytesField } from './wire.ts';

/** The field number of ResourceSpans.scope_spans and of ScopeSpans.spans. */
const childField = 2;

/** Encodes one entry of `resource_spans` that contains the given span messages. */
export function encodeResourceSpans({ resourceBytes, scopeBytes }: Scope, spans: readonly Uint8Array[]): Uint8Array {
  const scope = Buffer.concat([scopeBytes, ...spans.map((span) => encodeBytesField(childField, span))]);
  return encodeBytesField(1, Buffer.concat([resourceBytes, encodeBytesField(childField, scope)]));
}

/**
 * Splits a TracesData message into messages of about `maxBytes`, for clients with a size limit. A span is never split.
 * Yields after each message.
 */
export function* splitTraces(traces: Uint8Array, maxBytes: number): Generator<void, Uint8Array[], void> {
  if (traces.length <= maxBytes) return [traces];
  const { spanCount, scopes, spans } = yield* walkExport(traces, noSpanLimits);
  const messages: Uint8Array[] = [];
  let encodedResources: Uint8Array[] = [];
  let pendingSpans: Uint8Array[] = [];
  let messageBytes = 0;
  for (let row = 0; row < spanCount; row += 1) {
    const scope = scopes[spans.scope[row] as number] as Scope;
    const span = traces.subarray(spans.start[row], spans.end[row]);
    if (pendingSpans.length === 0) messageBytes += scope.resourceBytes.length + scope.scopeBytes.length;
    pendingSpans.push(span);
    messageBytes += span.length;
    const isLast = row + 1 === spanCount;
    const isFull = messageBytes >= maxBytes;
    if (isLast || isFull || spans.scope[row + 1] !== spans.scope[row]) {
      encodedResources.push(encodeResourceSpans(scope, pendingSpans));
      pendingSpans = [];
    }
    if (isLast || isFull) {
      messages.push(Buffer.concat(encodedResources));
      encodedResources = [];
      messageBytes = 0;
      yield;
    }
  }
  return messages;
}
