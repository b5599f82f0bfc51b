/**
 * A random log of real blocks, for searches: few services and values, so that queries find something; equal start times,
 * clocks that are wrong, and spans that were sent twice.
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
import { bytesField, type Encoded, fixed64Field, messageField, varintField } from '../support/protobuf-writer.ts';
import type { SeededRandom } from '../support/seeded-random.ts';
import { encodeAttribute } from '../support/shop-model.ts';
import { naiveSpans, type NaiveSpan } from './naive-search.ts';

const beginMs = 1_750_000_000_000;
const nsPerMs = 1_000_000n;
const yearNs = 365n * 86_400_000n * nsPerMs;
const services = ['cart', 'checkout', 'payment'];
const notUtf8 = Buffer.from([0xff, 0xfe]);
const longName = 'GET /'.padEnd(140, 'long/');
const operations = ['GET /cart', 'GET /orders', 'POST /orders', longName];

export interface RandomLogOptions {
  readonly entries: number;
  /** Spans can start long after they were stored, and in any form that the wire allows. */
  readonly isWild: boolean;
}

export class RandomLog {
  readonly #random: SeededRandom;
  readonly #isWild: boolean;
  readonly #traceIds: readonly Buffer[];
  readonly #sent: Uint8Array[] = [];
  /** What is in the blocks, also exports that were sent twice. */
  readonly exports: Uint8Array[] = [];
  readonly entries: Entry[] = [];
  /** By entry: its spans as TracesData. */
  readonly #spans: Uint8Array[] = [];
  #nowMs = beginMs;

  constructor(random: SeededRandom, { entries, isWild }: RandomLogOptions) {
    this.#random = random;
    this.#isWild = isWild;
    this.#traceIds = Array.from({ length: 1 + random.below(20) }, () => random.bytes(16));
    while (this.entries.length < entries) this.#append();
  }

  /** The spans of the entries (above, upTo], as TracesData. */
  stored(above: number, upTo: number): readonly Uint8Array[] {
    return this.#spans.slice(above, upTo);
  }

  /** The spans of each trace in the entries (above, upTo], as a lookup answers them. */
  traces(above: number, upTo: number): readonly (readonly NaiveSpan[])[] {
    const stored = this.#spans.slice(above, upTo);
    const traceIds = new Set(stored.flatMap((spans) => naiveSpans(tracesToJson(spans))).map(({ traceId }) => traceId));
    return [...traceIds].map((traceId) =>
      naiveSpans(tracesToJson(mergeTraceSync(stored, Buffer.from(traceId, 'hex')))),
    );
  }

