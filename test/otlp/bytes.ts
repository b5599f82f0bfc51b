/** Small helpers for exports written by hand in tests. Built on test/support/protobuf-writer, not on the product's writer. */
import { limits } from '../../src/common/limits.ts';
import type { SpanLimits } from '../../src/otlp/span-limits.ts';
import { walkExportSync, type WalkedExport } from '../../src/otlp/walk.ts';
import { bytesField, bytesHeader, fixed64Field, messageField } from '../support/protobuf-writer.ts';

const testLimits: SpanLimits = limits;

export const traceIdA = Buffer.from('0102030405060708090a0b0c0d0e0f10', 'hex');
export const traceIdB = Buffer.from('0102030405060708090a0b0c0d0e0fff', 'hex');
export const spanIdA = Buffer.from('a1a2a3a4a5a6a7a8', 'hex');

/** The fields of a span that is accepted, with more fields behind them. */
export function spanFields(...more: Uint8Array[]): Buffer {
  return Buffer.concat([bytesField(1, traceIdA), bytesField(2, spanIdA), ...more]);
}

/** One export: one resource, one scope, these spans. */
export function exportOf(...spans: Uint8Array[]): Uint8Array {
  return messageField(1, [
    messageField(
      2,
      spans.map((span) => bytesField(2, span)),
    ),
  ]);
}

/** An attribute of a span whose AnyValue has these bytes. */
export function attributeOf(anyValue: Uint8Array): Uint8Array {
  return messageField(9, [bytesField(1, 'key'), bytesField(2, anyValue)]);
}

/** An AnyValue nested to `depth`, as lists or as maps. Written from the inside, in time that grows with the depth alone. */
export function nestedAnyValue(depth: number, kind: 'list' | 'map'): Uint8Array {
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

export const atTime = (ns: bigint): Uint8Array => fixed64Field(7, ns);

export function walk(request: Uint8Array, limits_: SpanLimits = testLimits): WalkedExport {
  return walkExportSync(request, limits_);
}

/** The accepted spans in words: their bytes and the bytes of what stands around them, in hex. */
export function acceptedSpans(request: Uint8Array): { resource: string; scope: string; span: string }[] {
  const { spanCount, scopes, spans } = walk(request);
  return Array.from({ length: spanCount }, (_, row) => {
    const scope = scopes[spans.scope[row] ?? -1];
    const span = request.subarray(spans.start[row], spans.end[row]);
    return { resource: hex(scope?.resourceBytes), scope: hex(scope?.scopeBytes), span: hex(span) };
  });
}

export function hex(bytes: Uint8Array = new Uint8Array(0)): string {
  return Buffer.from(bytes).toString('hex');
}
