/**
 * An in-memory window of the index, which covers the entries of about 8,000 traces (rule F2 in docs/protocol.md). It
 * uses typed-array columns instead of an object per trace. The cost of adding a block is proportional to its traces,
 * not its spans.
 */
import { asIndex, type EntryHash, type LogIndex } from '../../raft/types.ts';
import { BloomFilter } from './bloom-filter.ts';
import { growArray } from '../blocks/grow-array.ts';
import type { IndexedBlock } from '../blocks/indexed-block.ts';
import type { EntryStats } from '../log/entry.ts';
import type { BlockSummary } from '../blocks/block-summary.ts';
import type { BlockRollups } from '../blocks/block-rollups.ts';
import { RollupAccumulator } from './rollup-accumulator.ts';
import type { WindowRollups } from './window-rollups.ts';
import { WindowDuplicates } from './duplicate-marks.ts';
import { countReroutedSpans } from '../blocks/export-list.ts';
import type { ReroutedSpans } from './rerouted-spans.ts';
import { WindowSummary } from './window-summary.ts';
import { type Fingerprint, FingerprintTable } from '../blocks/fingerprint.ts';
import { invariant } from '../../raft/invariant.ts';
import { postingBucketCount, getPostingBucket, encodePostings, type Posting } from './postings.ts';
import { noId } from '../blocks/scope-table.ts';

/** The number of buckets to encode between yields. */
const bucketsPerYield = 8;
const tracesPerYield = 1_024;
/** The number of block summaries to merge at a time, which takes about half a millisecond. */
const mergeBatchSize = 16;

export interface EncodedWindow {
  readonly filter: BloomFilter;
  /** The non-empty buckets in ascending order. */
  readonly buckets: readonly { readonly bucket: number; readonly postings: Uint8Array }[];
}

