/**
 * Random exports for testing rollups. They have skewed clocks, span names that contain IDs, many operations and
 * addresses, and fields in any order.
 */
import {
  bytesField,
  type EncodedProtobuf,
  fixed64Field,
  messageField,
  varintField,
} from '../../support/protobuf-writer.ts';
import type { SeededRandom } from '../../support/seeded-random.ts';

export interface RandomSpansOptions {
  readonly nowMs: number;
  readonly serviceCount: number;
  readonly versionCount: number;
  readonly operationCount: number;
  /** Number of distinct called addresses per service. */
  readonly addressCount: number;
}

const addressKeys = [
  ...['server.service.name', 'service.peer.name', 'peer.service', 'server.address', 'messaging.destination.name'],
  ...['rpc.service', 'net.peer.name', 'http.host', 'server.address'],
];
/** Keys that resemble address keys in their length or prefix. */
const decoyKeys = [
  'server.service.hash',
  'peer.servant',
  'server.addresss',
  'net.peer.port',
  'http.host.id',
  'http.hosts',
];

export function randomExport(random: SeededRandom, spanCount: number, options: RandomSpansOptions): Uint8Array {
  const resource = maybeShuffle(random, [
    randomAttribute(random, 1, 'service.name', `service ${random.below(options.serviceCount)}`),
    ...maybeField(random, 2, () =>
      randomAttribute(random, 1, 'service.version', `7.${random.below(options.versionCount)}.0`),
    ),
    randomAttribute(random, 1, 'service.namex', 'another key'),
  ]);
  const encodedSpans = Array.from({ length: spanCount }, () =>
    messageField(2, maybeShuffle(random, randomSpanFields(random, options))),
  );
  return messageField(1, maybeShuffle(random, [messageField(1, resource), messageField(2, encodedSpans)]));
}

function randomSpanFields(random: SeededRandom, options: RandomSpansOptions): EncodedProtobuf[] {
  const startNs = randomStartNs(random, BigInt(options.nowMs) * 1_000_000n);
  const kind = random.below(7);
  return [
    bytesField(1, random.bytes(16)),
    bytesField(2, random.bytes(8)),
    ...maybeField(random, 2, () => bytesField(4, random.below(4) === 0 ? Buffer.alloc(8) : random.bytes(8))),
    bytesField(5, randomOperation(random, options.operationCount)),
    varintField(6, kind),
    ...maybeField(random, 9, () => fixed64Field(7, startNs)),
    ...maybeField(random, 9, () => fixed64Field(8, startNs + randomDurationNs(random))),
    ...maybeField(random, 1, () => messageField(15, [varintField(3, random.below(5))])),
    ...maybeField(random, 3, () => randomAttribute(random, 9, random.pick(decoyKeys), 'no address')),
    ...maybeField(random, 3, () => randomAttribute(random, 9, 'text', 'long '.repeat(random.below(80)))),
    ...Array.from({ length: random.below(3) }, () =>
      randomAttribute(random, 9, random.pick(addressKeys), randomAddress(random, options.addressCount)),
    ),
  ];
}

function randomOperation(random: SeededRandom, operationCount: number): string {
  if (random.below(50) === 0) return `GET /orders/${random.bytes(8).toString('hex')}`;
  return random.below(50) === 0 ? '' : `operation ${random.below(operationCount)}`;
}

function randomAddress(random: SeededRandom, addressCount: number): string {
  const number = random.below(addressCount);
  if (number % 10 === 0) return `10.0.${number % 256}.7`;
  if (number % 10 === 1) return `fe80::${number.toString(16)}`;
  return random.below(20) === 0 ? '' : `host-${number}.example`;
}

/**
 * Returns a time that is usually shortly before `nowNs`, but may be hours late, in the future, on a minute boundary or
 * an extreme value.
 */
function randomStartNs(random: SeededRandom, nowNs: bigint): bigint {
  const minuteNs = 60_000_000_000n;
  const minuteStartNs = nowNs - (nowNs % minuteNs);
  switch (random.below(12)) {
    case 0:
      return nowNs - BigInt(random.below(7_200)) * 1_000_000_000n;
    case 1:
      return nowNs + BigInt(random.below(86_400)) * 1_000_000_000n;
    case 2:
      return random.pick([minuteStartNs, minuteStartNs - 1n, minuteStartNs + minuteNs, minuteStartNs + minuteNs - 1n]);
    case 3:
      return random.pick([0n, 1n, minuteNs, 2n ** 63n - 1n]);
    default:
      return nowNs - BigInt(random.below(90_000)) * 1_000_000n;
  }
}

/** Returns a duration of up to several hours, at or next to a bucket boundary. */
function randomDurationNs(random: SeededRandom): bigint {
  const power = 2n ** BigInt(random.below(45));
  const sixteenth = (power * BigInt(random.below(17))) / 16n;
  return power + sixteenth + BigInt(random.below(3)) - 1n;
}

/** Returns one field with a probability of `tenths` / 10, and otherwise none. */
function maybeField(random: SeededRandom, tenths: number, make: () => EncodedProtobuf): EncodedProtobuf[] {
  return random.below(10) < tenths ? [make()] : [];
}

function randomAttribute(random: SeededRandom, field: number, key: string, text: string): EncodedProtobuf {
  const keyField = bytesField(1, key);
  const value = messageField(2, [random.below(30) === 0 ? varintField(3, 7) : bytesField(1, text)]);
  return messageField(field, random.below(10) === 0 ? [value, keyField] : [keyField, value]);
}

function maybeShuffle(random: SeededRandom, fields: readonly EncodedProtobuf[]): EncodedProtobuf[] {
  // Most clients write fields in order.
  if (random.below(3) > 0) return [...fields];
  const remaining = [...fields];
  return fields.map(() => remaining.splice(random.below(remaining.length), 1)[0] as EncodedProtobuf);
}
