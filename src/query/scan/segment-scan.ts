/**
 * Selects spans in segments: those that are visible, that may meet a condition, and that are neither deleted nor
 * hidden as duplicates. Blocks that belong to no segment yet can be converted on demand.
 */
import { limits } from '../../common/limits.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import { type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import { asIndex, type Entry } from '../../raft/types.ts';
import type { Fingerprint } from '../../store/blocks/fingerprint.ts';
import { type BlockScope, getScope } from '../../store/blocks/scope-table.ts';
import { Arena } from '../../store/packs/arena.ts';
import { entryColumn, traceColumn } from '../../store/segments/columns.ts';
import { buildSegment, measureRawBytes, type SegmentCache } from '../../store/segments/segment-cache.ts';
import {
  PackUnavailableError,
  type ScanColumnCache,
  type Segment,
  SegmentReader,
} from '../../store/segments/segment.ts';
import {
  combineSelectors,
  compileScopeSelector,
  compileSegmentSelector,
  type SegmentSelector,
} from '../filter/segment-selector.ts';
import { no, type SlotVerdicts, toVerdictArray } from '../filter/slot-verdicts.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { type CandidateBlock, findSegment, scanConcurrency } from './candidate-blocks.ts';
import type { DuplicateFilter } from './duplicate-filter.ts';

/** The selected spans of a segment. Only the verdicts for the spans in `blocks` are meaningful. */
export interface Selection {
  readonly reader: SegmentReader;
  readonly blocks: readonly CandidateBlock[];
  /** Never the constant `no`. The visitor must not change it. */
  readonly verdicts: SlotVerdicts;
}

/** It must read its columns, or open the pack, before it has any effect: after a failure it is called again. */
export type SelectionVisitor = (selection: Selection) => WaitingJob<void>;

export interface VisitOptions {
  /** Receives the blocks that belong to no segment, which are otherwise converted. */
  readonly visitBlocks?: (blocks: readonly CandidateBlock[]) => WaitingJob<void>;
  /** Hides the marked duplicates or, with `selectsCopies`, everything else. */
  readonly duplicates?: DuplicateFilter | null;
  readonly selectsCopies?: boolean;
  /** Whether packs are opened through the node's cache of packs, because the scan may return to them. */
  readonly cachesPacks?: boolean;
}

/** A run of blocks is converted together with up to this many other entries between two of them. */
const maxGapEntries = 2;
/** A search returns to a segment for each of its blocks. */
const maxRememberedSegments = 32;

/** Reuses its buffers, so calls must not overlap. */
export class SegmentScan {
  readonly #view: ReadView;
  readonly #select: SegmentSelector;
  readonly #arena = new Arena();
  readonly #usedIndexParts = new Set<number>();
  readonly #columnCaches = new Map<SegmentCache, ScanColumnCache>();
  readonly #recentVerdicts = new BoundedCache<object, SlotVerdicts>(maxRememberedSegments);

  /** Throws a PatternError if the condition has an invalid or oversized pattern. */
  constructor(view: ReadView, condition: SpanCondition, allowsScope: (scope: BlockScope) => boolean) {
    this.#view = view;
    this.#select = combineSelectors([compileScopeSelector(allowsScope), compileSegmentSelector(condition)], 'and');
  }

  /** Visits each segment in which some of the blocks may have a selected span. The blocks must be of one log. */
  *visit(blocks: readonly CandidateBlock[], visit: SelectionVisitor, options: VisitOptions = {}): WaitingJob<void> {
    let remaining = blocks;
    let isPackUnavailable = false;
    for (let [block] = remaining; block !== undefined; [block] = remaining) {
      let segment: Segment | null = isPackUnavailable ? null : findSegment(block);
      isPackUnavailable = false;
      if (segment === null && options.visitBlocks !== undefined) {
        yield* options.visitBlocks(remaining);
        return;
      }
      segment ??= yield* this.#build(remaining);
      const { first, last } = segment ?? { first: block.index, last: block.index };
      const covered = remaining.filter(({ index }) => index >= first && index <= last);
      try {
        if (segment !== null) yield* this.#visitSegment(segment, covered, visit, options);
        remaining = covered.length === remaining.length ? [] : remaining.filter((other) => !covered.includes(other));
      } catch (error) {
        if (!(error instanceof PackUnavailableError)) throw error;
        // The pack has just been dropped, or is corrupt. Reading its entries finds them, or starts their repair.
        isPackUnavailable = true;
      }
      yield;
    }
  }