export class IndexWindow {
  /** The window covers the entries [first, last]. */
  readonly first: LogIndex;
  readonly duplicates: WindowDuplicates;
  #lastIndex: LogIndex;
  #lastHash: EntryHash;
  #bytes = 0;
  #firstTimeMs = 0;
  #lastTimeMs = 0;
  readonly #summary = new WindowSummary();
  readonly #rollups = new RollupAccumulator();
  readonly #reroutedSpans: ReroutedSpans[] = [];
  /** Summaries that have not been merged yet. Merging them in batches is faster than merging each on arrival. */
  #pendingSummaries: {
    readonly index: LogIndex;
    readonly summary: BlockSummary;
    readonly rollups: BlockRollups | null;
  }[] = [];
  readonly #traces = new FingerprintTable();
  // Per trace: the first and last node of its linked list of entry references, stored plus one so that zero means
  // empty.
  #firstReference = new Int32Array(16);
  #lastReference = new Int32Array(16);
  // Per reference: its entry, relative to `first`, and the trace's next reference.
  #referenceEntry = new Uint32Array(256);
  #nextReference = new Int32Array(256);
  #referenceCount = 0;

  /** Creates an empty window that starts after the entry `previousIndex`. */
  constructor(previousIndex: LogIndex, hash: EntryHash) {
    this.first = asIndex(previousIndex + 1);
    this.duplicates = new WindowDuplicates(previousIndex);
    this.#lastIndex = previousIndex;
    this.#lastHash = hash;
  }

  get last(): LogIndex {
    return this.#lastIndex;
  }
  get lastHash(): EntryHash {
    return this.#lastHash;
  }
  get stats(): EntryStats {
    return { bytes: this.#bytes, timeMs: this.#lastTimeMs };
  }
  /** The time of the first entry. */
  get firstTimeMs(): number {
    return this.#firstTimeMs;
  }
  get traceCount(): number {
    return this.#traces.size;
  }
  /** The number of entries, including those without traces. */
  get entryCount(): number {
    return this.#lastIndex - this.first + 1;
  }

  /** The merged summaries of its blocks. */
  get summary(): WindowSummary {
    this.#mergePendingSummaries();
    return this.#summary;
  }

  get reroutedSpans(): readonly ReroutedSpans[] {
    return this.#reroutedSpans;
  }

  /** Captures the current rollups. The returned function builds them lazily (see `RollupAccumulator.snapshot`). */
  snapshotRollups(): () => WindowRollups {
    this.#mergePendingSummaries();
    return this.#rollups.snapshot();
  }

  #mergePendingSummaries(): void {
    for (const { index, summary, rollups } of this.#pendingSummaries) {
      const blockRollups = rollups ?? summary.rollups;
      invariant(blockRollups !== null, 'an indexed block must have rollups');
      this.#summary.add(index, summary);
      this.#rollups.add(blockRollups);
    }
    this.#pendingSummaries = [];
  }

  /** Adds the entry after `last`. */
  add(index: LogIndex, hash: EntryHash, block: IndexedBlock, stats: EntryStats): void {
    const { fingerprints, summary, rollups = null, exportList } = block;
    invariant(index === this.#lastIndex + 1, `entry ${index} does not follow entry ${this.#lastIndex} in the index`);
    if (index === this.first) this.#firstTimeMs = stats.timeMs;
    this.#bytes += stats.bytes;
    this.#lastTimeMs = stats.timeMs;
    this.#lastIndex = index;
    this.#lastHash = hash;
    if (summary !== null) this.#pendingSummaries.push({ index, summary, rollups });
    if (this.#pendingSummaries.length >= mergeBatchSize) this.#mergePendingSummaries();
    const spanCount = exportList === undefined ? 0 : countReroutedSpans(exportList);
    if (spanCount > 0) this.#reroutedSpans.push({ block: index, spanCount });
    const entry = index - this.first;
    for (const fingerprint of fingerprints) this.#addReference(this.#traces.add(fingerprint), entry);
  }

  #addReference(trace: number, entry: number): void {
    if (trace === this.#firstReference.length) {
      this.#firstReference = growArray(this.#firstReference);
      this.#lastReference = growArray(this.#lastReference);
    }
    const lastReference = (this.#lastReference[trace] as number) - 1;
    if (lastReference !== noId && this.#referenceEntry[lastReference] === entry) return;
    const reference = this.#referenceCount;
    if (reference === this.#referenceEntry.length) {
      this.#referenceEntry = growArray(this.#referenceEntry);
      this.#nextReference = growArray(this.#nextReference);
    }
    this.#referenceEntry[reference] = entry;
    this.#nextReference[reference] = noId;
    if (lastReference === noId) this.#firstReference[trace] = reference + 1;
    else this.#nextReference[lastReference] = reference;
    this.#lastReference[trace] = reference + 1;
    this.#referenceCount = reference + 1;
  }

  /** Returns the entries that contain the fingerprint, in ascending order. */
  find(fingerprint: Fingerprint): LogIndex[] {
    const trace = this.#traces.find(fingerprint);
    return trace === noId ? [] : this.#getLogIndexes(trace);
  }

  /** Yields all postings in no particular order. Entries may be added during the iteration. */
  *postings(): Generator<Posting> {
    for (let trace = 0; trace < this.#traces.size; trace += 1)
      yield { fingerprint: this.#traces.at(trace), indices: this.#getLogIndexes(trace) };
  }

  #getLogIndexes(trace: number): LogIndex[] {
    const indices: LogIndex[] = [];
    for (
      let reference = (this.#firstReference[trace] as number) - 1;
      reference !== noId;
      reference = this.#nextReference[reference] as number
    ) {
      indices.push(asIndex(this.first + (this.#referenceEntry[reference] as number)));
    }
    return indices;
  }

  /** Encodes the window for storage, yielding periodically. The window must not change until this finishes. */
  *encode(): Generator<void, EncodedWindow, void> {
    const filter = BloomFilter.withCapacity(this.#traces.size);
    const tracesByBucket: number[][] = Array.from({ length: postingBucketCount }, () => []);
    for (let trace = 0; trace < this.#traces.size; trace += 1) {
      const fingerprint = this.#traces.at(trace);
      filter.add(fingerprint);
      tracesByBucket[getPostingBucket(fingerprint)]?.push(trace);
      if (trace % tracesPerYield === 0) yield;
    }
    const buckets: { bucket: number; postings: Uint8Array }[] = [];
    for (const [bucket, traces] of tracesByBucket.entries()) {
      if (traces.length > 0) {
        const postings = traces
          .map((trace) => ({ fingerprint: this.#traces.at(trace), indices: this.#getLogIndexes(trace) }))
          .toSorted((a, b) => a.fingerprint - b.fingerprint);
        buckets.push({ bucket, postings: encodePostings(postings, this.first) });
      }
      if (bucket % bucketsPerYield === 0) yield;
    }
    return { filter, buckets };
  }
}
