/**
 * The segments of a node and their columns, within a memory limit:
 *
 *   packs in memory <= capacity / 2,  packs in memory + columns <= capacity
 *
 * Columns are evicted in LRU order, but a scan never evicts a column that was used since it started. A repeated scan
 * that exceeds the capacity therefore keeps its first part cached, where plain LRU would keep nothing of use.
 *
 * A pack in memory is either *prepared* in the background, so that the packer can later install it, or built on demand
 * for a query. The latter kind is evicted first.
 */
import { limits } from '../../common/limits.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Entry } from '../../raft/types.ts';
import { decodeLatin1 } from '../../otlp/encoded-fields.ts';
import { BlockReader } from '../blocks/block-reader.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import type { BlockScope } from '../blocks/scope-table.ts';
import type { EntryRange } from '../packs/pack-format.ts';
import type { WrittenPack } from '../packs/pack-tasks.ts';
import { writePack } from '../packs/pack-writer.ts';
import { Pack } from '../packs/pack.ts';
import { concatUnpooled, toTraceColumn, type TraceColumn, traceColumn } from './columns.ts';
import { MemorySegments } from './memory-segments.ts';
import { type CachedColumn, type Column, type ScanColumnCache, Segment } from './segment.ts';

/** The name of the Raft log. A local log is named after its origin. */
export const raftLogName = '';

/** The approximate heap size of the objects around a column or a pack. */
const overheadBytes = 1_024;
/** The share of the capacity for the table of interned scopes. */
const scopeShare = 1 / 32;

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
  readonly traces: TraceColumn;
  /** The value of `SegmentCache.purgeCount` before the entries were read. */
  readonly purgeCount: number;
}

/** Returns the uncompressed size of an entry, by which packs are limited. */
export const measureRawBytes = ({ kind, payload }: Entry, codec: Codec): number =>
  kind === 'block' ? new BlockReader(payload, codec).rawBytes : payload.length;

/** `entries` must be consecutive. Throws `CorruptionError` if a block is corrupt. */
export function* buildSegment(
  entries: readonly Entry[],
  codec: Codec,
  purgeCount: number,
): Generator<void, BuiltSegment, void> {
  const record = concatUnpooled([yield* writePack(entries, codec)]);
  const pack = new Pack(record, codec);
  return { segment: new Segment(pack, record), record, traces: toTraceColumn(pack.fingerprints), purgeCount };
}

export const toBuiltSegment = (pack: WrittenPack, purgeCount: number): BuiltSegment => ({
  segment: new Segment(pack, pack.record),
  record: pack.record,
  traces: toTraceColumn(pack.fingerprints),
  purgeCount,
});

interface MemoryPack extends Pick<BuiltSegment, 'record' | 'traces'> {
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
  /** The number of calls of `discardDeleted`. Data that was read before one of them is not cached. */
  purgeCount = 0;
  /** Keyed by the identity of the catalog's ranges. A segment without columns is not worth keeping. */
  readonly #segmentsByPack = new Map<EntryRange, Segment>();
  readonly #segmentsByLog = new Map<string, MemorySegments>();
  /** Both are in the order of eviction. */
  readonly #demandedPacks = new Map<Segment, MemoryPack>();
  readonly #preparedPacks = new Map<Segment, MemoryPack>();
  /** Ordered from least to most recently used. */
  readonly #columns = new Set<CachedColumn>();
  readonly #scopes: BoundedCache<string, BlockScope>;
  #columnBytes = 0;
  #demandedBytes = 0;
  #preparedBytes = 0;
  /** A logical clock that advances with each scan. */
  #scanCount = 0;

  constructor(capacityBytes: number) {
    this.capacityBytes = capacityBytes;
    this.#scopes = new BoundedCache(capacityBytes * scopeShare);
  }

  get usedBytes(): number {
    return this.#columnBytes + this.#demandedBytes + this.#preparedBytes;
  }

  /** Whether another prepared pack would probably evict one. */
  get isFullOfPreparedPacks(): boolean {
    const averageBytes = this.#preparedBytes / Math.max(1, this.#preparedPacks.size);
    return this.#preparedBytes + 2 * averageBytes >= this.capacityBytes / 2;
  }

