/**
 * A fast, schema-driven generator of OTLP export requests. Most output resembles what SDKs send, and the rest uses
 * unusual encodings. It uses the reference schema, so that a wrong field number in Quorate's own schema is detected.
 */
import protobuf from 'protobufjs';
import type { SeededRandom } from '../support/seeded-random.ts';
import { ByteSink } from './byte-sink.ts';
import { pickEdgeInteger, writeUnknownField } from './edge-cases.ts';
import { tracesType } from './reference-export.ts';

type FieldKind = 'message' | 'any-value' | 'bytes' | 'trace-id' | 'span-id' | 'varint' | 'time' | 'fixed32' | 'double';

interface FieldPlan {
  readonly tag: number;
  readonly kind: FieldKind;
  readonly repeated: boolean;
  readonly message: MessagePlan | null;
  /** The percentage of messages that contain the field. */
  readonly presencePercent: number;
}
interface MessagePlan {
  readonly fields: readonly FieldPlan[];
}

const presencePercents: Readonly<Record<string, number>> = {
  resourceSpans: 97,
  scopeSpans: 95,
  spans: 95,
  traceId: 98,
  spanId: 98,
  name: 80,
  key: 95,
  value: 95,
  startTimeUnixNano: 80,
  endTimeUnixNano: 70,
  attributes: 60,
};
const kindsByType: Readonly<Record<string, FieldKind>> = {
  bytes: 'bytes',
  fixed64: 'time',
  fixed32: 'fixed32',
  double: 'double',
};
const kindsByName: Readonly<Record<string, FieldKind>> = {
  traceId: 'trace-id',
  spanId: 'span-id',
  parentSpanId: 'span-id',
};

const plans = new Map<protobuf.Type, MessagePlan>();

function getPlan(type: protobuf.Type): MessagePlan {
  const cached = plans.get(type);
  if (cached) return cached;
  const fields: FieldPlan[] = [];
  const plan = { fields };
  plans.set(type, plan);
  for (const { id, name, type: typeName, repeated, resolvedType } of type.fieldsArray) {
    const message = resolvedType instanceof protobuf.Type ? getPlan(resolvedType) : null;
    const kind =
      message === null
        ? (kindsByName[name] ?? kindsByType[typeName] ?? 'varint')
        : typeName === 'AnyValue'
          ? 'any-value'
          : 'message';
    fields.push({
      tag: id * 8 + getWireType(kind),
      kind,
      repeated,
      message,
      presencePercent: presencePercents[name] ?? 25,
    });
  }
  return plan;
}

function getWireType(kind: FieldKind): number {
  if (kind === 'varint') return 0;
  if (kind === 'time' || kind === 'double') return 1;
  return kind === 'fixed32' ? 5 : 2;
}

const requestPlan = getPlan(tracesType);
const anyValuePlan = getPlan(tracesType.root.lookupType('AnyValue'));
const sink = new ByteSink();

/** A small set of IDs, so that spans often share a trace or collide. */
const traceIds = [1, 2, 3].map((seed) => Buffer.alloc(16, seed));
const spanIds = [1, 2, 3, 4, 5].map((seed) => Buffer.alloc(8, seed));
const longStrings = [126, 127, 128, 129, 300].map((length) => Buffer.alloc(length, 'long text '));
const hugeString = Buffer.alloc(16_384, 'huge');
const shortStrings = ['', 'a', 'key', 'http.route', 'GET /cart/{id}', 'größer', '漢字 🜁', 'tab\tquote"\\'].map((text) =>
  Buffer.from(text),
);
const invalidUtf8 = [Buffer.from([0xff, 0xfe]), Buffer.from([0xed, 0xa0, 0x80]), Buffer.from([0xc3])];

/** Generates an export request of typically a few KiB at most. Most are well-formed, and some contain invalid spans. */
export function generateExport(random: SeededRandom): Uint8Array {
  const budget = { fields: random.below(20) === 0 ? 100 : 20 };
  writeMessage(requestPlan, random, budget);
  return sink.flush();
}

/** The number of fields that may still be written. Bounds the size of a request and the recursion depth. */
interface FieldBudget {
  fields: number;
}

