/**
 * Digests of the trace index's contents, independent of window boundaries. Nodes that have the same traces in the same
 * blocks, and the same spans in the same minutes, compute the same digests. Each digest is a sum of hashes, so order
 * does not matter. The digests detect corruption and bugs, but not tampering.
 */
import type { LogIndex } from '../../raft/types.ts';
import { sha256 } from '../../platform/digest.ts';
import { type Fingerprint, mix32 } from '../blocks/fingerprint.ts';
import type { RollupLabels, Rollups } from '../blocks/rollups.ts';
import { toDataView } from '../record.ts';
import { toStoredService } from '../blocks/series-labels.ts';

/**
 * Increment this whenever rollups change their labels or buckets. Rollup digests are compared only between nodes with
 * the same version.
 */
const rollupVersion = 1;
const rowsPerYield = 64;

export class IndexDigest {
  readonly #postingsSum = new HashSum();
  readonly #rollupsSum = new HashSum();
  #hasAllRollups = true;
  #pairCount = 0;

  /** The number of (trace, block) pairs added. */
  get pairCount(): number {
    return this.#pairCount;
  }

  add(fingerprint: Fingerprint, block: LogIndex): void {
    const blockHash = mix32(block ^ 0x2545f491);
    const low = mix32((fingerprint % 0x1_0000_0000) ^ blockHash);
    this.#postingsSum.add(low, mix32(low ^ mix32(fingerprint / 0x1_0000_0000)));
    this.#pairCount += 1;
  }

  /** Adds the span counts. The longest duration of a row is not additive, so it is omitted. Yields periodically. */
  *addRollups({ labels, rows }: Rollups): Generator<void, void, void> {
    const labelHashes = labels.map(hashLabels);
    let rowCount = 0;
    for (const { minute, series, buckets, counts } of rows) {
      const [low, high] = labelHashes[series] as LabelHash;
      for (const [i, bucket] of buckets.entries()) {
        const hash = mix32(low ^ mix32(minute ^ mix32(bucket + 1)));
        this.#rollupsSum.add(hash, mix32(hash ^ high), counts[i]);
      }
      rowCount += 1;
      if (rowCount % rowsPerYield === 0) yield;
    }
  }

  /** Records that some rollups are not backfilled yet, which makes `rollupDigest` unavailable. */
  markRollupsIncomplete(): void {
    this.#hasAllRollups = false;
  }

  /** The rollup digest, prefixed with `rollupVersion`. Null if some rollups are missing. */
  get rollupDigest(): string | null {
    return this.#hasAllRollups ? `${rollupVersion}-${this.#rollupsSum.toString()}` : null;
  }

  toString(): string {
    return this.#postingsSum.toString();
  }
}

/** An order-independent sum of 64-bit hashes. */
class HashSum {
  #low = 0;
  #high = 0;

  add(low: number, high: number, multiplicity = 1): void {
    this.#low = (this.#low + Math.imul(low, multiplicity)) | 0;
    this.#high = (this.#high + Math.imul(high, multiplicity)) | 0;
  }

  toString(): string {
    return [this.#high, this.#low].map((half) => (half >>> 0).toString(16).padStart(8, '0')).join('');
  }
}

type LabelHash = readonly [low: number, high: number];

function hashLabels(labels: RollupLabels | null): LabelHash {
  const { version, operation, to, kind, status, isRoot, isTruncated, isOverflow } = labels ?? catchAllLabels;
  const service = toStoredService(labels ?? catchAllLabels);
  const json = JSON.stringify([service, version, operation, to, kind, status, isRoot, isTruncated, isOverflow]);
  const hash = toDataView(sha256(Buffer.from(json)));
  return [hash.getUint32(0), hash.getUint32(4)];
}

/** Represents the catch-all series. No real span has the kind -1. */
const catchAllLabels: RollupLabels = {
  service: '',
  version: '',
  operation: '',
  to: '',
  kind: -1,
  status: 0,
  isRoot: false,
  isTruncated: false,
  isOverflow: false,
};
