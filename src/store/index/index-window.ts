/**
 * A window of the index while it is in memory: the entries of about 8,000 traces (rule F2). It keeps columns of
 * numbers, no object per trace. Its work grows with the traces in each block, not with the spans.
 */
import type { EntryHash, LogIndex } from '../../raft/types.ts';
import { asIndex } from '../../raft/types.ts';
import { BloomFilter } from './bloom-filter.ts';
import { growColumn } from '../blocks/columns.ts';
import type { IndexedBlock } from '../blocks/indexed-block.ts';
import type { EntryStats } from '../log/entry.ts';
import type { BlockSummary } from '../blocks/block-summary.ts';
import type { BlockRollups } from '../blocks/block-rollups.ts';
import { RollupAccumulator } from './row-sums.ts';
import type { WindowRollups } from './window-rows.ts';
import type { BlockExports } from './export-records.ts';
import type { RepeatedSpans } from './recent-exports.ts';
import { WindowSummary } from './window-summary.ts';
import { type Fingerprint, FingerprintTable } from '../blocks/fingerprint.ts';
import { invariant } from '../../raft/invariant.ts';
import { bucketCount, bucketOf, encodePostings, type Posting } from './postings.ts';

const none = -1;
/** Buckets encoded between two pauses. */
const bucketsPerStep = 8;
const tracesPerStep = 1_024;
/** Blocks whose summaries are joined in one go: about half a millisecond. */
const joinedAtOnce = 16;

export interface EncodedWindow {
  readonly filter: BloomFilter;
  /** Buckets that hold anything, ascending. */
  readonly buckets: readonly { readonly bucket: number; readonly postings: Uint8Array }[];
}

export class IndexWindow {
  /** The first entry of the window; it covers all entries from there to `last`. */
  readonly first: LogIndex;
  #last: LogIndex;
  #lastHash: EntryHash;
  #bytes = 0;
  #firstTimeMs = 0;
  #timeMs = 0;
  readonly #summary = new WindowSummary();
  readonly #rows = new RollupAccumulator();
  readonly #uncounted = new Set<LogIndex>();
  readonly #repeated: RepeatedSpans[] = [];
  readonly #exports: BlockExports[] = [];
  /** The last blocks, whose summaries are not joined yet. Several in a row take less time than one at a time. */
  #unjoined: { readonly index: LogIndex; readonly timeMs: number; readonly summary: BlockSummary | 'unknown' }[] = [];
  readonly #traces = new FingerprintTable();
  // Per trace: the first and the last of its references, plus one, so that zero means none.
  #head = new Int32Array(16);
  #tail = new Int32Array(16);
  // Per reference: its entry as a distance from `first`, and the next one of the trace.
  #entry = new Uint32Array(256);
  #next = new Int32Array(256);
  #references = 0;

  /** An empty window that begins after entry `applied`. */
  constructor(applied: LogIndex, hash: EntryHash) {
    this.first = asIndex(applied + 1);
    this.#last = applied;
    this.#lastHash = hash;
  }