function writeMessage(plan: MessagePlan, random: SeededRandom, budget: FieldBudget): void {
  const { fields } = plan;
  // Occasionally write the fields out of order, which the wire format allows.
  const firstIndex = random.below(10) === 0 ? random.below(fields.length) : 0;
  for (let index = 0; index < fields.length; index += 1) {
    const field = fields[(firstIndex + index) % fields.length];
    if (field === undefined || random.below(100) >= field.presencePercent) continue;
    writeOccurrences(field, random, budget);
  }
  if (random.below(40) === 0) writeUnknownField(sink, random, 17 + random.below(20));
}

function writeOccurrences(field: FieldPlan, random: SeededRandom, budget: FieldBudget): void {
  const extraCount = field.repeated ? random.below(3) : random.below(40) === 0 ? 1 : 0;
  for (let remaining = extraCount; remaining >= 0 && budget.fields > 0; remaining -= 1) {
    budget.fields -= 1;
    writeField(field, random, budget);
  }
}

function writeField(field: FieldPlan, random: SeededRandom, budget: FieldBudget): void {
  switch (field.kind) {
    case 'message':
    case 'any-value': {
      const mark = sink.openField(field.tag);
      if (field.kind === 'any-value') writeAnyValue(random, budget);
      else if (field.message && random.below(30) > 0) writeMessage(field.message, random, budget);
      return sink.closeField(mark, random.below(100) === 0 ? 1 + random.below(3) : 0);
    }
    case 'trace-id':
      return writeBytes(field.tag, random.below(60) === 0 ? Buffer.alloc(random.below(34)) : random.pick(traceIds));
    case 'span-id':
      return writeBytes(field.tag, random.below(60) === 0 ? Buffer.alloc(random.below(18)) : random.pick(spanIds));
    case 'bytes':
      return writeBytes(field.tag, pickString(random));
    case 'varint':
      sink.varint(field.tag);
      return sink.varint(pickEdgeInteger(random), random.below(60) === 0 ? random.below(3) : 0);
    case 'time':
      sink.varint(field.tag);
      sink.uint32(random.below(3) === 0 ? random.uint32() : random.below(3));
      return sink.uint32(random.below(3) === 0 ? random.uint32() : 0x18_0000);
    case 'fixed32':
      sink.varint(field.tag);
      return sink.uint32(pickEdgeInteger(random));
    case 'double':
      sink.varint(field.tag);
      return sink.double(random.pick([0, -0, 1.5, -1e300, Number.NaN, Infinity, -Infinity, 5e-324, 1 / 3]));
  }
}

/** Usually writes one member of the oneof, and occasionally several or none. */
function writeAnyValue(random: SeededRandom, budget: FieldBudget): void {
  if (random.below(40) === 0) return writeNested(random);
  const count = random.below(30) === 0 ? random.below(4) : 1;
  for (let remaining = count; remaining > 0 && budget.fields > 0; remaining -= 1) {
    budget.fields -= 1;
    writeField(random.pick(anyValuePlan.fields), random, budget);
  }
}

/** Writes arrays and maps nested to around the depth limit. The innermost value may be malformed. */
function writeNested(random: SeededRandom): void {
  const levels = random.pick([1, 2, 3, 29, 30, 31, 32, 33, 40]);
  const marks: number[] = [];
  for (let level = 0; level < levels; level += 1) {
    const isMap = random.below(2) === 0;
    // The tags are AnyValue.kvlist_value or AnyValue.array_value, then `values`, and in a map KeyValue.value.
    marks.push(sink.openField(isMap ? 0x32 : 0x2a), sink.openField(0x0a));
    if (isMap) marks.push(sink.openField(0x12));
  }
  if (random.below(6) === 0) sink.byte(random.below(256));
  else writeBytes(0x0a, pickString(random));
  for (const mark of marks.toReversed()) sink.closeField(mark);
}

function writeBytes(tag: number, value: Uint8Array): void {
  const mark = sink.openField(tag);
  sink.bytes(value);
  sink.closeField(mark);
}

function pickString(random: SeededRandom): Uint8Array {
  const kind = random.below(60);
  // Rarely, use a string that needs a three-byte length.
  if (kind === 2 && random.below(200) === 0) return hugeString;
  if (kind === 0) return random.pick(longStrings);
  return kind === 1 ? random.pick(invalidUtf8) : random.pick(shortStrings);
}
