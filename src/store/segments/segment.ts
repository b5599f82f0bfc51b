/**
 * A segment presents the spans of consecutive log entries as columns. It is backed by a pack, which is either on disk
 * or exists only in memory. Columns are derived on first use, list the spans in slot
 * order (see pack-format.ts), and are cached by a worker's `ColumnCache`.
 *
 * Committed entries change only when deleted traces are purged, and scans hide those traces anyway. A cached column is
 * therefore never out of date.
 */
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { BlockScope } from '../blocks/scope-table.ts';
import type { EntryRange } from '../packs/pack-format.ts';
import type { Pack } from '../packs/pack.ts';

export interface Column {
  readonly memoryBytes: number;
}

export interface ColumnSpec<Value extends Column> {
  /** Identifies the column within a segment. */
  readonly key: string;
  /** The result must not refer to the pack's memory, which is reused. */
  readonly build: (pack: Pack, reader: SegmentReader) => WaitingJob<Value>;
}

export interface SegmentIdentity extends EntryRange {
  /** Unique within the process. A pack that replaces another one gets a new ID, even if it has the same range. */
  readonly id: number;
}

let lastSegmentId = 0;

export class Segment implements SegmentIdentity {
  readonly id = (lastSegmentId += 1);
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** The encoded pack if it is only in memory, and otherwise its range in the catalog. */
  source: Uint8Array | EntryRange;

  constructor({ first, last }: EntryRange, source: Uint8Array | EntryRange) {
    this.first = first;
    this.last = last;
    this.source = source;
  }
}

/** The source from which a reader gets the columns of its segment. */
export interface ScanContext {
  readonly columns: ScanColumnCache;
  /** Opens the segment's pack, including its deleted traces. Throws if it is gone or unreadable. */
  readonly openPack: () => WaitingJob<Pack>;
}

/** The column cache as one scan uses it. */
export interface ScanColumnCache {
  /** Returns a copy of a scope that equal scopes share, so that a query can evaluate it once. */
  readonly internScope: (scope: BlockScope) => BlockScope;
  get(segment: SegmentIdentity, key: string): Column | undefined;
  /** Makes room for a column if it can. A caller that must copy its data asks first. */
  hasRoom(memoryBytes: number): boolean;
  /** Returns false if the cache has no room. */
  add(segment: SegmentIdentity, key: string, value: Column): boolean;
}

/** Reads one segment for a scan. It opens the pack only if a column is not cached. */
export class SegmentReader {
  readonly segment: SegmentIdentity;
  readonly internScope: ScanColumnCache['internScope'];
  readonly #context: ScanContext;
  #pack: Pack | null = null;
  #uncachedColumns: Map<string, Column> | null = null;

  constructor(segment: SegmentIdentity, context: ScanContext) {
    this.segment = segment;
    this.internScope = context.columns.internScope;
    this.#context = context;
  }

  *openPack(): WaitingJob<Pack> {
    return (this.#pack ??= yield* this.#context.openPack());
  }

  /** Throws like `openPack`, or a `CorruptionError` if the pack is malformed. */
  *read<Value extends Column>({ key, build }: ColumnSpec<Value>): WaitingJob<Value> {
    const { columns } = this.#context;
    const cached = columns.get(this.segment, key) ?? this.#uncachedColumns?.get(key);
    if (cached !== undefined) return cached as Value;
    const value = yield* build(yield* this.openPack(), this);
    if (!columns.add(this.segment, key, value)) (this.#uncachedColumns ??= new Map()).set(key, value);
    yield;
    return value;
  }
}
