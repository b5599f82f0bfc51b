/**
 * Generates a random log of real blocks for search tests. It has few distinct services and values, so that queries
 * often match. It includes equal start times, skewed clocks and resent spans.
 */
import { tracesToJson } from '../../src/otlp/json/json-encode.ts';
import { mergeTraceSync } from '../../src/otlp/trace-merge.ts';
import { walkExportSync } from '../../src/otlp/walk.ts';
import { WireError } from '../../src/otlp/wire.ts';
import { limits } from '../../src/common/limits.ts';
import { asHash, asIndex, asTerm, type Entry, type EntryHash } from '../../src/raft/types.ts';
import { BlockBuilder } from '../../src/store/blocks/block-builder.ts';
import { generateExport } from '../fuzz/generate-export.ts';
import { encodeStoredSpans } from '../fuzz/stored-spans.ts';
import { simCodec } from '../sim/platform/codec.ts';
import {
  bytesField,
  type EncodedProtobuf,
  fixed64Field,
  messageField,
  varintField,
} from '../support/protobuf-writer.ts';
import type { SeededRandom } from '../support/seeded-random.ts';
import { encodeAttribute } from '../support/shop-model.ts';
import { parseNaiveSpans, type NaiveSpan } from './naive-search.ts';

const logStartMs = 1_750_000_000_000;
const nsPerMs = 1_000_000n;
const yearNs = 365n * 86_400_000n * nsPerMs;
const services = ['cart', 'checkout', 'payment'];
const invalidUtf8 = Buffer.from([0xff, 0xfe]);
const longName = 'GET /'.padEnd(140, 'long/');
const operations = ['GET /cart', 'GET /orders', 'POST /orders', longName];

export interface RandomLogOptions {
  readonly entryCount: number;
  /** Includes spans that start long after they were stored, and exports in any valid wire encoding. */
  readonly includesEdgeCases: boolean;
}

export class RandomLog {
  readonly #random: SeededRandom;
  readonly #includesEdgeCases: boolean;
  readonly #traceIds: readonly Buffer[];
  readonly #distinctExports: Uint8Array[] = [];
  /** All exports in the blocks, including resent ones. */
  readonly exports: Uint8Array[] = [];
  readonly entries: Entry[] = [];
  /** The spans of each entry, as TracesData. */
  readonly #spansByEntry: Uint8Array[] = [];
  #nowMs = logStartMs;

  constructor(random: SeededRandom, { entryCount, includesEdgeCases }: RandomLogOptions) {
    this.#random = random;
    this.#includesEdgeCases = includesEdgeCases;
    this.#traceIds = Array.from({ length: 1 + random.below(20) }, () => random.bytes(16));
    while (this.entries.length < entryCount) this.#append();
  }

  /** Returns the spans of the entries in (afterIndex, throughIndex], as TracesData. */
  getStoredSpans(afterIndex: number, throughIndex: number): readonly Uint8Array[] {
    return this.#spansByEntry.slice(afterIndex, throughIndex);
  }

  /** Returns the spans of each trace in the entries (afterIndex, throughIndex], as a lookup would. */
  getTraces(afterIndex: number, throughIndex: number): readonly (readonly NaiveSpan[])[] {
    const storedSpans = this.#spansByEntry.slice(afterIndex, throughIndex);
    const traceIds = new Set(
      storedSpans.flatMap((spans) => parseNaiveSpans(tracesToJson(spans))).map(({ traceId }) => traceId),
    );
    return [...traceIds].map((traceId) =>
      parseNaiveSpans(tracesToJson(mergeTraceSync(storedSpans, Buffer.from(traceId, 'hex')))),
    );
  }