  *#visitSegment(
    segment: Segment,
    blocks: readonly CandidateBlock[],
    visit: SelectionVisitor,
    { duplicates = null, selectsCopies = false, cachesPacks = false }: VisitOptions,
  ): WaitingJob<void> {
    const reader = this.#createReader(segment, blocks[0] as CandidateBlock, cachesPacks);
    const { source } = segment;
    let verdicts = this.#recentVerdicts.get(source) ?? (yield* this.#select(reader));
    if (verdicts === no) return;
    this.#recentVerdicts.set(source, verdicts);
    const deleted = yield* this.#findDeletedSlots(reader);
    const copies = duplicates === null ? [] : yield* duplicates.findCopies(reader, blocks);
    if (selectsCopies && copies.length === 0) return;
    if (deleted.length + copies.length > 0) {
      const matches = toVerdictArray(verdicts, (yield* reader.read(entryColumn)).entries.length);
      const selected = selectsCopies ? new Uint8Array(matches.length) : matches;
      for (const slot of copies) selected[slot] = selectsCopies ? (matches[slot] as number) : no;
      for (const slot of deleted) selected[slot] = no;
      verdicts = selected;
    }
    yield* visit({ reader, blocks, verdicts });
  }

  #createReader(segment: Segment, { window }: CandidateBlock, cachesPacks: boolean): SegmentReader {
    const columns = this.#columnCaches.get(window.segments) ?? window.segments.beginScan();
    this.#columnCaches.set(window.segments, columns);
    const { source } = segment;
    const readIndexParts = window.packs?.readIndexParts;
    return new SegmentReader(segment, {
      scanIndex:
        readIndexParts === undefined || source instanceof Uint8Array
          ? undefined
          : { readParts: (parts) => readIndexParts([source], parts), usedParts: this.#usedIndexParts },
      codec: this.#view.codec,
      arena: cachesPacks ? undefined : this.#arena,
      openPack: async (range, arena) => (await window.packs?.openWithDeleted(range, arena)) ?? null,
      columns,
    });
  }

  *#findDeletedSlots(reader: SegmentReader): WaitingJob<number[]> {
    const tombstones = this.#view.getTombstones();
    if (tombstones === null) return [];
    const { fingerprints } = yield* reader.read(traceColumn);
    const traces: number[] = [];
    for (let trace = 0; trace < fingerprints.length; trace += 1)
      if (tombstones.hasFingerprint(fingerprints[trace] as Fingerprint)) traces.push(trace);
    if (traces.length === 0) return [];
    const { rows, scopes, assembler, traceIds } = yield* reader.openPack();
    const slots: number[] = [];
    // Another tenant can use the same trace ID.
    for (const trace of traces)
      for (const row of rows.rowsByTrace.subarray(rows.traceFirstRow[trace], rows.traceFirstRow[trace + 1]))
        if (tombstones.has(traceIds, traceIdBytes * trace, readTenant(getScope(scopes, assembler.getScopeNumber(row)))))
          slots.push(rows.rowSlot[row] as number);
    return slots;
  }

  /** Converts a run of entries that starts with the first block. Returns null if that block has expired. */
  *#build(blocks: readonly CandidateBlock[]): WaitingJob<Segment | null> {
    const { codec } = this.#view;
    const { window, index: first } = blocks[0] as CandidateBlock;
    const { segments, log } = window;
    const { purgeCount } = segments;
    const nextFirst = segments.findNextInMemory(log, first)?.first ?? Infinity;
    let last = first;
    for (const { index } of blocks)
      if (index > last && index <= last + 1 + maxGapEntries && index < nextFirst) last = index;
    last = asIndex(Math.min(last, first + limits.packEntriesMax - 1));
    const entries: Entry[] = [];
    for (let rawBytes = 0, isContiguous = true; isContiguous && rawBytes < 2 * limits.packRawBytesTarget;) {
      const next = first + entries.length;
      const indexes = Array.from({ length: Math.min(scanConcurrency, last + 1 - next) }, (_, n) => asIndex(next + n));
      if (indexes.length === 0) break;
      for (const entry of yield* waitFor(Promise.all(indexes.map((index) => window.read(index))))) {
        isContiguous &&= entry !== null;
        if (entry === null || !isContiguous) continue;
        entries.push(entry);
        rawBytes += measureRawBytes(entry, codec);
      }
    }
    if (entries.length === 0) return null;
    // A concurrent query may have converted the same entries in the meantime.
    const existing = segments.findNextInMemory(log, first);
    if (existing !== null && existing.first <= first) return existing;
    const built = yield* buildSegment(entries, codec, purgeCount);
    segments.add(log, built, null);
    return built.segment;
  }
}

/** Returns the verdicts with `no` for the spans outside the selection's blocks. */
export function* restrictToBlocks({ reader, blocks, verdicts }: Selection): WaitingJob<SlotVerdicts> {
  const { first, last } = reader.segment;
  if (blocks.length === last - first + 1) return verdicts;
  const { entries } = yield* reader.read(entryColumn);
  const masks = new Uint8Array(last - first + 1);
  for (const { index } of blocks) masks[index - first] = 0xff;
  const restricted = toVerdictArray(verdicts, entries.length);
  for (let slot = 0; slot < entries.length; slot += 1)
    restricted[slot] = (restricted[slot] as number) & (masks[entries[slot] as number] as number);
  return restricted;
}

/** Returns those of the selection's blocks that have a selected span. */
export function* listSelectedBlocks({ reader, blocks, verdicts }: Selection): WaitingJob<readonly CandidateBlock[]> {
  if (typeof verdicts === 'number') return blocks;
  const { first, last } = reader.segment;
  const { entries } = yield* reader.read(entryColumn);
  const entryVerdicts = new Uint8Array(last - first + 1);
  for (let slot = 0; slot < entries.length; slot += 1)
    if (verdicts[slot] !== no) entryVerdicts[entries[slot] as number] = 1;
  return blocks.filter(({ index }) => entryVerdicts[index - first] === 1);
}
