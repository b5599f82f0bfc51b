/** Summary format 3 and the readers of spans derive the same addresses. Format 2 ignores the fallback attributes. */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { addressKeys, findPeerAddress, readPeerAddress } from '../../../src/otlp/peer-address.ts';
import { SpanFields } from '../../../src/otlp/span-fields.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockMerger } from '../../../src/store/blocks/block-merger.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import type { SummaryFormat } from '../../../src/store/blocks/block-summary.ts';
import { Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { encodeSpanFields } from '../../otlp/bytes.ts';
import { bytesField, messageField, varintField } from '../../support/protobuf-writer.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { encodeAttribute } from '../../support/shop-model.ts';

const nowMs = 1_750_000_000_000;
const summarizer = new Summarizer();
type Attributes = readonly (readonly [string, string])[];

const encodeCall = (kind: number, attributes: Attributes): Uint8Array =>
  encodeSpanFields(varintField(6, kind), ...attributes.map(([key, value]) => encodeAttribute(9, key, value)));

function buildBlock(span: Uint8Array, format: SummaryFormat, copies = 1): Uint8Array {
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget: 1_000 });
  const spans = Array.from({ length: copies }, () => bytesField(2, span));
  const request = messageField(1, [messageField(2, spans)]);
  builder.add(request, walkExportSync(request, limits));
  return builder.seal(1, nowMs, format).payload;
}

const readLabel = (payload: Uint8Array): string | undefined =>
  new BlockReader(payload, realCodec).getSummary(summarizer, nowMs).rollups?.labels.at(-1)?.to;

function readAddresses(kind: number, attributes: Attributes): (string | undefined)[] {
  const span = encodeCall(kind, attributes);
  const fields = new SpanFields();
  fields.read(span, 0, span.length);
  return [
    readLabel(buildBlock(span, 3)),
    Buffer.from(readPeerAddress(span, fields)).toString(),
    findPeerAddress(kind, attributes)?.value ?? '',
  ];
}

test.each<[number, Record<string, string>, string, string]>([
  [3, { 'http.url': 'https://rates.example/v1/eur' }, 'rates.example', ''],
  [3, { 'url.full': 'http://ada:p@ss@bücher.example:8080?to=a@b' }, 'bücher.example', ''],
  [3, { 'url.full': 'http://[::1]:80/' }, '::1', ''],
  [3, { 'url.full': '/cart?next=http://other' }, '', ''],
  [3, { 'url.full': 'file:///etc/hosts', 'network.peer.address': '10.0.0.7' }, '10.0.0.7', ''],
  [3, { 'url.full': 'http://new', 'http.url': 'http://old', 'network.peer.address': '10.0.0.7' }, 'new', ''],
  [3, { 'server.address': '10.0.0.8', 'url.full': 'http://name' }, '10.0.0.8', '10.0.0.8'],
  [4, { 'messaging.destination': 'invoices' }, 'invoices', ''],
  [5, { 'messaging.destination': 'invoices' }, 'invoices', ''],
  [5, { 'url.full': 'http://broker', 'network.peer.address': '10.0.0.7' }, '', ''],
  [2, { 'http.url': 'http://self/' }, '', ''],
])('a span of kind %i with %j has the address %j, and %j in format 2', (kind, values, address, oldAddress) => {
  const attributes = Object.entries(values);
  expect(readAddresses(kind, attributes)).toEqual([address, address, address]);
  // A block with one frame stores no summary.
  for (const copies of [1, 50]) {
    const blocks = ([2, 3] as const).map((format) => buildBlock(encodeCall(kind, attributes), format, copies));
    expect(blocks.map(readLabel)).toEqual([oldAddress, address]);
    for (const block of blocks) expect(runSync(new BlockReader(block, realCodec).verifySummary(summarizer))).toBe(true);
  }
});

test('all readers agree on random attributes', () => {
  const random = new SeededRandom(1);
  const parts = ['http', '://', 'h://', ':', '/', '@', '[', ']', '?', '#', 'é', '1.2', '\n', '+'];
  const createValue = (): string =>
    random.pick(['', 'a://']) + Array.from({ length: random.below(6) }, () => random.pick(parts)).join('');
  for (let round = 0; round < 1_000; round += 1) {
    const keys = random.pick([addressKeys, addressKeys.slice(-4)]);
    const attributes = Array.from({ length: random.below(4) }, () => [random.pick(keys), createValue()] as const);
    expect(new Set(readAddresses(2 + random.below(4), attributes)).size, JSON.stringify(attributes)).toBe(1);
  }
});

test.each([
  [2, ''],
  [3, 'host'],
] as const)('a merged block keeps the rule of format %i', (format, address) => {
  const block = buildBlock(encodeCall(3, [['url.full', 'http://host']]), format);
  expect(readLabel(new BlockMerger(realCodec).merge([block, block]) as Uint8Array)).toBe(address);
});
