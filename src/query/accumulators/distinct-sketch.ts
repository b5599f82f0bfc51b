/**
 * Counts distinct values by their k smallest 48-bit hashes (a KMV sketch). The count is exact up to k values. Beyond
 * that, its standard error is 1/sqrt(k). The result does not depend on the order of additions and merges.
 */
import { limits } from '../../common/limits.ts';
import { mix32 } from '../../store/blocks/fingerprint.ts';

const hashRange = 2 ** 48;
const minCompactionLength = 64;

/** Cells and gateways exchange these hashes, so the function must not change. */
export function hashText(text: string): number {
  let low = 0x2545f491;
  let high = 0x6c078965;
  for (let i = 0; i < text.length; i += 1) {
    const code = text.charCodeAt(i);
    low = mix32(low ^ code);
    high = mix32(high + low);
  }
  return (high >>> 16) * 2 ** 32 + low;
}

export type DistinctState = readonly [hashes: readonly number[], spanCount: number];

export class DistinctSketch {
  /** The number of spans that have a value. */
  spanCount = 0;
  /** Set by a report that has counted the values themselves. It overrides the sketch. */
  exactCount: number | null = null;
  /** Includes the k + 1 smallest hashes. It has duplicates between compactions. */
  #hashes: number[] = [];
  #compactedLength = 0;
  /** The hash with rank k + 1, once there is one. */
  #threshold = hashRange;

  get retainedCount(): number {
    return this.#hashes.length;
  }

  add(hash: number): void {
    if (hash < this.#threshold && this.#hashes.push(hash) > 3 * this.#compactedLength + minCompactionLength)
      this.#compact();
  }

  #compact(): void {
    if (this.#hashes.length === this.#compactedLength) return;
    const sorted = new Float64Array(this.#hashes).toSorted();
    const hashes: number[] = [];
    for (let i = 0; i < sorted.length && hashes.length <= limits.exactDistinctValuesMax; i += 1)
      if (i === 0 || sorted[i] !== sorted[i - 1]) hashes.push(sorted[i] as number);
    this.#hashes = hashes;
    this.#compactedLength = hashes.length;
    this.#threshold = hashes[limits.exactDistinctValuesMax] ?? hashRange;
  }

  /** Shares its array with the sketch. */
  get state(): DistinctState {
    return [this.#hashes, this.spanCount];
  }

  merge([hashes, spanCount]: DistinctState): void {
    this.spanCount += spanCount;
    for (let i = 0; i < hashes.length; i += 1) this.add(hashes[i] as number);
  }

  get isExact(): boolean {
    if (this.exactCount !== null) return true;
    this.#compact();
    return this.#threshold === hashRange;
  }

  get count(): number {
    if (this.isExact) return this.exactCount ?? this.#hashes.length;
    return Math.max(this.#hashes.length, Math.round((limits.exactDistinctValuesMax * hashRange) / this.#threshold));
  }
}