  /** `range` must be the catalog's object for the pack. */
  getPackedSegment(range: EntryRange): Segment {
    return this.#segmentsByPack.get(range) ?? new Segment(range, range);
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
  add(logName: string, { segment, record, traces, purgeCount }: BuiltSegment, contentKey: string | null): void {
    const bytes = record.length + traces.memoryBytes + overheadBytes;
    if (purgeCount !== this.purgeCount || bytes > this.capacityBytes / 2) return;
    const log = this.#segmentsByLog.get(logName) ?? new MemorySegments();
    this.#segmentsByLog.set(logName, log);
    const overlapping = log.listOverlapping(segment);
    if (contentKey === null && overlapping.length > 0) return;
    for (const replaced of overlapping) this.#discard(replaced);
    while (this.#demandedBytes + this.#preparedBytes + bytes > this.capacityBytes / 2)
      this.#discard((this.#demandedPacks.keys().next().value ?? this.#preparedPacks.keys().next().value) as Segment);
    this.#evictColumns(bytes, Infinity);
    log.add(segment);
    (contentKey === null ? this.#demandedPacks : this.#preparedPacks).set(segment, {
      log,
      record,
      traces,
      bytes,
      contentKey,
    });
    if (contentKey === null) this.#demandedBytes += bytes;
    else this.#preparedBytes += bytes;
  }

  /** Records that a pack has been installed. If `record` was prepared, its columns stay cached. */
  onPackInstalled(range: EntryRange, record: Uint8Array): void {
    for (const segment of this.#segmentsByLog.get(raftLogName)?.listOverlapping(range) ?? []) {
      if (segment.source !== record || segment.columns.size === 0 || this.#segmentsByPack.has(range)) {
        this.#discard(segment);
        continue;
      }
      this.#removeMemoryPack(segment);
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

  /** Discards everything that may come from a deleted trace. */
  *discardDeleted(deleted: { hasFingerprint(fingerprint: Fingerprint): boolean }): Generator<void, void, void> {
    this.purgeCount += 1;
    this.#scopes.clear();
    const segments = [...this.#demandedPacks.keys(), ...this.#preparedPacks.keys(), ...this.#segmentsByPack.values()];
    for (const segment of segments) {
      const { fingerprints } = (this.#getColumn(segment, traceColumn.key) as TraceColumn | undefined) ?? {};
      if (fingerprints?.some((trace) => deleted.hasFingerprint(trace as Fingerprint)) ?? true) this.#discard(segment);
      yield;
    }
  }

  beginScan(): ScanColumnCache {
    const startedAt = (this.#scanCount += 1);
    const { purgeCount } = this;
    return {
      internScope: (scope) => this.#internScope(scope, purgeCount === this.purgeCount),
      get: (segment, key) => this.#useColumn(segment, key),
      add: (segment, key, value) => purgeCount === this.purgeCount && this.#addColumn(segment, key, value, startedAt),
    };
  }

  #internScope({ resourceBytes, scopeBytes }: BlockScope, mayCache: boolean): BlockScope {
    const key = `${resourceBytes.length} ${decodeLatin1(resourceBytes)}${decodeLatin1(scopeBytes)}`;
    let scope = this.#scopes.get(key);
    if (scope !== undefined) return scope;
    const bytes = concatUnpooled([resourceBytes, scopeBytes]);
    const { length } = resourceBytes;
    scope = { resourceBytes: bytes.subarray(0, length), scopeBytes: bytes.subarray(length) };
    if (mayCache) this.#scopes.set(key, scope, 2 * key.length + overheadBytes / 2);
    return scope;
  }

  #getMemoryPack(segment: Segment): MemoryPack | undefined {
    return this.#preparedPacks.get(segment) ?? this.#demandedPacks.get(segment);
  }

  #getColumn(segment: Segment, key: string): Column | undefined {
    return (
      segment.columns.get(key)?.value ?? (key === traceColumn.key ? this.#getMemoryPack(segment)?.traces : undefined)
    );
  }

  #useColumn(segment: Segment, key: string): Column | undefined {
    const column = segment.columns.get(key);
    if (column === undefined) return this.#getColumn(segment, key);
    if (column.usedAt === this.#scanCount) return column.value;
    column.usedAt = this.#scanCount;
    this.#columns.delete(column);
    this.#columns.add(column);
    return column.value;
  }

  #addColumn(segment: Segment, key: string, value: Column, scanStartedAt: number): boolean {
    const { source } = segment;
    const isListed =
      source instanceof Uint8Array
        ? this.#getMemoryPack(segment) !== undefined
        : (this.#segmentsByPack.get(source) ?? segment) === segment;
    const bytes = value.memoryBytes + overheadBytes;
    if (!isListed || segment.columns.has(key) || !this.#evictColumns(bytes, scanStartedAt)) return false;
    const column = { segment, key, value, usedAt: this.#scanCount };
    segment.columns.set(key, column);
    this.#columns.add(column);
    this.#columnBytes += bytes;
    if (!(source instanceof Uint8Array)) this.#segmentsByPack.set(source, segment);
    return true;
  }

  /** Evicts columns that were last used before `usedBefore`. Returns whether there is room for `bytes` afterward. */
  #evictColumns(bytes: number, usedBefore: number): boolean {
    const maxUsedBytes = this.capacityBytes * (1 - scopeShare) - bytes;
    if (this.#demandedBytes + this.#preparedBytes > maxUsedBytes) return false;
    for (const column of this.#columns) {
      if (this.usedBytes <= maxUsedBytes || column.usedAt >= usedBefore) break;
      this.#removeColumn(column);
    }
    return this.usedBytes <= maxUsedBytes;
  }

  #removeColumn(column: CachedColumn): void {
    const { segment, key, value } = column;
    this.#columns.delete(column);
    this.#columnBytes -= value.memoryBytes + overheadBytes;
    segment.columns.delete(key);
    if (segment.columns.size === 0 && !(segment.source instanceof Uint8Array))
      this.#segmentsByPack.delete(segment.source);
  }

  #removeMemoryPack(segment: Segment): void {
    const pack = this.#getMemoryPack(segment);
    if (pack === undefined) return;
    pack.log.remove(segment);
    if (this.#preparedPacks.delete(segment)) this.#preparedBytes -= pack.bytes;
    if (this.#demandedPacks.delete(segment)) this.#demandedBytes -= pack.bytes;
  }

  #discard(segment: Segment): void {
    this.#removeMemoryPack(segment);
    for (const column of segment.columns.values()) this.#removeColumn(column);
  }
}
