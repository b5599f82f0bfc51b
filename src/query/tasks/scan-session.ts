/**
 * The worker's side of a scan. It selects the spans of each segment that are visible, that may meet the condition, and
 * that are neither deleted nor hidden as duplicates.
 */
import { BoundedCache } from '../../platform/bounded-cache.ts';
import type { TaskContext } from '../../platform/compute.ts';
import { type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import { Arena } from '../../store/packs/arena.ts';
import { Pack } from '../../store/packs/pack.ts';
import { ColumnCache } from '../../store/segments/column-cache.ts';
import { entryColumn } from '../../store/segments/columns.ts';
import { type Column, type ScanColumnCache, SegmentReader } from '../../store/segments/segment.ts';
import { isCorruption } from '../../store/storage-errors.ts';
import {
  combineSelectors,
  compileScopeSelector,
  compileSegmentSelector,
  type SegmentSelector,
} from '../filter/segment-selector.ts';
import { no, type SlotVerdicts, toVerdictArray } from '../filter/slot-verdicts.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { Visibility } from '../visibility.ts';
import { AssemblyScan } from './assembly-scan.ts';
import { findCopies, findDeletedSlots } from './hidden-slots.ts';
import { fromPortableCondition } from './portable-condition.ts';
import type { ScanHost, ScanInput, ScanOutcome, ScanSpec, TaskSegment } from './scan-protocol.ts';
import type { Selection } from './selection.ts';

/** A scan that is evicted between two of its tasks is compiled again. */
const maxCompiledScans = 8;
// A search returns to a segment for each few of its blocks.
const maxRememberedSegments = 32;
const maxOpenPacks = 4;
const maxIdleArenas = 2;
/** Each request costs the main thread about as much as reading the index of ten segments. */
const segmentsPerIndexRead = 32;

class CompiledScan {
  readonly select: SegmentSelector;
  /** Null if the condition is inexact. */
  readonly matcher: SpanMatcher | null;
  readonly columns: ScanColumnCache;
  readonly recentVerdicts = new BoundedCache<number, SlotVerdicts>(maxRememberedSegments);
  readonly usedIndexParts = new Set<number>();

  constructor(spec: ScanSpec, cache: ColumnCache) {
    const condition = fromPortableCondition(spec.condition);
    const { allowsScope } = Visibility.fromPortable(spec.visibility);
    this.select = combineSelectors([compileScopeSelector(allowsScope), compileSegmentSelector(condition)], 'and');
    this.matcher = spec.condition.isExact ? compileSpanCondition(condition) : null;
    this.columns = cache.beginScan();
  }
}

/** Everything that scans leave on a worker. */
export class ScanCaches {
  columns: ColumnCache | null = null;
  readonly scans = new BoundedCache<number, CompiledScan>(maxCompiledScans);
  readonly packs = new BoundedCache<number, Pack>(maxOpenPacks);
  readonly idleArenas: Arena[] = [];
}

class PackUnavailableError extends Error {}

interface DeletedColumn extends Column {
  readonly slots: readonly number[];
}

/** The state of one task. */
export class ScanSession {
  readonly #input: ScanInput<unknown>;
  readonly #context: TaskContext<ScanHost>;
  readonly #caches: ScanCaches;
  readonly #scan: CompiledScan;
  readonly #arena: Arena | undefined;
  readonly #unavailablePositions = new Set<number>();
  /** The parts of scan indexes that have been read ahead, by position and part. */
  readonly #indexParts = new Map<number, Map<number, Uint8Array | null>>();
  #assembly: AssemblyScan | null = null;

  /** With `cachesPacks`, the packs that the task opens stay open, because the scan may return to them. */
  constructor(input: ScanInput<unknown>, context: TaskContext<ScanHost>, { cachesPacks = false } = {}) {
    const { spec, cacheBytes } = input;
    const caches = cacheBytes > 0 ? context.caches.get(ScanCaches) : new ScanCaches();
    const columns = (caches.columns ??= new ColumnCache(cacheBytes));
    this.#input = input;
    this.#context = context;
    this.#caches = caches;
    this.#scan = caches.scans.getOrCreate(spec.id, () => new CompiledScan(spec, columns));
    this.#arena = cachesPacks ? undefined : (caches.idleArenas.pop() ?? new Arena());
  }

  get assembly(): AssemblyScan {
    return (this.#assembly ??= new AssemblyScan(this.#scan.matcher, this.#input.spec.time));
  }

  /** Calls `visit` unless the segment has no selected span. The selection is valid only during that call. */
  *visit(position: number, visit: (selection: Selection) => WaitingJob<void>): WaitingJob<void> {
    try {
      const selection = yield* this.#select(position);
      if (selection !== null) yield* visit(selection);
    } catch (error) {
      if (!(error instanceof PackUnavailableError)) throw error;
      this.#unavailablePositions.add(position);
    }
    this.#indexParts.delete(position);
    yield;
  }

  /** Ends the session. The output is discarded if a segment could not be read. */
  finish<Output>(output: Output, outputBytes = 0): ScanOutcome<Output> {
    const { idleArenas } = this.#caches;
    if (this.#arena !== undefined && idleArenas.length < maxIdleArenas) idleArenas.push(this.#arena);
    const positions = [...this.#unavailablePositions];
    return positions.length > 0 ? { kind: 'unavailable', positions } : { kind: 'done', output, outputBytes };
  }

  *#select(position: number): WaitingJob<Selection | null> {
    const { segments, selectsCopies } = this.#input;
    const { codec, host } = this.#context;
    const { select, columns, recentVerdicts, usedIndexParts: usedParts } = this.#scan;
    const segment = segments[position] as TaskSegment;
    const reader = new SegmentReader(segment, {
      codec,
      columns,
      openPack: () => this.#openPack(position),
      scanIndex: segment.mayHaveIndex
        ? { readParts: (parts) => this.#readIndexParts(position, parts), usedParts }
        : undefined,
    });
    let verdicts = recentVerdicts.get(segment.id) ?? (yield* select(reader));
    if (verdicts === no) return null;
    recentVerdicts.set(segment.id, verdicts);
    const deleted = segment.isPurged ? [] : yield* this.#readDeletedSlots(reader);
    const copies = yield* findCopies(reader, segment.markedBlocks, (index) => host.readMarks(position, index));
    if (selectsCopies && copies.length === 0) return null;
    if (deleted.length + copies.length > 0) {
      const matches = toVerdictArray(verdicts, (yield* reader.read(entryColumn)).entries.length);
      const selected = selectsCopies ? new Uint8Array(matches.length) : matches;
      for (const slot of copies) selected[slot] = selectsCopies ? (matches[slot] as number) : no;
      for (const slot of deleted) selected[slot] = no;
      verdicts = selected;
    }
    return { reader, blocks: segment.indexes, verdicts };
  }

  *#readDeletedSlots(reader: SegmentReader): WaitingJob<readonly number[]> {
    const { tombstoneIndex } = this.#input;
    if (tombstoneIndex === null) return [];
    const [{ columns }, key] = [this.#scan, `deleted ${tombstoneIndex}`];
    const cached = columns.get(reader.segment, key) as DeletedColumn | undefined;
    if (cached !== undefined) return cached.slots;
    const slots = yield* findDeletedSlots(reader, this.#context.host);
    const column: DeletedColumn = { slots, memoryBytes: 8 * slots.length };
    columns.add(reader.segment, key, column);
    return slots;
  }

  *#openPack(position: number): WaitingJob<Pack> {
    const { id, first, last } = this.#input.segments[position] as TaskSegment;
    const { codec, host } = this.#context;
    let pack = this.#caches.packs.get(id);
    if (pack !== undefined) return pack;
    const record = yield* waitFor(host.readPack(position));
    try {
      if (record !== null) pack = new Pack(record, codec, this.#arena);
    } catch (error) {
      if (!isCorruption(error)) throw error;
    }
    if (pack?.first !== first || pack.last !== last) throw new PackUnavailableError();
    if (this.#arena === undefined) this.#caches.packs.set(id, pack);
    return pack;
  }

  /** Also requests the same parts for the next segments, which usually need them too. */
  async #readIndexParts(position: number, parts: readonly number[]): Promise<(Uint8Array | null)[]> {
    const missing = parts.filter((part) => this.#indexParts.get(position)?.has(part) !== true);
    if (missing.length > 0) {
      const positions = this.#input.segments
        .slice(position, position + segmentsPerIndexRead)
        .flatMap(({ mayHaveIndex }, offset) => (mayHaveIndex ? position + offset : []));
      const results = (await this.#context.host.readIndexParts(positions, missing)).values();
      for (const next of positions) {
        const known = this.#indexParts.get(next) ?? new Map<number, Uint8Array | null>();
        for (const part of missing) known.set(part, results.next().value ?? null);
        this.#indexParts.set(next, known);
      }
    }
    return parts.map((part) => this.#indexParts.get(position)?.get(part) ?? null);
  }
}
