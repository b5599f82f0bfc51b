/**
 * A segment presents the spans of consecutive log entries as columns. It is backed by a pack, which is either on disk
 * or exists only in memory. Columns are read from the scan index or derived from the pack on first use, list the spans
 * in slot order (see pack-format.ts), and are cached by a worker's `ColumnCache`.
 *
 * Committed entries change only when deleted traces are purged, and scans hide those traces anyway. A cached column is
 * therefore never out of date.
 */
import type { Codec } from '../../platform/codec.ts';
import { type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { BlockScope } from '../blocks/scope-table.ts';
import type { EntryRange } from '../packs/pack-format.ts';
import type { Pack } from '../packs/pack.ts';
import { ignoreCorruption } from '../storage-errors.ts';
import { readSection, type SectionId } from './scan-index-format.ts';

export interface Column {
  readonly memoryBytes: number;
}

export interface ColumnSpec<Value extends Column> {
  /** Identifies the column within a segment. */
  readonly key: string;
  /** The result must not refer to the pack's memory, which is reused. */
  readonly build: (pack: Pack, reader: SegmentReader) => WaitingJob<Value>;
  /** Present if the scan index can have the column. */
  readonly stored?: StoredColumn<Value> | undefined;
}

export interface StoredColumn<Value> {
  readonly sections: readonly SectionId[];
  /** Receives the bytes of `sections`, to which the result must not refer. */
  readonly decode: (sections: readonly Uint8Array[], reader: SegmentReader) => WaitingJob<Value>;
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

/** The sources from which a reader gets the columns of its segment. */
export interface ScanContext {
  readonly codec: Codec;
  /** Opens the segment's pack, including its deleted traces. Throws if it is gone or unreadable. */
  readonly openPack: () => WaitingJob<Pack>;
  readonly columns: ScanColumnCache;
  readonly scanIndex?: ScanIndexSource | undefined;
}

export interface ScanIndexSource {
  /** Reads parts of the scan index of the reader's pack. A part is null if it is unavailable. */
  readonly readParts: (parts: readonly number[]) => Promise<readonly (Uint8Array | null)[]>;
  /** The parts that the scan has needed so far. Each reader requests them together, so it usually waits only once. */
  readonly usedParts: Set<number>;
}

/** The column cache as one scan uses it. */
export interface ScanColumnCache {
  /** Returns a copy of a scope that equal scopes share, so that a query can evaluate it once. */
  readonly internScope: (scope: BlockScope) => BlockScope;
  get(segment: SegmentIdentity, key: string): Column | undefined;
  /** Returns false if the cache has no room. */
  add(segment: SegmentIdentity, key: string, value: Column): boolean;
}

/** Reads one segment for a scan. It opens the pack only if a column is neither cached nor in the scan index. */
export class SegmentReader {
  readonly segment: SegmentIdentity;
  readonly internScope: ScanColumnCache['internScope'];
  readonly #context: ScanContext;
  #pack: Pack | null = null;
  #uncachedColumns: Map<string, Column> | null = null;
  #indexParts: Map<number, Uint8Array | null> | null = null;

  constructor(segment: SegmentIdentity, context: ScanContext) {
    this.segment = segment;
    this.internScope = context.columns.internScope;
    this.#context = context;
  }

  *openPack(): WaitingJob<Pack> {
    return (this.#pack ??= yield* this.#context.openPack());
  }

  /** Throws like `openPack`, or a `CorruptionError` if the pack is malformed. */
  *read<Value extends Column>({ key, build, stored }: ColumnSpec<Value>): WaitingJob<Value> {
    const { columns } = this.#context;
    const cached = columns.get(this.segment, key) ?? this.#uncachedColumns?.get(key);
    if (cached !== undefined) return cached as Value;
    const value = (stored && (yield* this.#readStored(stored))) ?? (yield* build(yield* this.openPack(), this));
    if (!columns.add(this.segment, key, value)) (this.#uncachedColumns ??= new Map()).set(key, value);
    yield;
    return value;
  }

  /** Returns null unless the scan index has the column. */
  *#readStored<Value>({ sections: ids, decode }: StoredColumn<Value>): WaitingJob<Value | null> {
    const { codec, scanIndex } = this.#context;
    if (scanIndex === undefined) return null;
    const parts = (this.#indexParts ??= new Map<number, Uint8Array | null>());
    if (ids.some(({ part }) => !parts.has(part))) {
      for (const { part } of ids) scanIndex.usedParts.add(part);
      const missing = [...scanIndex.usedParts].filter((part) => !parts.has(part));
      const results = yield* waitFor(scanIndex.readParts(missing));
      for (const [position, part] of missing.entries()) parts.set(part, results[position] ?? null);
    }
    try {
      const sections: Uint8Array[] = [];
      for (const id of ids) {
        const part = parts.get(id.part) ?? null;
        const section = part && readSection(part, id, codec);
        if (section === null) return null;
        sections.push(section);
      }
      return yield* decode(sections, this);
    } catch (error) {
      return ignoreCorruption(null)(error);
    }
  }
}
