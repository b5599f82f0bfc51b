/**
 * Detects spans that may be duplicates, in bounded memory and without false negatives. This is a split block Bloom
 * filter, as in Parquet: each span sets eight bits within one cache line (a "block" in this file), whereas the trace
 * index's Bloom filter would take seven cache misses.
 */
import { nsPerUs } from '../../common/units.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import { mix32 } from '../../store/blocks/fingerprint.ts';
import { getUint32 } from '../../store/record.ts';

/** Each multiplier selects a bit in one word of a block. */
const salts = Int32Array.of(
  0x47b6137b,
  0x44974d91,
  0x8824ad5b,
  0xa2b7289d,
  0x705495c7,
  0x2df1424b,
  0x9efc4947,
  0x5c6bfb31,
);
const blockBytes = salts.byteLength;

export class DuplicateSpanFilter {
  readonly #words: Int32Array;
  readonly #blockMask: number;

  /** `sizeBytes` is rounded up to a power of two. */
  constructor(sizeBytes: number) {
    const blockCount = 2 ** Math.max(0, Math.ceil(Math.log2(sizeBytes / blockBytes)));
    this.#words = new Int32Array(blockCount * salts.length);
    this.#blockMask = blockCount - 1;
  }

  /**
   * Adds a span. `traceRow` is the row number of its trace. Returns false if the trace may already have a span with the
   * same ID and start microsecond, which is a necessary condition for a copy or a version (otlp/span-versions.ts).
   */
  add(traceRow: number, bytes: Uint8Array, { spanIdOffset, startNs }: SpanFields): boolean {
    const startLow = Number(BigInt.asUintN(32, startNs / nsPerUs));
    const [idHigh, idLow] = [getUint32(bytes, spanIdOffset), getUint32(bytes, spanIdOffset + 4)];
    const blockHash = mix32(idLow ^ mix32(idHigh ^ mix32(startLow ^ mix32(traceRow))));
    const bitHash = mix32(traceRow ^ mix32(startLow ^ mix32(idHigh ^ mix32(~idLow))));
    const words = this.#words;
    const firstWord = (blockHash & this.#blockMask) * salts.length;
    let newBits = 0;
    for (let position = 0; position < salts.length; position += 1) {
      const bit = 1 << (Math.imul(bitHash, salts[position] as number) >>> 27);
      const word = words[firstWord + position] as number;
      newBits |= bit & ~word;
      words[firstWord + position] = word | bit;
    }
    return newBits !== 0;
  }
}
