/**
 * The segments of a node. Half of the capacity is for packs in memory, which the main thread holds. The workers divide
 * the other half among their column caches.
 *
 * A pack in memory is either *prepared* in the background, so that the packer can later install it, or built on demand
 * for a query. The latter kind is evicted first.
 */
import { limits } from '../../common/limits.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Entry } from '../../raft/types.ts';
import { BlockReader } from '../blocks/block-reader.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import type { EntryRange } from '../packs/pack-format.ts';
import type { WrittenPack } from '../packs/pack-tasks.ts';
import { MemorySegments } from './memory-segments.ts';
import { Segment } from './segment.ts';

/** The name of the Raft log. A local log is named after its origin. */
export const raftLogName = '';

/** The approximate heap size of the objects around a pack. */
const overheadBytes = 1_024;

/** Returns the default capacity for a process that may use this much memory. */
export const computeColumnCacheBytes = (availableBytes: number): number =>
  Math.min(
    limits.columnCacheBytesMax,
    Math.max(limits.columnCacheBytesMin, Math.floor((availableBytes * limits.columnCachePercent) / 100)),
  );

/** A segment in memory that has not been added to the cache yet. */
export interface BuiltSegment {
  readonly segment: Segment;
  readonly record: Uint8Array;
  readonly fingerprints: Float64Array;
  /** The value of `SegmentCache.purgeCount` before the entries were read. */
  readonly purgeCount: number;
}

/** Returns the uncompressed size of an entry, by which packs are limited. */
export const measureRawBytes = ({ kind, payload }: Entry, codec: Codec): number =>
  kind === 'block' ? new BlockReader(payload, codec).rawBytes : payload.length;

export const toBuiltSegment = (pack: WrittenPack, purgeCount: number): BuiltSegment => ({
  segment: new Segment(pack, pack.record),
  record: pack.record,
  fingerprints: pack.fingerprints,
  purgeCount,
});

interface MemoryPack extends Pick<BuiltSegment, 'record' | 'fingerprints'> {
  readonly log: MemorySegments;
  readonly bytes: number;
  /** Identifies the entries of a prepared pack. Null if it was built on demand. */
  readonly contentKey: string | null;
}

/** A pack that the packer can install if its entries still have this content key. */
export interface PreparedPack extends EntryRange {
  readonly record: Uint8Array;
  readonly contentKey: string;
}

export class SegmentCache {
  readonly capacityBytes: number;
  readonly columnCapacityBytes: number;
  /** Changes when `discardDeleted` starts and ends. Data that was read before a change is not cached. */
  purgeCount = 0;
  /** The number of spans that scans have measured in columns, and the number that they have assembled. */
  readonly scannedSpans = { columns: 0, whole: 0 };
  /** Keyed by the identity of the catalog's ranges. */
  readonly #segmentsByPack = new WeakMap<EntryRange, Segment>();
  readonly #segmentsByLog = new Map<string, MemorySegments>();
  /** Both are in the order of eviction. */
  readonly #demandedPacks = new Map<Segment, MemoryPack>();
  readonly #preparedPacks = new Map<Segment, MemoryPack>();
  readonly #pendingBuilds = new Map<string, Promise<Segment>>();
  #demandedBytes = 0;
  #preparedBytes = 0;

  constructor(capacityBytes: number, { cachesColumns = true } = {}) {
    this.capacityBytes = capacityBytes;
    this.columnCapacityBytes = cachesColumns ? capacityBytes / 2 : 0;
  }

  countScannedSpans({ columns, whole }: SegmentCache['scannedSpans']): void {
    this.scannedSpans.columns += columns;
    this.scannedSpans.whole += whole;
  }

  /** The size of the packs in memory. */
  get usedBytes(): number {
    return this.#demandedBytes + this.#preparedBytes;
  }

  /** Whether another prepared pack would probably evict one. */
  get isFullOfPreparedPacks(): boolean {
    const averageBytes = this.#preparedBytes / Math.max(1, this.#preparedPacks.size);
    return this.#preparedBytes + 2 * averageBytes >= this.capacityBytes / 2;
  }

  /** `range` must be the catalog's object for a pack or a run. */
  getPackedSegment(range: EntryRange): Segment {
    let segment = this.#segmentsByPack.get(range);
    if (segment === undefined) this.#segmentsByPack.set(range, (segment = new Segment(range, range)));
    return segment;
  }

  /** Returns the first segment in memory that ends at or after an entry, or null. */
  findNextInMemory(log: string, index: number): Segment | null {
    return this.#segmentsByLog.get(log)?.findNext(index) ?? null;
  }

