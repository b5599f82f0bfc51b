/**
 * The decoded columns that one worker holds, within a memory limit.
 *
 * Columns are evicted in LRU order, but a scan never evicts a column that was used since it started. A repeated scan
 * that exceeds the capacity therefore keeps its first part cached, where plain LRU would keep nothing of use. One
 * scan also evicts only a share of the capacity, so that a huge one leaves the columns of other recent queries cached.
 */
import { MiB } from '../../common/units.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import { crc32 } from '../../platform/digest.ts';
import type { BlockScope } from '../blocks/scope-table.ts';
import { concatUnpooled } from './columns.ts';
import type { Column, ScanColumnCache } from './segment.ts';

interface CachedColumn {
  readonly segmentId: number;
  readonly key: string;
  readonly value: Column;
  /** The cache's logical time of the last use. */
  usedAt: number;
}

interface ScanState {
  readonly startedAt: number;
  evictedBytes: number;
}

const maxEvictedShare = 1 / 4;
/** The approximate heap size of the objects around a column. */
const overheadBytes = 1_024;
/** The share of the capacity for the table of interned scopes. */
const scopeShare = 1 / 32;
/** With less room than the scopes of one segment need, a scan would evaluate each scope again in every segment. */
const minScopeBytes = 4 * MiB;

export class ColumnCache {
  readonly capacityBytes: number;
  usedBytes = 0;
  evictionCount = 0;
  readonly #columnsBySegment = new Map<number, Map<string, CachedColumn>>();
  /** Ordered from least to most recently used. */
  readonly #columns = new Set<CachedColumn>();
  /** Keyed by checksum. A scope replaces one with which it collides. */
  readonly #scopes: BoundedCache<number, BlockScope>;
  /** A logical clock that advances with each scan. */
  #scanCount = 0;

  constructor(capacityBytes: number) {
    this.capacityBytes = capacityBytes;
    this.#scopes = new BoundedCache(Math.max(minScopeBytes, capacityBytes * scopeShare));
  }

  list(): Column[] {
    return Array.from(this.#columns, ({ value }) => value);
  }

  beginScan(): ScanColumnCache {
    const scan = { startedAt: (this.#scanCount += 1), evictedBytes: 0 };
    return {
      internScope: (scope) => this.#internScope(scope),
      get: ({ id }, key) => this.#use(id, key),
      hasRoom: (memoryBytes) => this.#makeRoom(memoryBytes + overheadBytes, scan),
      add: ({ id }, key, value) => this.#add({ segmentId: id, key, value, usedAt: this.#scanCount }, scan),
    };
  }

  #internScope({ resourceBytes, scopeBytes }: BlockScope): BlockScope {
    const key = (crc32(resourceBytes) + 31 * crc32(scopeBytes)) | 0;
    let scope = this.#scopes.get(key);
    if (
      scope !== undefined &&
      Buffer.compare(scope.resourceBytes, resourceBytes) === 0 &&
      Buffer.compare(scope.scopeBytes, scopeBytes) === 0
    )
      return scope;
    const bytes = concatUnpooled([resourceBytes, scopeBytes]);
    const { length } = resourceBytes;
    scope = { resourceBytes: bytes.subarray(0, length), scopeBytes: bytes.subarray(length) };
    this.#scopes.set(key, scope, bytes.length + overheadBytes);
    return scope;
  }

  #use(segmentId: number, key: string): Column | undefined {
    const column = this.#columnsBySegment.get(segmentId)?.get(key);
    if (column === undefined || column.usedAt === this.#scanCount) return column?.value;
    column.usedAt = this.#scanCount;
    this.#columns.delete(column);
    this.#columns.add(column);
    return column.value;
  }

  #add(column: CachedColumn, scan: ScanState): boolean {
    const { segmentId, key, value } = column;
    const bytes = value.memoryBytes + overheadBytes;
    if (this.#columnsBySegment.get(segmentId)?.has(key) === true || !this.#makeRoom(bytes, scan)) return false;
    const columns = this.#columnsBySegment.get(segmentId) ?? new Map<string, CachedColumn>();
    this.#columnsBySegment.set(segmentId, columns.set(key, column));
    this.#columns.add(column);
    this.usedBytes += bytes;
    return true;
  }

  /** Evicts columns that were last used before the scan. Returns whether there is room for `bytes` afterward. */
  #makeRoom(bytes: number, scan: ScanState): boolean {
    const maxUsedBytes = this.capacityBytes * (1 - scopeShare) - bytes;
    if (maxUsedBytes < 0) return false;
    for (const column of this.#columns) {
      if (this.usedBytes <= maxUsedBytes || column.usedAt >= scan.startedAt) break;
      if (scan.evictedBytes >= maxEvictedShare * this.capacityBytes) break;
      const columns = this.#columnsBySegment.get(column.segmentId);
      columns?.delete(column.key);
      if (columns?.size === 0) this.#columnsBySegment.delete(column.segmentId);
      this.#columns.delete(column);
      this.usedBytes -= column.value.memoryBytes + overheadBytes;
      scan.evictedBytes += column.value.memoryBytes + overheadBytes;
      this.evictionCount += 1;
    }
    return this.usedBytes <= maxUsedBytes;
  }
}
