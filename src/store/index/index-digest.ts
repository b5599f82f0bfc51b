/**
 * Numbers for everything that an index says, however it is cut into windows: the same traces in the same blocks, and the same
 * spans in the same minutes, give the same digests on every node. Each is a sum, so the order does not matter. They find faults,
 * not forgeries.
 */
import type { LogIndex } from '../../raft/types.ts';
import { sha256 } from '../../platform/digest.ts';
import { type Fingerprint, mix32 } from '../blocks/fingerprint.ts';
import type { RollupLabels, Rollups } from '../blocks/rollups.ts';
import { toDataView } from '../record.ts';

/**
 * Grows whenever a version tells spans apart in another way, by other labels or buckets for example. Digests of rows are compared
 * only between nodes that count alike.
 */
const countingVersion = 1;
const rowsPerStep = 64;

export class IndexDigest {
  readonly #references = new HashSum();
  readonly #rows = new HashSum();
  #isCounted = true;
  #count = 0;

  /** How many (trace, block) pairs were added. */
  get count(): number {
    return this.#count;
  }

  add(fingerprint: Fingerprint, block: LogIndex): void {
    const place = mix32(block ^ 0x2545f491);
    const low = mix32((fingerprint % 0x1_0000_0000) ^ place);
    this.#references.add(low, mix32(low ^ mix32(fingerprint / 0x1_0000_0000)));
    this.#count += 1;
  }

  /** Adds how many spans started in each minute. The longest duration of a row is no sum, so it is left out. A job that can pause. */
  *addingRows({ labels, rows }: Rollups): Generator<void, void, void> {
    const hashes = labels.map(hashOf);
    let added = 0;
    for (const { minute, series, buckets, counts } of rows) {
      const [low, high] = hashes[series] as LabelHash;
      for (const [at, bucket] of buckets.entries()) {
        const hash = mix32(low ^ mix32(minute ^ mix32(bucket + 1)));
        this.#rows.add(hash, mix32(hash ^ high), counts[at]);
      }
      added += 1;
      if (added % rowsPerStep === 0) yield;
    }
  }

  /** Some spans are not counted by minute yet, so there is no digest of the rows. */
  lacksRows(): void {
    this.#isCounted = false;
  }

  /** The digest of the rows, and how they were counted; null if some are missing. */
  get rows(): string | null {
    return this.#isCounted ? `${countingVersion}-${this.#rows.toString()}` : null;
  }

  toString(): string {
    return this.#references.toString();
  }
}

/** A sum of hashes of 64 bits. */
class HashSum {
  #low = 0;
  #high = 0;

  add(low: number, high: number, times = 1): void {
    this.#low = (this.#low + Math.imul(low, times)) | 0;
    this.#high = (this.#high + Math.imul(high, times)) | 0;
  }

  toString(): string {
    return [this.#high, this.#low].map((half) => (half >>> 0).toString(16).padStart(8, '0')).join('');
  }
}

type LabelHash = readonly [low: number, high: number];

function hashOf(labels: RollupLabels | null): LabelHash {
  const { service, version, operation, to, kind, status, isRoot, isTruncated, isOverflow } = labels ?? anyLabels;
  const text = JSON.stringify([service, version, operation, to, kind, status, isRoot, isTruncated, isOverflow]);
  const hash = toDataView(sha256(Buffer.from(text)));
  return [hash.getUint32(0), hash.getUint32(4)];
}

/** No span has this kind. */
const anyLabels: RollupLabels = {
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