  /** Returns the first prepared pack that starts at or after an entry of the Raft log, or null. */
  findNextPrepared(index: number): PreparedPack | null {
    let segment = this.findNextInMemory(raftLogName, index);
    for (; segment !== null; segment = this.findNextInMemory(raftLogName, segment.last + 1)) {
      const { record, contentKey = null } = this.#preparedPacks.get(segment) ?? {};
      if (record !== undefined && contentKey !== null && segment.first >= index)
        return { first: segment.first, last: segment.last, record, contentKey };
    }
    return null;
  }

  /**
   * Adds a segment in memory, if it fits. A prepared one, which has a `contentKey`, replaces those that it overlaps.
   * Any other is dropped if it overlaps one.
   */
  add(logName: string, { segment, record, fingerprints, purgeCount }: BuiltSegment, contentKey: string | null): void {
    const bytes = record.length + fingerprints.byteLength + overheadBytes;
    if (purgeCount !== this.purgeCount || bytes > this.capacityBytes / 2) return;
    const log = this.#segmentsByLog.get(logName) ?? new MemorySegments();
    this.#segmentsByLog.set(logName, log);
    const overlapping = log.listOverlapping(segment);
    if (contentKey === null && overlapping.length > 0) return;
    for (const replaced of overlapping) this.#discard(replaced);
    while (this.#demandedBytes + this.#preparedBytes + bytes > this.capacityBytes / 2)
      this.#discard((this.#demandedPacks.keys().next().value ?? this.#preparedPacks.keys().next().value) as Segment);
    log.add(segment);
    (contentKey === null ? this.#demandedPacks : this.#preparedPacks).set(segment, {
      log,
      record,
      fingerprints,
      bytes,
      contentKey,
    });
    if (contentKey === null) this.#demandedBytes += bytes;
    else this.#preparedBytes += bytes;
  }

  /** Builds and adds a segment on demand. Concurrent queries that start one at the same entry share the work. */
  build(log: string, first: number, purgeCount: number, writePack: () => Promise<WrittenPack>): Promise<Segment> {
    const key = `${purgeCount} ${first} ${log}`;
    const run = async (): Promise<Segment> => {
      const built = toBuiltSegment(await writePack(), purgeCount);
      this.add(log, built, null);
      return built.segment;
    };
    const pending = this.#pendingBuilds.get(key) ?? run().finally(() => this.#pendingBuilds.delete(key));
    this.#pendingBuilds.set(key, pending);
    return pending;
  }

  /** Records that a pack has been installed. If `record` was prepared, its columns stay cached. */
  onPackInstalled(range: EntryRange, record: Uint8Array): void {
    for (const segment of this.#segmentsByLog.get(raftLogName)?.listOverlapping(range) ?? []) {
      this.#discard(segment);
      if (segment.source !== record) continue;
      segment.source = range;
      this.#segmentsByPack.set(range, segment);
    }
  }

  /** Records that entries stay unpacked. Their prepared packs no longer take the place of newer ones. */
  onPackSkipped(range: EntryRange): void {
    for (const segment of this.#segmentsByLog.get(raftLogName)?.listOverlapping(range) ?? []) {
      const pack = this.#preparedPacks.get(segment);
      if (pack === undefined) continue;
      this.#preparedPacks.delete(segment);
      this.#demandedPacks.set(segment, { ...pack, contentKey: null });
      this.#preparedBytes -= pack.bytes;
      this.#demandedBytes += pack.bytes;
    }
  }

  /** Discards the segments in memory that end at or before an entry, for example because it has expired. */
  discardThrough(log: string, index: number): void {
    for (let segment; (segment = this.findNextInMemory(log, 0)) !== null && segment.last <= index;)
      this.#discard(segment);
  }

  /** Discards the packs that may have a deleted trace. The caller must then reset the workers. */
  *discardDeleted(deleted: { hasFingerprint(fingerprint: Fingerprint): boolean }): Generator<void, void, void> {
    this.purgeCount += 1;
    for (const [segment, { fingerprints }] of [...this.#demandedPacks, ...this.#preparedPacks]) {
      if (fingerprints.some((trace) => deleted.hasFingerprint(trace as Fingerprint))) this.#discard(segment);
      yield;
    }
    this.purgeCount += 1;
  }

  #discard(segment: Segment): void {
    const pack = this.#preparedPacks.get(segment) ?? this.#demandedPacks.get(segment);
    if (pack === undefined) return;
    pack.log.remove(segment);
    if (this.#preparedPacks.delete(segment)) this.#preparedBytes -= pack.bytes;
    if (this.#demandedPacks.delete(segment)) this.#demandedBytes -= pack.bytes;
  }
}
