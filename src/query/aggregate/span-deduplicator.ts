/**
 * Recognizes the copies of spans that are stored twice because their export was resent (rule C4 in docs/protocol.md).
 * Two spans are copies if their IDs and a checksum of their content are equal. The IDs alone do not suffice, because
 * both sides of a call can share a span ID.
 *
 * A batch from a pack has no content, so its spans are recorded by their IDs and their block. The content is read only
 * if the same IDs appear again.
 */
import type { SpanFields } from '../../otlp/span-fields.ts';
import { mix32 } from '../../store/blocks/fingerprint.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { computeSpanKey } from '../scan/block-spans.ts';
import type { CandidateBlock } from '../scan/candidate-blocks.ts';
import type { SpanKeyRecorder } from '../scan/pack-scan.ts';
import { SpanKeyTable } from './span-key-table.ts';
import { readTenantBytes, withoutProvenance } from '../../otlp/provenance.ts';
import { crc32 } from '../../platform/digest.ts';

export class SpanDeduplicator implements SpanKeyRecorder {
  readonly #capacity: number;
  readonly #spanKeys = new SpanKeyTable();
  /** Per span key: the checksum of the first span with that key, or its block if the checksum is not known yet. */
  readonly #firstSpans: (number | CandidateBlock)[] = [];
  /** The keys and checksums of the spans that share their key with a different span. */
  readonly #collidingSpans = new Set<string>();
  readonly #scopeChecksums = new WeakMap<BlockScope, number>();

  /** Spans beyond the first `capacity` are not recorded, so their duplicates go undetected. */
  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  /** Whether some duplicates may have gone undetected. */
  get isFull(): boolean {
    return this.#spanKeys.size + this.#collidingSpans.size >= this.#capacity;
  }

  /** Records a span, and returns false if it is a copy. `findUnreadBlock` must have returned null for the span. */
  isNew(scope: BlockScope, bytes: Uint8Array, fields: SpanFields): boolean {
    const key = computeSpanKey(bytes, fields.traceIdOffset, fields.spanIdOffset);
    const id = this.#spanKeys.find(getHighWord(key), key | 0);
    if (id < 0) {
      if (!this.isFull) this.#add(getHighWord(key), key | 0, this.#computeChecksum(scope, bytes, fields));
      return true;
    }
    const checksum = this.#computeChecksum(scope, bytes, fields);
    if (checksum === this.#firstSpans[id] || this.#collidingSpans.has(`${key} ${checksum}`)) return false;
    if (!this.isFull) this.#collidingSpans.add(`${key} ${checksum}`);
    return true;
  }

  /** Records a span of `block` by its key alone. Returns false, without recording it, if the key is already known. */
  tryAddKey(high: number, low: number, block: CandidateBlock): boolean {
    if (this.#spanKeys.find(high, low) >= 0) return false;
    if (!this.isFull) this.#add(high, low, block);
    return true;
  }

  #add(high: number, low: number, firstSpan: number | CandidateBlock): void {
    this.#spanKeys.add(high, low);
    this.#firstSpans.push(firstSpan);
  }

  #findId(bytes: Uint8Array, { traceIdOffset, spanIdOffset }: SpanFields): number {
    const key = computeSpanKey(bytes, traceIdOffset, spanIdOffset);
    return this.#spanKeys.find(getHighWord(key), key | 0);
  }

  /** Returns the block that must be passed to `addContent` before this span can be compared, or null. */
  findUnreadBlock(bytes: Uint8Array, fields: SpanFields): CandidateBlock | null {
    const id = this.#findId(bytes, fields);
    const firstSpan = id < 0 ? null : this.#firstSpans[id];
    return typeof firstSpan === 'object' ? firstSpan : null;
  }

  /** Supplies the content of a span that `tryAddKey` may have recorded. Call it for the block's spans in order. */
  addContent(block: CandidateBlock, scope: BlockScope, bytes: Uint8Array, fields: SpanFields): void {
    const id = this.#findId(bytes, fields);
    if (id >= 0 && this.#firstSpans[id] === block) this.#firstSpans[id] = this.#computeChecksum(scope, bytes, fields);
  }

  /** Returns a 53-bit checksum. It is built from byte sums, so that it does not depend on the order of attributes. */
  #computeChecksum(scope: BlockScope, bytes: Uint8Array, { start, end }: SpanFields): number {
    let scopeSum = this.#scopeChecksums.get(scope);
    if (scopeSum === undefined) {
      const [resourceBytes, { scopeBytes }] = [withoutProvenance(scope.resourceBytes), scope];
      const byteSum = sumBytes(resourceBytes, 0, resourceBytes.length) + sumBytes(scopeBytes, 0, scopeBytes.length);
      scopeSum = byteSum ^ crc32(readTenantBytes(scope));
      this.#scopeChecksums.set(scope, scopeSum);
    }
    const spanSum = sumBytes(bytes, start, end);
    const high = mix32(mix32(mix32(end - start) ^ spanSum) ^ scopeSum);
    return high * 2 ** 21 + (mix32(mix32(mix32(scopeSum) ^ (end - start)) ^ spanSum) >>> 11);
  }
}

const getHighWord = (spanKey: number): number => (spanKey / 2 ** 32) | 0;

function sumBytes(bytes: Uint8Array, start: number, end: number): number {
  let sum = 0;
  for (let offset = start; offset < end; offset += 1) sum += bytes[offset] as number;
  return sum;
}
