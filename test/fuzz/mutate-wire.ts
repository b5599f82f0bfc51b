/** Mutations that follow the protobuf wire format, without a schema. */
import type { SeededRandom } from '../support/seeded-random.ts';
import { ByteSink } from './byte-sink.ts';
import { pickEdgeInteger, writeUnknownField } from './edge-cases.ts';
import { mutateBytes, reduceBytes, replaceRange } from './mutate-bytes.ts';
import { pickFieldLocation, replaceField, type FieldLocation } from './field-location.ts';

/** Larger inputs are slower and find no additional bugs. */
const maxInputBytes = 1_536;
const sink = new ByteSink();
const noBytes = new Uint8Array(0);

type FieldMutation = (
  bytes: Uint8Array,
  location: FieldLocation,
  donor: Uint8Array,
  random: SeededRandom,
) => Uint8Array;

const getFieldBytes = (bytes: Uint8Array, { start, end }: FieldLocation): Uint8Array => bytes.subarray(start, end);
const getValueBytes = (bytes: Uint8Array, { valueStart, end }: FieldLocation): Uint8Array =>
  bytes.subarray(valueStart, end);

/** Each mutation returns the bytes that replace a field. */
const fieldMutations: readonly FieldMutation[] = [
  function remove() {
    return noBytes;
  },
  function duplicate(bytes, location) {
    return Buffer.concat([getFieldBytes(bytes, location), getFieldBytes(bytes, location)]);
  },
  function changeWireType(bytes, location, _donor, random) {
    sink.varint((location.tag & ~7) + random.below(8));
    sink.bytes(bytes.subarray(findTagEnd(bytes, location), location.end));
    return sink.flush();
  },
  function changeFieldNumber(bytes, location, _donor, random) {
    const number = random.pick([0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 15, 16, 31, 32, 536_870_911, 536_870_912]);
    sink.varint(number * 8 + (location.tag & 7));
    sink.bytes(bytes.subarray(findTagEnd(bytes, location), location.end));
    return sink.flush();
  },
  function changeValue(bytes, location, _donor, random) {
    sink.varint(location.tag);
    switch (location.tag & 7) {
      case 0:
        sink.varint(pickEdgeInteger(random), random.pick([0, 0, 1, 2, 3, 8, 9]));
        break;
      case 2:
        writeLengthDelimited(getValueBytes(bytes, location), random);
        break;
      default:
        sink.bytes(random.bytes(location.end - location.valueStart));
    }
    return sink.flush();
  },
  function useLongVarint(_bytes, location, _donor, random) {
    sink.varint(location.tag & ~7);
    for (let remaining = random.pick([3, 4, 8, 9, 10]); remaining > 0; remaining -= 1)
      sink.byte(random.pick([0x80, 0xff]));
    sink.byte(random.pick([0, 1, 2, 0x7f]));
    return sink.flush();
  },
  function padTag(bytes, location, _donor, random) {
    sink.varint(location.tag, random.pick([1, 2, 3, 4, 5]));
    sink.bytes(bytes.subarray(findTagEnd(bytes, location), location.end));
    return sink.flush();
  },
  function padLength(bytes, location, _donor, random) {
    if ((location.tag & 7) !== 2) return getFieldBytes(bytes, location);
    sink.varint(location.tag);
    sink.varint(location.end - location.valueStart, random.pick([1, 2, 3, 4, 5]));
    sink.bytes(getValueBytes(bytes, location));
    return sink.flush();
  },
  function corruptLength(bytes, location, _donor, random) {
    if ((location.tag & 7) !== 2) return getFieldBytes(bytes, location);
    sink.varint(location.tag);
    sink.varint(Math.max(0, location.end - location.valueStart + random.pick([-3, -2, -1, -1, 1, 1, 2, 3])));
    sink.bytes(getValueBytes(bytes, location));
    return sink.flush();
  },
  function wrapInGroup(bytes, location, _donor, random) {
    const number = random.pick([1, 2, 17, 100]);
    sink.varint(number * 8 + 3);
    sink.bytes(getFieldBytes(bytes, location));
    if (random.below(6) > 0) sink.varint(number * 8 + 4);
    return sink.flush();
  },
  function useLegacyScopeField(bytes, location, _donor, random) {
    // Field 1000 of ResourceSpans is the deprecated predecessor of scope_spans.
    if (random.below(2) === 0) sink.bytes(getFieldBytes(bytes, location));
    const mark = sink.openField(1000 * 8 + 2);
    sink.bytes(getValueBytes(bytes, location));
    sink.closeField(mark);
    return sink.flush();
  },
  function insertUnknownField(bytes, location, _donor, random) {
    if (random.below(2) === 0) sink.bytes(getFieldBytes(bytes, location));
    writeUnknownField(sink, random, random.pick([17, 31, 32, 1_000, 536_870_911]));
    return sink.flush();
  },
  function spliceFromDonor(bytes, location, donor, random) {
    const donorLocation = pickFieldLocation(donor, random);
    if (donorLocation === null) return noBytes;
    if (random.below(2) === 0) sink.bytes(getFieldBytes(bytes, location));
    sink.bytes(getFieldBytes(donor, donorLocation));
    return sink.flush();
  },
  function wrapInMessage(bytes, location, _donor, random) {
    // Add a level of nesting, usually under the same field number.
    const number = random.below(3) === 0 ? random.pick([1, 2, 5, 6, 9]) : location.tag >>> 3;
    const mark = sink.openField(number * 8 + 2);
    sink.bytes(getFieldBytes(bytes, location));
    sink.closeField(mark);
    return sink.flush();
  },
];

