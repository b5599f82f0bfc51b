/**
 * Encodes small export requests from plain objects, and decodes them with a naive decoder that shares no code with
 * `src`.
 */
import * as fc from 'fast-check';
import type { SliceRange } from '../../src/store/blocks/block-reader.ts';
import type { BlockScope } from '../../src/store/blocks/scope-table.ts';
import { SpanCursor } from '../../src/store/blocks/span-cursor.ts';
import { bytesField, fixed64Field, messageField } from '../support/protobuf-writer.ts';

export interface TestSpan {
  readonly trace: number;
  readonly resource: string;
  readonly scope: string;
  readonly text: string;
  readonly startNs: number;
  readonly endNs: number;
}

export function makeTraceId(trace: number): Uint8Array {
  const id = new Uint8Array(16);
  new DataView(id.buffer).setUint32(12, trace);
  return id;
}

/**
 * Encodes an export request. Adjacent spans with the same resource and scope share a group. `resource` and `scope` are
 * stored as schema URLs, and `text` as the span name.
 */
export function encodeTestExport(spans: readonly TestSpan[]): Uint8Array {
  const groups: TestSpan[][] = [];
  for (const span of spans) {
    const lastGroup = groups.at(-1);
    if (lastGroup?.[0]?.resource === span.resource && lastGroup[0].scope === span.scope) lastGroup.push(span);
    else groups.push([span]);
  }
  return Buffer.concat(
    groups.map((group) => messageField(1, [encodeScopeSpans(group), bytesField(3, group[0]?.resource ?? '')])),
  );
}

function encodeScopeSpans(group: readonly TestSpan[]): Buffer {
  const encodedSpans = group.map((span) =>
    messageField(2, [
      bytesField(1, makeTraceId(span.trace)),
      bytesField(2, Buffer.from('spanspan')),
      bytesField(5, span.text),
      fixed64Field(7, BigInt(span.startNs)),
      fixed64Field(8, BigInt(span.endNs)),
    ]),
  );
  return messageField(2, [...encodedSpans, bytesField(3, group[0]?.scope ?? '')]);
}

/** Decodes a `TracesData` message whose spans were written by `encodeTestExport`. */
export function decodeTestSpans(message: Uint8Array): TestSpan[] {
  return parseFields(message).flatMap(({ value: resourceSpans }) => {
    const resourceFields = parseFields(resourceSpans);
    return getValues(resourceFields, 2).flatMap((scope) => {
      const scopeFields = parseFields(scope);
      return getValues(scopeFields, 2).map((span) => {
        const fields = parseFields(span);
        return {
          trace: getSingleValue(fields, 1).readUInt32BE(12),
          resource: getSingleValue(resourceFields, 3).toString(),
          scope: getSingleValue(scopeFields, 3).toString(),
          text: getSingleValue(fields, 5).toString(),
          startNs: Number(getSingleValue(fields, 7).readBigUInt64LE()),
          endNs: Number(getSingleValue(fields, 8).readBigUInt64LE()),
        };
      });
    });
  });
}

/** Like `decodeTestSpans`, for a range of slices in a block. */
export function decodeSliceSpans({ raw, start, end, scopes }: SliceRange): TestSpan[] {
  const spans: TestSpan[] = [];
  for (const cursor = new SpanCursor(raw, start, end); cursor.next();) {
    const { resourceBytes, scopeBytes } = scopes[cursor.scope] as BlockScope;
    const scope = messageField(2, [Buffer.from(scopeBytes), bytesField(2, raw.subarray(cursor.start, cursor.end))]);
    spans.push(...decodeTestSpans(messageField(1, [Buffer.from(resourceBytes), scope])));
  }
  return spans;
}

interface Field {
  readonly number: number;
  readonly value: Buffer;
}

function parseFields(message: Uint8Array): Field[] {
  const bytes = Buffer.from(message);
  const fields: Field[] = [];
  let offset = 0;
  const readVarint = (): number => {
    let value = 0;
    for (let scale = 1, byte = 0x80; byte >= 0x80; scale *= 0x80, offset += 1) {
      byte = bytes.readUInt8(offset);
      value += (byte & 0x7f) * scale;
    }
    return value;
  };
  while (offset < bytes.length) {
    const tag = readVarint();
    const length = (tag & 7) === 2 ? readVarint() : 8;
    fields.push({ number: tag >>> 3, value: bytes.subarray(offset, offset + length) });
    offset += length;
  }
  return fields;
}

const getValues = (fields: readonly Field[], number: number): Buffer[] =>
  fields.filter((field) => field.number === number).map(({ value }) => value);

function getSingleValue(fields: readonly Field[], number: number): Buffer {
  const [value, ...otherValues] = getValues(fields, number);
  if (value === undefined || otherValues.length > 0) throw new Error(`field ${number} must occur exactly once`);
  return value;
}

const anySpan: fc.Arbitrary<TestSpan> = fc.record({
  trace: fc.integer({ min: 1, max: 6 }),
  resource: fc.constantFrom('', 'checkout', 'cart'),
  scope: fc.constantFrom('', 'http'),
  text: fc.oneof(
    fc.string({ maxLength: 20 }),
    fc.nat(900).map((length) => 'w'.repeat(length)),
  ),
  startNs: fc.nat(),
  endNs: fc.nat(),
});

export const anyExports = fc.array(fc.array(anySpan, { minLength: 1, maxLength: 25 }), { maxLength: 6 });