  #append(): void {
    const random = this.#random;
    this.#nowMs += random.below(3) === 0 ? random.below(1_000_000) : random.below(2_000);
    const isBlock = random.below(8) > 0;
    const { payload, spans } = isBlock ? this.#block() : { payload: new Uint8Array(0), spans: new Uint8Array(0) };
    const index = asIndex(this.entries.length + 1);
    this.#spans.push(spans);
    this.entries.push({
      index,
      term: asTerm(1),
      kind: isBlock ? 'block' : 'noop',
      timeMs: this.#nowMs,
      previousHash: hashAt(index - 1),
      payloadHash: hashAt(0),
      hash: hashAt(index),
      payload,
    });
  }

  #block(): { readonly payload: Uint8Array; readonly spans: Uint8Array } {
    const random = this.#random;
    const builder = new BlockBuilder({
      codec: simCodec,
      bootId: '0'.repeat(32),
      // From a frame for every other span to one for the whole block, which then has no summary.
      frameRawBytesTarget: random.pick([200, 1_000, 100_000]),
    });
    const spans: Uint8Array[] = [];
    for (let left = 1 + random.below(3); left > 0 || builder.isEmpty; left -= 1) {
      const request = this.#export();
      this.exports.push(request);
      const walked = walkExportSync(request, limits);
      builder.add(request, walked);
      spans.push(encodeStoredSpans(request, walked));
    }
    // Searches see no difference.
    const format = this.entries.length % 2 === 0 ? 1 : 2;
    return { payload: builder.seal(this.entries.length, this.#nowMs, format).payload, spans: Buffer.concat(spans) };
  }

  #export(): Uint8Array {
    const random = this.#random;
    if (random.below(12) === 0 && this.#sent.length > 0) return random.pick(this.#sent);
    const request = this.#isWild && random.below(6) === 0 ? acceptedExport(random) : this.#usualExport();
    this.#sent.push(request);
    return request;
  }

  #usualExport(): Encoded {
    const random = this.#random;
    const name = random.pick([...services, notUtf8]);
    const service = random.below(12) === 0 ? [] : [keyValue(1, 'service.name', bytesField(1, name))];
    const version = random.below(3) === 0 ? [] : [encodeAttribute(1, 'service.version', `7.${random.below(3)}`)];
    const resource = messageField(1, [...service, ...version, encodeAttribute(1, 'host', `host ${random.below(3)}`)]);
    const scope = messageField(1, [bytesField(1, 'http'), encodeAttribute(3, 'scoped', random.below(2) === 0)]);
    const count = random.below(30) === 0 ? 90 : 1 + random.below(4);
    const spans = Array.from({ length: count }, () => this.#span());
    return messageField(1, [resource, messageField(2, [scope, ...spans])]);
  }

  #span(): Encoded {
    const random = this.#random;
    const startNs = this.#startNs();
    const optional = (...fields: Encoded[]): Encoded[] => (random.below(3) === 0 ? fields : []);
    return messageField(2, [
      bytesField(1, random.pickSkewed(this.#traceIds)),
      // Some clients use one id for both ends of a call.
      bytesField(2, random.below(20) === 0 ? Buffer.alloc(8, 1) : random.bytes(8)),
      ...(random.below(3) === 0 ? [] : [bytesField(4, random.bytes(8))]),
      bytesField(5, random.pick(operations)),
      varintField(6, random.below(6)),
      fixed64Field(7, startNs),
      fixed64Field(8, startNs + BigInt(random.pick([0, 1, 999, 1_000, 1_001, 5_000_000, 2 ** 33]))),
      ...optional(encodeAttribute(9, 'user', random.below(4))),
      ...optional(encodeAttribute(9, 'user', `${random.below(4)}`)),
      // Decoded, both keys are the same.
      ...optional(
        keyValue(9, random.pick([notUtf8, '\ufffd\ufffd']), random.pick([bytesField(1, 'a'), varintField(3, 1)])),
      ),
      ...optional(keyValue(9, 'user', messageField(6, [keyValue(1, 'id', bytesField(1, `${random.below(4)}`))]))),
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

  #startNs(): bigint {
    const random = this.#random;
    // Few different ones, up to a minute after the block was built.
    const nowNs = BigInt(this.#nowMs) * nsPerMs;
    if (random.below(20) === 0) return random.pick([0n, 1n, nowNs - yearNs]);
    if (this.#isWild && random.below(20) === 0) return nowNs + random.pick([yearNs, 120_000n * nsPerMs]);
    return (
      BigInt(Math.floor(this.#nowMs / 4_000) * 4_000 - random.below(5) * 4_000) * nsPerMs + BigInt(random.below(2))
    );
  }
}

function keyValue(field: number, key: string | Uint8Array, value: Encoded): Encoded {
  return messageField(field, [bytesField(1, key), bytesField(2, value)]);
}

function acceptedExport(random: SeededRandom): Uint8Array {
  for (;;) {
    const request = generateExport(random);
    try {
      if (walkExportSync(request, limits).spanCount > 0) return request;
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
    }
  }
}

function hashAt(index: number): EntryHash {
  return asHash(index.toString(16).padStart(32, '0'));
}
