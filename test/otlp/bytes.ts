/**
 * Helpers that build small exports for tests. They use a protobuf writer that is independent of the production encoder.
 */
import { limits } from '../../src/common/limits.ts';
import type { SpanLimits } from '../../src/otlp/span-limits.ts';
import { walkExportSync, type WalkedExport } from '../../src/otlp/walk.ts';
import { bytesField, bytesHeader, fixed64Field, messageField } from '../support/protobuf-writer.ts';

const testLimits: SpanLimits = limits;

export const traceIdA = Buffer.from('0102030405060708090a0b0c0d0e0f10', 'hex');
export const traceIdB = Buffer.from('0102030405060708090a0b0c0d0e0fff', 'hex');
export const spanIdA = Buffer.from('a1a2a3a4a5a6a7a8', 'hex');

/** Encodes the fields of a minimal valid span, followed by `extraFields`. */
export function encodeSpanFields(...extraFields: Uint8Array[]): Buffer {
  return Buffer.concat([bytesField(1, traceIdA), bytesField(2, spanIdA), ...extraFields]);
}

/** Encodes an export with one resource and one scope. */
export function encodeSpansAsExport(...spans: Uint8Array[]): Uint8Array {
  return messageField(1, [
    messageField(
      2,
      spans.map((span) => bytesField(2, span)),
    ),
  ]);
}

/** Encodes a span attribute with the given encoded AnyValue. */
export function encodeSpanAttribute(anyValue: Uint8Array): Uint8Array {
  return messageField(9, [bytesField(1, 'key'), bytesField(2, anyValue)]);
}

/**
 * Encodes an AnyValue that is nested `depth` levels deep, in arrays or maps. It is built inside out, in linear time.
 */
export function encodeNestedAnyValue(depth: number, kind: 'list' | 'map'): Uint8Array {
  const pieces: Uint8Array[] = [bytesField(1, 'leaf')];
  let { length } = pieces[0] as Uint8Array;
  const wrap = (piece: Uint8Array): void => {
    pieces.push(piece);
    length += piece.length;
  };
  for (let level = 1; level < depth; level += 1) {
    wrap(bytesHeader(kind === 'list' ? 1 : 2, length));
    if (kind === 'map') {
      wrap(bytesField(1, 'k'));
      wrap(bytesHeader(1, length));
    }
    wrap(bytesHeader(kind === 'list' ? 5 : 6, length));
  }
  return Buffer.concat(pieces.toReversed());
}

export const encodeStartTime = (ns: bigint): Uint8Array => fixed64Field(7, ns);

export function walkTestExport(request: Uint8Array, spanLimits: SpanLimits = testLimits): WalkedExport {
  return walkExportSync(request, spanLimits);
}

/** Returns the resource, scope and span bytes of each accepted span, in hex. */
export function listAcceptedSpans(request: Uint8Array): { resource: string; scope: string; span: string }[] {
  const { spanCount, scopes, spans } = walkTestExport(request);
  return Array.from({ length: spanCount }, (_, row) => {
    const scope = scopes[spans.scope[row] ?? -1];
    const span = request.subarray(spans.start[row], spans.end[row]);
    return { resource: toHex(scope?.resourceBytes), scope: toHex(scope?.scopeBytes), span: toHex(span) };
  });
}

export function toHex(bytes: Uint8Array = new Uint8Array(0)): string {
  return Buffer.from(bytes).toString('hex');
}