  get last(): LogIndex {
    return this.#last;
  }
  get lastHash(): EntryHash {
    return this.#lastHash;
  }
  /** Of all its entries. */
  get weight(): EntryStats {
    return { bytes: this.#bytes, timeMs: this.#timeMs };
  }
  /** The time of the first entry. */
  get firstTimeMs(): number {
    return this.#firstTimeMs;
  }
  get traceCount(): number {
    return this.#traces.size;
  }
  /** Entries covered, those without traces included. */
  get entryCount(): number {
    return this.#last - this.first + 1;
  }

  /** What its blocks say of themselves. */
  get summary(): WindowSummary {
    this.#join();
    return this.#summary;
  }

  /** Its blocks that are not in its rows: those of earlier versions do not say how many spans started when. */
  get uncounted(): ReadonlySet<LogIndex> {
    return this.#uncounted;
  }

  /** Its spans that may have been stored before. */
  get repeated(): readonly RepeatedSpans[] {
    return this.#repeated;
  }

  /** The exports of its blocks. */
  get exports(): readonly BlockExports[] {
    return this.#exports;
  }

  /** Adds the exports of its last block, and those of its spans that came before. */
  noteExports(exports: BlockExports, repeated: readonly RepeatedSpans[]): void {
    // A view would keep the whole block in memory.
    this.#exports.push({ ...exports, exportList: exports.exportList.slice() });
    this.#repeated.push(...repeated);
  }

  /** See `RollupAccumulator.note`. */
  noteRows(): () => WindowRollups {
    this.#join();
    return this.#rows.note();
  }

  /** Adds the rows of a block that is not in them yet. */
  addRows(index: LogIndex, rows: BlockRollups): void {
    if (this.#uncounted.delete(index)) this.#rows.add(rows);
  }

  #join(): void {
    for (const { index, timeMs, summary } of this.#unjoined) {
      if (summary === 'unknown') this.#summary.addUnknown(index, timeMs);
      else this.#summary.add(index, summary);
      if (summary !== 'unknown' && summary.rollups !== null) this.#rows.add(summary.rollups);
    }
    this.#unjoined = [];
  }

  /** Adds the entry after `last`. */
  add(index: LogIndex, hash: EntryHash, { fingerprints, summary }: IndexedBlock, weight: EntryStats): void {
    invariant(index === this.#last + 1, `entry ${index} does not follow entry ${this.#last} in the index`);
    if (index === this.first) this.#firstTimeMs = weight.timeMs;
    this.#bytes += weight.bytes;
    this.#timeMs = weight.timeMs;
    this.#last = index;
    this.#lastHash = hash;
    if (summary !== null) this.#unjoined.push({ index, timeMs: weight.timeMs, summary });
    if (summary === 'unknown' || summary?.format === 1) this.#uncounted.add(index);
    if (this.#unjoined.length >= joinedAtOnce) this.#join();
    const entry = index - this.first;
    for (const fingerprint of fingerprints) this.#addReference(this.#traces.add(fingerprint), entry);
  }

  #addReference(trace: number, entry: number): void {
    if (trace === this.#head.length) {
      this.#head = growColumn(this.#head);
      this.#tail = growColumn(this.#tail);
    }
    const last = (this.#tail[trace] as number) - 1;
    if (last !== none && this.#entry[last] === entry) return;
    const reference = this.#references;
    if (reference === this.#entry.length) {
      this.#entry = growColumn(this.#entry);
      this.#next = growColumn(this.#next);
    }
    this.#entry[reference] = entry;
    this.#next[reference] = none;
    if (last === none) this.#head[trace] = reference + 1;
    else this.#next[last] = reference;
    this.#tail[trace] = reference + 1;
    this.#references = reference + 1;
  }

  /** The entries that hold the trace, ascending. */
  find(fingerprint: Fingerprint): LogIndex[] {
    const trace = this.#traces.find(fingerprint);
    return trace === none ? [] : this.#indicesOf(trace);
  }

  /** All postings, in no order. Entries may be added meanwhile. */
  *postings(): Generator<Posting> {
    for (let trace = 0; trace < this.#traces.size; trace += 1)
      yield { fingerprint: this.#traces.at(trace), indices: this.#indicesOf(trace) };
  }

  #indicesOf(trace: number): LogIndex[] {
    const indices: LogIndex[] = [];
    for (
      let reference = (this.#head[trace] as number) - 1;
      reference !== none;
      reference = this.#next[reference] as number
    ) {
      indices.push(asIndex(this.first + (this.#entry[reference] as number)));
    }
    return indices;
  }

  /** Encodes the window for the disk, with pauses; it must not change meanwhile. */
  *encoding(): Generator<void, EncodedWindow, void> {
    const filter = BloomFilter.for(this.#traces.size);
    const byBucket: number[][] = Array.from({ length: bucketCount }, () => []);
    for (let trace = 0; trace < this.#traces.size; trace += 1) {
      const fingerprint = this.#traces.at(trace);
      filter.add(fingerprint);
      byBucket[bucketOf(fingerprint)]?.push(trace);
      if (trace % tracesPerStep === 0) yield;
    }
    const buckets: { bucket: number; postings: Uint8Array }[] = [];
    for (const [bucket, traces] of byBucket.entries()) {
      if (traces.length > 0) {
        const postings = traces
          .map((trace) => ({ fingerprint: this.#traces.at(trace), indices: this.#indicesOf(trace) }))
          .toSorted((one, other) => one.fingerprint - other.fingerprint);
        buckets.push({ bucket, postings: encodePostings(postings, this.first) });
      }
      if (bucket % bucketsPerStep === 0) yield;
    }
    return { filter, buckets };
  }
}
