/**
 * The decoded columns that one worker holds, within a memory limit.
 *
 * Columns are evicted in LRU order, but a scan never evicts a column that was used since it started. A repeated scan
 * that exceeds the capacity therefore keeps its first part cached, where plain LRU would keep nothing of use.
 */
import { decodeLatin1 } from '../../otlp/encoded-fields.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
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

/** The approximate heap size of the objects around a column. */
const overheadBytes = 1_024;
/** The share of the capacity for the table of interned scopes. */
const scopeShare = 1 / 32;

export class ColumnCache {
  readonly capacityBytes: number;
  usedBytes = 0;
  evictionCount = 0;
  readonly #columnsBySegment = new Map<number, Map<string, CachedColumn>>();
  /** Ordered from least to most recently used. */
  readonly #columns = new Set<CachedColumn>();
  readonly #scopes: BoundedCache<string, BlockScope>;
  /** A logical clock that advances with each scan. */
  #scanCount = 0;

  constructor(capacityBytes: number) {
    this.capacityBytes = capacityBytes;
    this.#scopes = new BoundedCache(capacityBytes * scopeShare);
  }

  list(): Column[] {
    return Array.from(this.#columns, ({ value }) => value);
  }

  beginScan(): ScanColumnCache {
    const startedAt = (this.#scanCount += 1);
    return {
      internScope: (scope) => this.#internScope(scope),
      get: ({ id }, key) => this.#use(id, key),
      add: ({ id }, key, value) => this.#add({ segmentId: id, key, value, usedAt: this.#scanCount }, startedAt),
    };
  }

  #internScope({ resourceBytes, scopeBytes }: BlockScope): BlockScope {
    const key = `${resourceBytes.length} ${decodeLatin1(resourceBytes)}${decodeLatin1(scopeBytes)}`;
    let scope = this.#scopes.get(key);
    if (scope !== undefined) return scope;
    const bytes = concatUnpooled([resourceBytes, scopeBytes]);
    const { length } = resourceBytes;
    scope = { resourceBytes: bytes.subarray(0, length), scopeBytes: bytes.subarray(length) };
    this.#scopes.set(key, scope, 2 * key.length + overheadBytes / 2);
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

  #add(column: CachedColumn, scanStartedAt: number): boolean {
    const { segmentId, key, value } = column;
    const bytes = value.memoryBytes + overheadBytes;
    if (this.#columnsBySegment.get(segmentId)?.has(key) === true || !this.#makeRoom(bytes, scanStartedAt)) return false;
    const columns = this.#columnsBySegment.get(segmentId) ?? new Map<string, CachedColumn>();
    this.#columnsBySegment.set(segmentId, columns.set(key, column));
    this.#columns.add(column);
    this.usedBytes += bytes;
    return true;
  }

  /** Evicts columns that were last used before `usedBefore`. Returns whether there is room for `bytes` afterward. */
  #makeRoom(bytes: number, usedBefore: number): boolean {
    const maxUsedBytes = this.capacityBytes * (1 - scopeShare) - bytes;
    if (maxUsedBytes < 0) return false;
    for (const column of this.#columns) {
      if (this.usedBytes <= maxUsedBytes || column.usedAt >= usedBefore) break;
      const columns = this.#columnsBySegment.get(column.segmentId);
      columns?.delete(column.key);
      if (columns?.size === 0) this.#columnsBySegment.delete(column.segmentId);
      this.#columns.delete(column);
      this.usedBytes -= column.value.memoryBytes + overheadBytes;
      this.evictionCount += 1;
    }
    return this.usedBytes <= maxUsedBytes;
  }
}
