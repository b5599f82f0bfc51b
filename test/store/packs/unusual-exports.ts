/**
 * Generates exports that ingest accepts but that no SDK would send. Values come from small pools, so that spans share
 * shapes, dictionaries and IDs, and queries often match.
 */
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { WireError } from '../../../src/otlp/wire.ts';
import { generateExport } from '../../fuzz/generate-export.ts';
import { mutateWire } from '../../fuzz/mutate-wire.ts';
import {
  bytesField,
  doubleField,
  type EncodedProtobuf,
  fixed32Field,
  fixed64Field,
  messageField,
  varintField,
} from '../../support/protobuf-writer.ts';
import type { SeededRandom } from '../../support/seeded-random.ts';

/** Two trace IDs with the same fingerprint. */
export const collidingTraceIds = ['00000001000000020000000300000004', '000000010000000200002275e1e8945e'].map((hex) =>
  Buffer.from(hex, 'hex'),
);

export const serviceNames = ['cart', 'checkout', 'payment'];
export const attributeKeys = ['user', 'id', 'amount', 'server.address', 'peer.service', 'service.name', '', 'größe'];

const uuid = '123e4567-e89b-12d3-a456-426614174000';
const invalidUtf8 = Buffer.from([0xff, 0xfe]);
const strings = [
  ...['', 'a', 'gold', '1', '1.5', 'true', 'db.svc', '漢字', invalidUtf8, 'long text '.repeat(13)],
  // Hex strings and UUIDs, and strings that almost are.
  ...['deadbeef', 'deadbee', 'deadbeef0', 'DEADBEEF', 'deadbeeg', 'deadbee`', '0123456/', '0123456:', '00000000'],
  ...[uuid, uuid.toUpperCase(), uuid.replaceAll('-', '0'), uuid.replace('-', '0'), uuid.replace('-4266', '04266')],
  ...[`${uuid}00`, uuid.replace('4000', '40-0'), '-'.repeat(36), 'ab'.repeat(64)],
];
const spanNames = ['GET /cart', 'GET /orders', 'deadbeef', '', invalidUtf8, 'GET /'.padEnd(140, 'long/')];
const extremeTimesNs = [0n, 1n, 1_000n, 2n ** 32n, 2n ** 63n - 1n, 2n ** 63n, 2n ** 64n - 1n, 2n ** 64n - 551_616n];
/** The integer -1, which takes ten bytes. */
const negativeInteger = Buffer.from('18ffffffffffffffffff01', 'hex');
const unknownFields = [
  varintField(17, 5),
  bytesField(33, 'gold'),
  varintField(2 ** 29 - 1, 0),
  // An empty group, and a group whose content looks like a trace ID.
  Buffer.from('9b019c01', 'hex'),
  Buffer.concat([Buffer.from('9b01', 'hex'), bytesField(1, Buffer.alloc(16, 9)), Buffer.from('9c01', 'hex')]),
];

/** `value` is the content of the AnyValue. */
export const encodeKeyValue = (field: number, key: string | Uint8Array, value: Uint8Array): EncodedProtobuf =>
  messageField(field, [bytesField(1, key), bytesField(2, value)]);

/** Encodes an export with one scope. Each span is a list of fields. */
export const encodeSpans = (spans: readonly EncodedProtobuf[][], envelope: readonly EncodedProtobuf[] = []): Buffer =>
  messageField(1, [
    ...envelope,
    messageField(
      2,
      spans.map((fields) => messageField(2, fields)),
    ),
  ]);

/** Makes the varint at `offset` one byte longer without changing its value. */
function padVarint(bytes: Buffer, offset: number): Buffer {
  const last = bytes.findIndex((byte, position) => position >= offset && byte < 0x80);
  return Buffer.concat([bytes.subarray(0, last), Buffer.of(bytes.readUInt8(last) | 0x80, 0), bytes.subarray(last + 1)]);
}

function isAccepted(request: Uint8Array): boolean {
  try {
    return walkExportSync(request, limits).spanCount > 0;
  } catch (error) {
    if (error instanceof WireError) return false;
    throw error;
  }
}

export class UnusualExports {
  readonly #random: SeededRandom;
  readonly #nowNs: bigint;
  readonly #traceIds: readonly Buffer[];
  readonly #recentSpanIds: Buffer[] = [Buffer.alloc(8, 1)];