  #append(): void {
    const random = this.#random;
    this.#nowMs += random.below(3) === 0 ? random.below(1_000_000) : random.below(2_000);
    const isBlock = random.below(8) > 0;
    const { payload, spans } = isBlock ? this.#createBlock() : { payload: new Uint8Array(0), spans: new Uint8Array(0) };
    const index = asIndex(this.entries.length + 1);
    this.#spansByEntry.push(spans);
    this.entries.push({
      index,
      term: asTerm(1),
      kind: isBlock ? 'block' : 'noop',
      timeMs: this.#nowMs,
      previousHash: createFakeHash(index - 1),
      payloadHash: createFakeHash(0),
      hash: createFakeHash(index),
      payload,
    });
  }

  #createBlock(): { readonly payload: Uint8Array; readonly spans: Uint8Array } {
    const random = this.#random;
    const builder = new BlockBuilder({
      codec: simCodec,
      bootId: '0'.repeat(32),
      // The smallest target gives about two spans per frame. The largest gives a single frame, in which case the block
      // has no stored summary.
      frameRawBytesTarget: random.pick([200, 1_000, 100_000]),
    });
    const spans: Uint8Array[] = [];
    for (let remaining = 1 + random.below(3); remaining > 0 || builder.isEmpty; remaining -= 1) {
      const request = this.#nextExport();
      this.exports.push(request);
      const walkedExport = walkExportSync(request, limits);
      builder.add(request, walkedExport);
      spans.push(encodeStoredSpans(request, walkedExport));
    }
    // The block format must not affect search results.
    const format = this.entries.length % 2 === 0 ? 1 : 2;
    return { payload: builder.seal(this.entries.length, this.#nowMs, format).payload, spans: Buffer.concat(spans) };
  }

  #nextExport(): Uint8Array {
    const random = this.#random;
    if (random.below(12) === 0 && this.#distinctExports.length > 0) return random.pick(this.#distinctExports);
    const request =
      this.#includesEdgeCases && random.below(6) === 0 ? generateValidExport(random) : this.#createTypicalExport();
    this.#distinctExports.push(request);
    return request;
  }

  #createTypicalExport(): EncodedProtobuf {
    const random = this.#random;
    const name = random.pick([...services, invalidUtf8]);
    const service = random.below(12) === 0 ? [] : [encodeKeyValue(1, 'service.name', bytesField(1, name))];
    const version = random.below(3) === 0 ? [] : [encodeAttribute(1, 'service.version', `7.${random.below(3)}`)];
    const resource = messageField(1, [...service, ...version, encodeAttribute(1, 'host', `host ${random.below(3)}`)]);
    const scope = messageField(1, [bytesField(1, 'http'), encodeAttribute(3, 'scoped', random.below(2) === 0)]);
    const count = random.below(30) === 0 ? 90 : 1 + random.below(4);
    const spans = Array.from({ length: count }, () => this.#createSpan());
    return messageField(1, [resource, messageField(2, [scope, ...spans])]);
  }

  #createSpan(): EncodedProtobuf {
    const random = this.#random;
    const startNs = this.#pickStartNs();
    const optional = (...fields: EncodedProtobuf[]): EncodedProtobuf[] => (random.below(3) === 0 ? fields : []);
    return messageField(2, [
      bytesField(1, random.pickSkewed(this.#traceIds)),
      // Some clients use the same span ID for both sides of a call.
      bytesField(2, random.below(20) === 0 ? Buffer.alloc(8, 1) : random.bytes(8)),
      ...(random.below(3) === 0 ? [] : [bytesField(4, random.bytes(8))]),
      bytesField(5, random.pick(operations)),
      varintField(6, random.below(6)),
      fixed64Field(7, startNs),
      fixed64Field(8, startNs + BigInt(random.pick([0, 1, 999, 1_000, 1_001, 5_000_000, 2 ** 33]))),
      ...optional(encodeAttribute(9, 'user', random.below(4))),
      ...optional(encodeAttribute(9, 'user', `${random.below(4)}`)),
      // The two keys differ as bytes, but are equal after decoding.
      ...optional(
        encodeKeyValue(
          9,
          random.pick([invalidUtf8, '\ufffd\ufffd']),
          random.pick([bytesField(1, 'a'), varintField(3, 1)]),
        ),
      ),
      ...optional(
        encodeKeyValue(9, 'user', messageField(6, [encodeKeyValue(1, 'id', bytesField(1, `${random.below(4)}`))])),
      ),
      ...optional(
        encodeAttribute(9, random.pick(['server.address', 'peer.service']), random.pick(['db.svc', '10.0.0.1'])),
      ),
      ...optional(encodeAttribute(9, 'request', random.bytes(4).toString('hex'))),
      ...optional(encodeAttribute(9, 'ratio', { double: random.below(4) / 4 })),
      ...optional(encodeAttribute(9, 'text', 'a long text '.repeat(1 + random.below(12)))),
      ...optional(
        messageField(11, [bytesField(2, 'exception'), encodeAttribute(3, 'type', random.pick(['Timeout', 'Full']))]),
      ),
      ...optional(messageField(15, [varintField(3, random.below(3))])),
    ]);
  }

  #pickStartNs(): bigint {
    const random = this.#random;
    const nowNs = BigInt(this.#nowMs) * nsPerMs;
    if (random.below(20) === 0) return random.pick([0n, 1n, nowNs - yearNs]);
    if (this.#includesEdgeCases && random.below(20) === 0) return nowNs + random.pick([yearNs, 120_000n * nsPerMs]);
    // Start times are coarse, so that many of them are equal.
    return (
      BigInt(Math.floor(this.#nowMs / 4_000) * 4_000 - random.below(5) * 4_000) * nsPerMs + BigInt(random.below(2))
    );
  }
}

function encodeKeyValue(field: number, key: string | Uint8Array, value: EncodedProtobuf): EncodedProtobuf {
  return messageField(field, [bytesField(1, key), bytesField(2, value)]);
}

function generateValidExport(random: SeededRandom): Uint8Array {
  for (;;) {
    const request = generateExport(random);
    try {
      if (walkExportSync(request, limits).spanCount > 0) return request;
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
    }
  }
}

function createFakeHash(index: number): EntryHash {
  return asHash(index.toString(16).padStart(32, '0'));
}