/** Returns a copy of the message with one to three mutations, most of which leave the rest of it well-formed. */
export function mutateWire(input: Uint8Array, donor: Uint8Array, random: SeededRandom): Uint8Array {
  let mutated = input;
  for (let remaining = random.pick([1, 1, 1, 2, 3]); remaining > 0; remaining -= 1) {
    const location = random.below(4) === 0 ? null : pickFieldLocation(mutated, random);
    if (location === null) mutated = mutateBytes(mutated, donor, random);
    else {
      const field = random.pick(fieldMutations)(mutated, location, donor, random);
      mutated =
        random.below(12) === 0
          ? replaceRange(mutated, location.start, location.end, field)
          : replaceField(mutated, location, field);
    }
  }
  return mutated.length > maxInputBytes ? mutated.slice(0, maxInputBytes) : mutated;
}

/** Returns a smaller copy of the message, with either a field or some bytes removed. */
export function reduceWire(input: Uint8Array, random: SeededRandom): Uint8Array {
  const location = random.below(3) === 0 ? null : pickFieldLocation(input, random);
  if (location === null) return reduceBytes(input, random);
  if (random.below(2) === 0) return replaceField(input, location, noBytes);
  // Remove a level of nesting by replacing the field with its value.
  return replaceField(input, location, getValueBytes(input, location));
}

function findTagEnd(bytes: Uint8Array, { start }: FieldLocation): number {
  let offset = start;
  while ((bytes[offset] ?? 0) >= 0x80) offset += 1;
  return offset + 1;
}

function writeLengthDelimited(value: Uint8Array, random: SeededRandom): void {
  switch (random.below(4)) {
    case 0:
      sink.varint(0);
      break;
    case 1:
      sink.varint(value.length >>> 1);
      sink.bytes(value.subarray(0, value.length >>> 1));
      break;
    case 2: {
      // IDs are checked for their length and for being all zeros.
      const zeros = Buffer.alloc(random.pick([7, 8, 9, 15, 16, 17, 127, 128]));
      sink.varint(zeros.length);
      sink.bytes(zeros);
      break;
    }
    default:
      sink.varint(random.below(3) === 0 ? pickEdgeInteger(random) : value.length + random.below(3));
      sink.bytes(value);
  }
}
