/**
 * A set of deleted trace IDs, with its history. `TombstoneSet` has one for each tenant. Every read consults them, so a
 * table must hold a million IDs and make negative lookups cheap.
 */
import { traceIdBytes } from '../otlp/constants.ts';
import { asIndex, type LogIndex } from '../raft/types.ts';
import { type Fingerprint, computeFingerprintAt, computeFingerprint, FingerprintTable } from './blocks/fingerprint.ts';
import { growArray } from './blocks/grow-array.ts';
import type { TombstonePart } from './log/tombstone-record.ts';
import { toDataView, toHex } from './record.ts';

export interface DeletedTraceIds {
  readonly isEmpty: boolean;
  /** The number of distinct IDs. */
  readonly size: number;
  /** The index of the `erase` entry that completed the newest deletion, or 0 if there is none. */
  readonly newestIndex: LogIndex;
  /** Tests the 16-byte ID that starts at `offset` in `traceId`. */
  has(traceId: Uint8Array, offset?: number): boolean;
  /** Returns false if no deleted trace has this fingerprint. This is a cheap way to rule out a whole block. */
  hasFingerprint(fingerprint: Fingerprint): boolean;
  /**
   * Returns an immutable view of the traces deleted up to `index`. The view is identical on every node that has applied
   * that entry.
   */
  asOf(index: LogIndex): DeletedTraceIds;
  /** Returns the fingerprints of the traces whose deletion took effect after `index`. */
  fingerprintsAfter(index: LogIndex): Iterable<Fingerprint>;
}

/** The state of the table after a deletion: as of entry `index`, its first `size` fingerprints are deleted. */
interface Checkpoint {
  readonly index: LogIndex;
  readonly size: number;
  readonly collisionCount: number;
}

const emptyCheckpoint: Checkpoint = { index: asIndex(0), size: 0, collisionCount: 0 };

export type DeletionPart = Pick<TombstonePart, 'index' | 'deletion' | 'isLast' | 'traceIds'>;

export class TombstoneTable implements DeletedTraceIds {
  /** Assigns ordinals to the IDs in order of deletion. */
  readonly #fingerprints = new FingerprintTable();
  readonly #suffixFilter = new SuffixFilter();
  /** The full 16-byte ID for each fingerprint, by ordinal. */
  #ids = new Uint8Array(64 * traceIdBytes);
  /**
   * The rare IDs whose fingerprint collides with that of an earlier ID, mapped to the index of the entry that deleted
   * them.
   */
  readonly #collisions = new Map<string, number>();
  readonly #checkpoints: Checkpoint[] = [];
  #newestCheckpoint = emptyCheckpoint;
  /** The deletion whose last part has not arrived. Its IDs are already in the table, beyond the newest checkpoint. */
  #pendingDeletion: { readonly deletion: number; readonly collisions: string[] } | null = null;

  get isEmpty(): boolean {
    return this.#checkpoints.length === 0;
  }

  get size(): number {
    return this.#newestCheckpoint.size + this.#newestCheckpoint.collisionCount;
  }

  get newestIndex(): LogIndex {
    return this.#newestCheckpoint.index;
  }

