/** A Bloom filter with one probe over the fingerprints of the deleted traces, which workers test in vector/wasm/traces.ts. */
import { emptyLog } from '../../raft/types.ts';
import type { TombstoneSet } from '../../store/tombstone-set.ts';

export interface DeletedFilter {
  /** The newest deletion that it covers. Both are null if there is none. */
  readonly newestIndex: number | null;
  /** In shared memory. */
  readonly bits: Uint8Array | null;
}

/** Each part with a false positive costs an exchange with the main thread. */
const bitsPerTrace = 1_024;
const minBitCount = 2 ** 18;
const maxBitCount = 2 ** 26;
const tracesPerYield = 4_096;

export function* buildDeletedFilter(tombstones: TombstoneSet | null): Generator<void, DeletedFilter, void> {
  if (tombstones === null) return { newestIndex: null, bits: null };
  const { newestIndex, size } = tombstones;
  const bitCount = Math.min(maxBitCount, Math.max(minBitCount, 2 ** Math.ceil(Math.log2(bitsPerTrace * size))));
  const bits = new Uint8Array(new SharedArrayBuffer(bitCount / 8));
  let count = 0;
  for (const fingerprint of tombstones.asOf(newestIndex).fingerprintsAfter(emptyLog.index)) {
    const bit = fingerprint % bitCount;
    bits[bit >>> 3] = (bits[bit >>> 3] as number) | (1 << (bit & 7));
    count += 1;
    if (count % tracesPerYield === 0) yield;
  }
  return { newestIndex, bits };
}
