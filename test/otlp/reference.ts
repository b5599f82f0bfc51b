/**
 * A reference OTLP codec based on protobufjs, and generators of messages. It does not use the production schema table,
 * so it detects wrong field numbers there.
 */
import * as fc from 'fast-check';
import protobuf from 'protobufjs';
import { referenceSchema } from './reference-schema.ts';

const { root } = protobuf.parse(referenceSchema);
/** The same schema with strings declared as bytes, to check the structure without validating UTF-8. */
const structureRoot = protobuf.parse(referenceSchema.replaceAll(/\bstring (?=\w+ = )/g, 'bytes ')).root;

/** Returns whether protobufjs can decode the bytes as the given message. Strings need not be valid UTF-8. */
export function canReferenceDecode(message: string, bytes: Uint8Array): boolean {
  try {
    structureRoot.lookupType(message).decode(bytes);
    return true;
  } catch {
    return false;
  }
}

/** Decodes a message into a plain object with lowerCamelCase names, 64-bit integers in decimal and bytes in base64. */
export function decodeReference(message: string, bytes: Uint8Array): Record<string, unknown> {
  const type = root.lookupType(message);
  return type.toObject(type.decode(bytes), { longs: String, bytes: String, json: true });
}

export function encodeReference(message: string, value: object): Uint8Array {
  const type = root.lookupType(message);
  return type.encode(type.fromObject(value)).finish();
}

const nonZeroId = (length: number): fc.Arbitrary<Uint8Array> =>
  fc
    .uint8Array({ minLength: length, maxLength: length })
    .map((id) => (id.every((byte) => byte === 0) ? id.fill(1) : id));

const text = fc.oneof(fc.string({ maxLength: 12 }), fc.string({ unit: 'binary', maxLength: 200 }));
const uint32 = fc.oneof(fc.nat(300), fc.integer({ min: 0, max: 0xffff_ffff }));
const int64 = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }).map(String);
const uint64 = fc.oneof(fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }), fc.constantFrom(0n, 2n ** 53n + 1n)).map(String);
/** Makes a field optional, because a client may omit any field. */
const optional = <Value>(value: fc.Arbitrary<Value>): fc.Arbitrary<Value | undefined> =>
  fc.option(value, { nil: undefined, freq: 3 });

const { keyValue } = fc.letrec<{ value: object; keyValue: object }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 4, depthIdentifier: 'any' },
    { weight: 3, arbitrary: text.map((stringValue) => ({ stringValue })) },
    { weight: 1, arbitrary: fc.boolean().map((boolValue) => ({ boolValue })) },
    { weight: 2, arbitrary: int64.map((intValue) => ({ intValue })) },
    { weight: 1, arbitrary: fc.double().map((doubleValue) => ({ doubleValue })) },
    { weight: 1, arbitrary: fc.uint8Array({ maxLength: 20 }).map((bytesValue) => ({ bytesValue })) },
    { weight: 1, arbitrary: fc.constant({}) },
    {
      weight: 1,
      arbitrary: fc
        .array(tie('value'), { maxLength: 3, depthIdentifier: 'any' })
        .map((values) => ({ arrayValue: { values } })),
    },
    {
      weight: 1,
      arbitrary: fc
        .array(tie('keyValue'), { maxLength: 3, depthIdentifier: 'any' })
        .map((values) => ({ kvlistValue: { values } })),
    },
  ),
  keyValue: fc.record({ key: text, value: optional(tie('value')) }),
}));

const attributes = fc.array(keyValue, { maxLength: 4 });

/** A valid span. */
const spanArbitrary = fc.record({
  traceId: nonZeroId(16),
  spanId: nonZeroId(8),
  traceState: optional(text),
  parentSpanId: optional(nonZeroId(8)),
  name: optional(text),
  kind: optional(fc.integer({ min: -(2 ** 31), max: 2 ** 31 - 1 })),
  startTimeUnixNano: optional(uint64),
  endTimeUnixNano: optional(uint64),
  attributes,
  droppedAttributesCount: optional(uint32),
  events: fc.array(
    fc.record({
      timeUnixNano: optional(uint64),
      name: optional(text),
      attributes,
      droppedAttributesCount: optional(uint32),
    }),
    { maxLength: 2 },
  ),
  droppedEventsCount: optional(uint32),
  links: fc.array(
    fc.record({
      traceId: nonZeroId(16),
      spanId: nonZeroId(8),
      traceState: optional(text),
      attributes,
      droppedAttributesCount: optional(uint32),
      flags: optional(uint32),
    }),
    { maxLength: 2 },
  ),
  droppedLinksCount: optional(uint32),
  status: optional(fc.record({ message: optional(text), code: optional(fc.nat(2)) })),
  flags: optional(uint32),
});

const entityRef = fc.record({
  schemaUrl: optional(text),
  type: optional(text),
  idKeys: fc.array(text, { maxLength: 2 }),
  descriptionKeys: fc.array(text, { maxLength: 2 }),
});

/** An export as a plain object, for `encodeReference('TracesData', ...)`. */
export const exportArbitrary = fc.record({
  resourceSpans: fc.array(
    fc.record({
      resource: optional(
        fc.record({
          attributes,
          droppedAttributesCount: optional(uint32),
          entityRefs: fc.array(entityRef, { maxLength: 2 }),
        }),
      ),
      scopeSpans: fc.array(
        fc.record({
          scope: optional(
            fc.record({
              name: optional(text),
              version: optional(text),
              attributes,
              droppedAttributesCount: optional(uint32),
            }),
          ),
          spans: fc.array(spanArbitrary, { maxLength: 3 }),
          schemaUrl: optional(text),
        }),
        { maxLength: 2 },
      ),
      schemaUrl: optional(text),
    }),
    { maxLength: 2 },
  ),
});