  /**
   * Applies the next `erase` entry. Parts are inserted as they arrive, because inserting a million IDs at once would
   * delay heartbeats.
   */
  apply({ index, deletion, isLast, traceIds }: DeletionPart): void {
    if (this.#pendingDeletion?.deletion !== deletion) {
      this.discardPendingDeletion();
      this.#pendingDeletion = { deletion, collisions: [] };
    }
    const { collisions } = this.#pendingDeletion;
    const view = toDataView(traceIds);
    for (let offset = 0; offset < traceIds.length; offset += traceIdBytes)
      if (!this.#add(computeFingerprintAt(view, offset), traceIds, offset))
        collisions.push(formatTraceId(traceIds, offset));
    if (!isLast) return;
    for (const collision of collisions) if (!this.#collisions.has(collision)) this.#collisions.set(collision, index);
    this.#pendingDeletion = null;
    this.#newestCheckpoint = { index, size: this.#fingerprints.size, collisionCount: this.#collisions.size };
    this.#checkpoints.push(this.#newestCheckpoint);
  }

  /** Discards the IDs of an abandoned deletion, whose last part never arrived. */
  discardPendingDeletion(): void {
    this.#fingerprints.truncate(this.#newestCheckpoint.size);
    this.#pendingDeletion = null;
  }

  /** Returns false if a different ID already has this fingerprint. */
  #add(fingerprint: Fingerprint, traceIds: Uint8Array, offset: number): boolean {
    this.#suffixFilter.add(traceIds, offset);
    const { size } = this.#fingerprints;
    const ordinal = this.#fingerprints.add(fingerprint);
    if (ordinal < size) return this.#matchesId(ordinal, traceIds, offset);
    const start = ordinal * traceIdBytes;
    if (this.#ids.length === start) this.#ids = growArray(this.#ids);
    for (let byte = 0; byte < traceIdBytes; byte += 1) this.#ids[start + byte] = traceIds[offset + byte] as number;
    return true;
  }

  #matchesId(ordinal: number, traceId: Uint8Array, offset: number): boolean {
    const start = ordinal * traceIdBytes;
    for (let byte = 0; byte < traceIdBytes; byte += 1)
      if (this.#ids[start + byte] !== traceId[offset + byte]) return false;
    return true;
  }

  has(traceId: Uint8Array, offset = 0): boolean {
    return !this.isEmpty && this.#hasAsOf(this.#newestCheckpoint, traceId, offset);
  }

  hasFingerprint(fingerprint: Fingerprint): boolean {
    return this.#hasFingerprintAsOf(this.#newestCheckpoint, fingerprint);
  }

  #hasFingerprintAsOf({ size }: Checkpoint, fingerprint: Fingerprint): boolean {
    const ordinal = this.#fingerprints.find(fingerprint);
    return ordinal >= 0 && ordinal < size;
  }

  #hasAsOf({ index, size }: Checkpoint, traceId: Uint8Array, offset: number): boolean {
    if (!this.#suffixFilter.mayContain(traceId, offset)) return false;
    const ordinal = this.#fingerprints.find(computeFingerprint(traceId, offset));
    if (ordinal < 0 || ordinal >= size) return false;
    if (this.#matchesId(ordinal, traceId, offset)) return true;
    return this.#collisions.size > 0 && (this.#collisions.get(formatTraceId(traceId, offset)) ?? Infinity) <= index;
  }

  *fingerprintsAfter(index: LogIndex, lastCheckpoint = this.#newestCheckpoint): Generator<Fingerprint, void, void> {
    const firstOrdinal = this.#checkpoints.findLast((candidate) => candidate.index <= index)?.size ?? 0;
    for (let ordinal = firstOrdinal; ordinal < lastCheckpoint.size; ordinal += 1) yield this.#fingerprints.at(ordinal);
    for (const [traceId, deletionIndex] of this.#collisions)
      if (deletionIndex > index && deletionIndex <= lastCheckpoint.index)
        yield computeFingerprint(Buffer.from(traceId, 'hex'));
  }

  asOf(index: LogIndex): DeletedTraceIds {
    const checkpoint = this.#checkpoints.findLast((candidate) => candidate.index <= index) ?? emptyCheckpoint;
    return {
      isEmpty: checkpoint.size === 0,
      size: checkpoint.size + checkpoint.collisionCount,
      newestIndex: checkpoint.index,
      has: (traceId, offset = 0) => this.#hasAsOf(checkpoint, traceId, offset),
      hasFingerprint: (fingerprint) => this.#hasFingerprintAsOf(checkpoint, fingerprint),
      fingerprintsAfter: (otherIndex) => this.fingerprintsAfter(otherIndex, checkpoint),
      asOf: (otherIndex) => this.asOf(asIndex(Math.min(otherIndex, index))),
    };
  }
}

/**
 * A bitmap prefilter over the last four bytes of each ID, which are random even in zero-padded 64-bit IDs. Every
 * incoming span is tested, and computing its fingerprint would take 20 times as long.
 */
class SuffixFilter {
  #bits = new Uint32Array(2_048);
  #suffixes = new Uint32Array(64);
  #size = 0;

  add(traceIds: Uint8Array, offset: number): void {
    if (this.#size === this.#suffixes.length) this.#suffixes = growArray(this.#suffixes);
    const suffix = readSuffix(traceIds, offset);
    this.#suffixes[this.#size] = suffix;
    this.#size += 1;
    this.#setBit(suffix);
    // Keep at most one bit in 32 set, so that few false positives reach the table.
    if (this.#size <= this.#bits.length) return;
    this.#bits = new Uint32Array(4 * this.#bits.length);
    for (let ordinal = 0; ordinal < this.#size; ordinal += 1) this.#setBit(this.#suffixes[ordinal] as number);
  }

  #setBit(suffix: number): void {
    const wordIndex = (suffix >>> 5) & (this.#bits.length - 1);
    this.#bits[wordIndex] = (this.#bits[wordIndex] as number) | (1 << (suffix & 31));
  }

  mayContain(traceId: Uint8Array, offset: number): boolean {
    const suffix = readSuffix(traceId, offset);
    return (((this.#bits[(suffix >>> 5) & (this.#bits.length - 1)] as number) >>> (suffix & 31)) & 1) === 1;
  }
}

/** Returns the last four bytes of an ID as an integer. */
const readSuffix = (bytes: Uint8Array, offset: number): number =>
  ((bytes[offset + 12] as number) << 24) |
  ((bytes[offset + 13] as number) << 16) |
  ((bytes[offset + 14] as number) << 8) |
  (bytes[offset + 15] as number);

const formatTraceId = (bytes: Uint8Array, offset: number): string =>
  toHex(bytes.subarray(offset, offset + traceIdBytes));