  /** Most spans start in the ten minutes before `nowMs`. */
  constructor(random: SeededRandom, nowMs: number, traceCount = 20) {
    this.#random = random;
    this.#nowNs = BigInt(nowMs) * 1_000_000n;
    this.#traceIds = [...collidingTraceIds, ...Array.from({ length: traceCount }, () => random.bytes(16))];
  }

  /** Returns an export of about `spanCount` spans, at least one of which is accepted. */
  next(spanCount: number): Uint8Array {
    const random = this.#random;
    for (;;) {
      const scopeCount = Math.min(spanCount, random.between(1, 4));
      const request = Buffer.concat([
        ...Array.from({ length: scopeCount }, () => this.#createResourceSpans(Math.ceil(spanCount / scopeCount))),
        ...this.#sometimes(8, () => generateExport(random)),
      ]);
      const candidate = random.below(4) === 0 ? mutateWire(request, generateExport(random), random) : request;
      if (isAccepted(candidate)) return candidate;
    }
  }

  #sometimes<Item>(oneIn: number, create: () => Item): Item[] {
    return this.#random.below(oneIn) === 0 ? [create()] : [];
  }

  #usually<Item>(exceptOneIn: number, create: () => Item): Item[] {
    return this.#random.below(exceptOneIn) === 0 ? [] : [create()];
  }

  #createResourceSpans(spanCount: number): EncodedProtobuf {
    const random = this.#random;
    const resource = this.#usually(8, () =>
      messageField(1, [
        encodeKeyValue(1, 'service.name', bytesField(1, random.pick(serviceNames))),
        ...this.#sometimes(2, () => encodeKeyValue(1, 'service.version', bytesField(1, `7.${random.below(2)}`))),
        ...this.#sometimes(4, () => this.#createAttribute(1)),
      ]),
    );
    const scopeCount = spanCount > 1 ? random.between(1, 2) : 1;
    const scopes = Array.from({ length: scopeCount }, () =>
      messageField(2, [
        ...this.#sometimes(2, () =>
          messageField(1, [bytesField(1, 'http'), ...this.#sometimes(3, () => this.#createAttribute(3))]),
        ),
        ...Array.from({ length: Math.ceil(spanCount / scopeCount) }, () => this.#createSpan()),
      ]),
    );
    return messageField(1, [...resource, ...scopes]);
  }

  #createSpan(): EncodedProtobuf {
    const random = this.#random;
    const unitNs = random.pick([1n, 1_000n, 1_000_000n]);
    const startNs = this.#nowNs - BigInt(random.below(600)) * 1_000_000_000n + BigInt(random.below(3)) * unitNs;
    const createTime = (field: number, offset: number): EncodedProtobuf =>
      fixed64Field(field, random.below(25) === 0 ? random.pick(extremeTimesNs) : startNs + BigInt(offset) * unitNs);
    const createEvent = (): EncodedProtobuf =>
      this.#createMessage(11, [
        ...this.#usually(5, () => createTime(1, random.between(-5, 50))),
        ...this.#usually(5, () => bytesField(2, random.pick(['exception', 'retry']))),
        ...this.#sometimes(2, () => this.#createAttribute(3)),
      ]);
    const optionalFields = (): EncodedProtobuf[] => [
      ...this.#usually(3, () => bytesField(4, this.#pickParentId())),
      ...this.#usually(20, () => bytesField(5, random.pickSkewed(spanNames))),
      ...this.#usually(8, () => varintField(6, random.below(7))),
      ...this.#usually(30, () => createTime(7, 0)),
      ...this.#usually(30, () => createTime(8, random.pick([-1, 0, 1, 999, 5_000, 2 ** 33]))),
    ];
    const requiredFields = (): EncodedProtobuf[] => [
      bytesField(1, random.pick(this.#traceIds)),
      bytesField(2, this.#createSpanId()),
    ];
    const fields = [...requiredFields(), ...optionalFields()];
    // Half of the spans have one of a few shapes, so that their columns repeat values and use dictionary codes.
    if (random.below(2) === 0)
      return messageField(2, [...fields, encodeKeyValue(9, 'user', bytesField(1, this.#pickString()))]);
    return this.#createMessage(2, [
      ...fields,
      ...this.#sometimes(10, () => bytesField(3, 'vendor=gold')),
      ...Array.from({ length: random.below(5) }, () => this.#createAttribute(9)),
      ...this.#sometimes(3, createEvent),
      ...this.#sometimes(6, createEvent),
      ...this.#sometimes(6, () => messageField(13, [...requiredFields(), this.#createAttribute(4)])),
      ...this.#sometimes(2, () =>
        messageField(15, [bytesField(2, this.#pickString()), varintField(3, random.below(4))]),
      ),
      ...this.#sometimes(4, () => fixed32Field(16, random.below(2))),
      // The last occurrence of a repeated ID, name or time wins.
      ...this.#sometimes(6, () => random.pick([...requiredFields(), ...optionalFields()])),
    ]);
  }

  #createSpanId(): Buffer {
    const random = this.#random;
    const id = random.below(15) === 0 ? random.pick(this.#recentSpanIds) : random.bytes(8);
    this.#recentSpanIds[random.below(Math.min(40, this.#recentSpanIds.length + 1))] = id;
    return id;
  }

  #pickParentId(): Buffer {
    const random = this.#random;
    if (random.below(6) > 0) return random.pick(this.#recentSpanIds);
    return random.pick([Buffer.alloc(0), Buffer.alloc(8), random.bytes(8), random.bytes(random.between(1, 16))]);
  }

  /** Occasionally adds an unknown field, reorders or repeats a field, or pads a tag or a length. */
  #createMessage(fieldNumber: number, content: readonly EncodedProtobuf[]): EncodedProtobuf {
    const random = this.#random;
    const fields = [...content, ...this.#sometimes(15, () => random.pick(unknownFields))];
    const position = random.below(fields.length);
    const field = fields[position];
    if (field === undefined) return messageField(fieldNumber, []);
    const hasLength = field.readUInt8(0) < 0x80 && (field.readUInt8(0) & 7) === 2;
    const choice = random.below(30);
    if (choice === 0) fields.reverse();
    else if (choice === 1) fields.unshift(...fields.splice(position, 1));
    else if (choice === 2) fields.push(field);
    else if (choice === 3 && field.readUInt8(0) < 0x80) fields[position] = padVarint(field, 0);
    else if (choice === 4 && hasLength) fields[position] = padVarint(field, 1);
    return messageField(fieldNumber, fields);
  }

  #createAttribute(fieldNumber: number): EncodedProtobuf {
    const random = this.#random;
    const fields = [
      ...this.#usually(30, () => bytesField(1, random.pickSkewed(attributeKeys))),
      ...this.#usually(30, () => this.#createValue(2, 2)),
      ...this.#sometimes(30, () => bytesField(1, random.pick(attributeKeys))),
    ];
    return this.#createMessage(fieldNumber, random.below(6) === 0 ? fields.toReversed() : fields);
  }

  #createValue(fieldNumber: number, depth: number): EncodedProtobuf {
    const random = this.#random;
    const createList = (createItem: () => EncodedProtobuf): EncodedProtobuf[] =>
      Array.from({ length: depth === 0 ? 0 : random.below(3) }, createItem);
    const createMember = (): EncodedProtobuf =>
      random.pickSkewed([
        () => bytesField(1, this.#pickString()),
        () => varintField(3, random.pick([0, 1, 2, 300, Number.MAX_SAFE_INTEGER])),
        () => doubleField(4, random.pick([0, -0, 1, 1.5, Number.NaN, -Infinity])),
        () => varintField(2, random.below(2)),
        () => negativeInteger,
        () => bytesField(7, this.#pickString()),
        () =>
          messageField(
            5,
            createList(() => this.#createValue(1, depth - 1)),
          ),
        () =>
          messageField(
            6,
            createList(() => messageField(1, [bytesField(1, 'id'), this.#createValue(2, depth - 1)])),
          ),
      ])();
    return this.#createMessage(fieldNumber, [...this.#usually(20, createMember), ...this.#sometimes(20, createMember)]);
  }

  #pickString(): string | Buffer {
    const random = this.#random;
    return random.below(5) === 0 ? random.bytes(random.between(3, 16)).toString('hex') : random.pick(strings);
  }
}
