/**
 * Locates a field in encoded protobuf without a schema, and replaces it while keeping the enclosing length prefixes
 * correct. Otherwise a deeply nested mutation would be rejected at the outermost length.
 */
import type { SeededRandom } from '../support/seeded-random.ts';
import { ByteSink } from './byte-sink.ts';

export interface FieldLocation {
  /** The field occupies bytes[start, end). Its value starts at `valueStart`, after the tag and length. */
  readonly start: number;
  readonly valueStart: number;
  readonly end: number;
  readonly tag: number;
  /** The enclosing messages, outermost first. */
  readonly ancestors: readonly EnclosingMessage[];
}

interface EnclosingMessage {
  /** The offset of the length prefix. The message itself occupies bytes[start, end). */
  readonly lengthOffset: number;
  readonly start: number;
  readonly end: number;
}

interface Field {
  readonly start: number;
  readonly tag: number;
  readonly lengthOffset: number;
  readonly valueStart: number;
  readonly end: number;
}

const maxDepth = 120;
const sink = new ByteSink();

/** Picks a random field at any depth. Returns null if `bytes` is not a sequence of fields. */
export function pickFieldLocation(bytes: Uint8Array, random: SeededRandom): FieldLocation | null {
  const ancestors: EnclosingMessage[] = [];
  let field = pickField(bytes, 0, bytes.length, random);
  while (field !== null && ancestors.length < maxDepth) {
    const shouldDescend = (field.tag & 7) === 2 && field.end - field.valueStart >= 2 && random.below(8) > 0;
    const inner = shouldDescend ? pickField(bytes, field.valueStart, field.end, random) : null;
    if (inner === null) break;
    ancestors.push({ lengthOffset: field.lengthOffset, start: field.valueStart, end: field.end });
    field = inner;
  }
  return field && { start: field.start, valueStart: field.valueStart, end: field.end, tag: field.tag, ancestors };
}

/** Returns a copy of `bytes` with the field replaced and the enclosing lengths updated. */
export function replaceField(
  bytes: Uint8Array,
  { start, end, ancestors }: FieldLocation,
  field: Uint8Array,
): Uint8Array {
  let content = field;
  let { start: from, end: to } = { start, end };
  for (const { lengthOffset, start: outerStart, end: outerEnd } of ancestors.toReversed()) {
    const head = bytes.subarray(outerStart, from);
    const tail = bytes.subarray(to, outerEnd);
    sink.varint(head.length + content.length + tail.length);
    sink.bytes(head);
    sink.bytes(content);
    sink.bytes(tail);
    content = sink.flush();
    from = lengthOffset;
    to = outerEnd;
  }
  return Buffer.concat([bytes.subarray(0, from), content, bytes.subarray(to)]);
}

/** Picks a random field in bytes[start, end). Returns null unless the whole range parses as fields. */
function pickField(bytes: Uint8Array, start: number, end: number, random: SeededRandom): Field | null {
  let picked: Field | null = null;
  let count = 0;
  for (let offset = start; offset < end;) {
    const field = parseField(bytes, offset, end);
    if (field === null) return null;
    count += 1;
    // Reservoir sampling with a reservoir of one.
    if (random.below(count) === 0) picked = field;
    offset = field.end;
  }
  return picked;
}

function parseField(bytes: Uint8Array, start: number, end: number): Field | null {
  const lengthOffset = findVarintEnd(bytes, start, end);
  const tag = readVarint(bytes, start, lengthOffset);
  const toField = (valueStart: number, fieldEnd: number): Field | null =>
    lengthOffset > 0 && valueStart > 0 && fieldEnd <= end && fieldEnd > start
      ? { start, tag, lengthOffset, valueStart, end: fieldEnd }
      : null;
  switch (tag & 7) {
    case 0:
      return toField(lengthOffset, findVarintEnd(bytes, lengthOffset, end));
    case 1:
      return toField(lengthOffset, lengthOffset + 8);
    case 2: {
      const valueStart = findVarintEnd(bytes, lengthOffset, end);
      return toField(valueStart, valueStart + readVarint(bytes, lengthOffset, valueStart));
    }
    case 5:
      return toField(lengthOffset, lengthOffset + 4);
    default:
      // The start and end tags of a group count as separate fields.
      return toField(lengthOffset, lengthOffset);
  }
}

/** Returns the offset just past the varint, or 0 if it is truncated. */
function findVarintEnd(bytes: Uint8Array, offset: number, end: number): number {
  for (let next = offset; next < end; next += 1) if ((bytes[next] as number) < 0x80) return next + 1;
  return 0;
}

function readVarint(bytes: Uint8Array, offset: number, end: number): number {
  let value = 0;
  for (let index = offset, weight = 1; index < end; index += 1, weight *= 0x80)
    value += ((bytes[index] as number) & 0x7f) * weight;
  return value;
}
