/** Re-encodes the accepted spans of an export individually, in the form in which the store returns them. */
import type { WalkedExport } from '../../src/otlp/walk.ts';
import { ByteSink } from './byte-sink.ts';

const resourceSpansTag = 0x0a;
const childTag = 0x12;
const sink = new ByteSink();

/** Encodes the span at `row` as a TracesData message, with its resource and scope. */
export function encodeStoredSpan(request: Uint8Array, { scopes, spans }: WalkedExport, row: number): Uint8Array {
  const scope = scopes[spans.scope[row] ?? -1];
  if (scope === undefined) throw new Error(`row ${row} has no scope`);
  const resource = sink.openField(resourceSpansTag);
  sink.bytes(scope.resourceBytes);
  const scopeSpans = sink.openField(childTag);
  sink.bytes(scope.scopeBytes);
  const span = sink.openField(childTag);
  sink.bytes(request.subarray(spans.start[row], spans.end[row]));
  sink.closeField(span);
  sink.closeField(scopeSpans);
  sink.closeField(resource);
  return sink.flush();
}

/** Encodes all accepted spans as one TracesData message. */
export function encodeStoredSpans(request: Uint8Array, walked: WalkedExport): Uint8Array {
  return Buffer.concat(Array.from({ length: walked.spanCount }, (_, row) => encodeStoredSpan(request, walked, row)));
}
