/**
 * The vectorized kernels of an aggregation. Each selected span of a segment belongs to one *cell*, a group in one time
 * step. The kernels assign the cells, and summarize the spans of each.
 */
import { fineBucketCount } from '../../common/duration-buckets.ts';
import { PairTable } from '../../store/blocks/pair-table.ts';
import type { ClassCodes } from '../../store/segments/class-column.ts';
import type { DurationColumn, EntryColumn } from '../../store/segments/columns.ts';
import { yes } from '../filter/slot-verdicts.ts';
import type { SpanSummary } from './aggregator.ts';

export type MutableSummary = { -readonly [Field in keyof SpanSummary]: SpanSummary[Field] };

const noBuckets = new Uint16Array(0);
const noCounts = new Uint32Array(0);

export const createSummary = (): MutableSummary => ({
  count: 0,
  longestNs: 0,
  sumNs: Number.NaN,
  shortestNs: Number.NaN,
  firstMs: Number.NaN,
  lastMs: Number.NaN,
  buckets: noBuckets,
  counts: noCounts,
});

/** Up to this many cells per slot, a cell's number is computed. Beyond that, the cells in use are numbered by hashing. */
const maxDenseCellsPerSlot = 4;

/** All zeros between calls of `summarizeDurations`, which does not yield. */
const denseCounts = new Uint32Array(fineBucketCount);

/** Reuses its buffers from one segment to the next. */
export class CellSummarizer {
  /** Per slot: first its step, and after `assignCells` its cell. -1 if the span is not selected. */
  slotCells = new Int32Array(0);
  /** Per cell: its number of spans. */
  sizes = new Uint32Array(0);
  #slotCount = 0;
  #stepCount = 1;
  #sparseCells: PairTable['pairs'] | null = null;
  #sortedSlots = new Uint32Array(0);
  /** Per cell: the end of its slots in `#sortedSlots`. */
  #cellEnds = new Uint32Array(0);
  readonly #buckets = new Uint16Array(fineBucketCount);
  readonly #counts = new Uint32Array(fineBucketCount);

  begin(slotCount: number): void {
    this.#slotCount = slotCount;
    if (this.slotCells.length < slotCount) this.slotCells = new Int32Array(2 * slotCount);
  }

  /** Deselects the slots whose verdict is not `yes`. */
  applyVerdicts(verdicts: Uint8Array): void {
    const { slotCells } = this;
    // `yes` is 2, so this is branch-free.
    for (let slot = 0; slot < verdicts.length; slot += 1)
      slotCells[slot] = (slotCells[slot] as number) | (((verdicts[slot] as number) - yes) >> 31);
  }

  /** Returns the number of selected spans in each class. */
  countClasses(codes: ClassCodes, classCount: number): Uint32Array {
    const { slotCells } = this;
    const sizes = new Uint32Array(classCount);
    for (let slot = 0; slot < codes.length; slot += 1) {
      if ((slotCells[slot] as number) < 0) continue;
      const code = codes[slot] as number;
      sizes[code] = (sizes[code] as number) + 1;
    }
    return sizes;
  }

  /** `classGroups` has the group of each class, or -1 if its spans do not count. */
  assignCells(codes: ClassCodes, classGroups: Int32Array, groupCount: number, stepCount: number): void {
    const { slotCells } = this;
    const table = groupCount * stepCount > maxDenseCellsPerSlot * codes.length ? new PairTable() : null;
    const sizes = new Uint32Array(table === null ? groupCount * stepCount : codes.length);
    for (let slot = 0; slot < codes.length; slot += 1) {
      const step = slotCells[slot] as number;
      const group = classGroups[codes[slot] as number] as number;
      const cell = (step | group) < 0 ? -1 : table === null ? group * stepCount + step : table.add(group, step);
      slotCells[slot] = cell;
      if (cell >= 0) sizes[cell] = (sizes[cell] as number) + 1;
    }
    this.sizes = sizes;
    this.#stepCount = stepCount;
    this.#sparseCells = table?.pairs ?? null;
  }

  getGroup(cell: number): number {
    return this.#sparseCells?.first[cell] ?? Math.floor(cell / this.#stepCount);
  }

  getStep(cell: number): number {
    return this.#sparseCells?.second[cell] ?? cell % this.#stepCount;
  }

  /** A counting sort of the slots by cell, which the `summarize` methods need. */
  sortSlots(): void {
    const { slotCells, sizes } = this;
    if (this.#sortedSlots.length < slotCells.length) this.#sortedSlots = new Uint32Array(slotCells.length);
    const sortedSlots = this.#sortedSlots;
    const positions = new Uint32Array(sizes.length);
    for (let cell = 1; cell < sizes.length; cell += 1)
      positions[cell] = (positions[cell - 1] as number) + (sizes[cell - 1] as number);
    for (let slot = 0, slotCount = this.#slotCount; slot < slotCount; slot += 1) {
      const cell = slotCells[slot] as number;
      if (cell < 0) continue;
      const position = positions[cell] as number;
      sortedSlots[position] = slot;
      positions[cell] = position + 1;
    }
    this.#cellEnds = positions;
  }

  summarizeDurations(cell: number, { durationsNs, buckets }: DurationColumn, summary: MutableSummary): void {
    const sortedSlots = this.#sortedSlots;
    const end = this.#cellEnds[cell] as number;
    let sumNs = 0;
    let shortestNs = Infinity;
    let longestNs = 0;
    let firstBucket = fineBucketCount;
    let lastBucket = 0;
    for (let position = end - (this.sizes[cell] as number); position < end; position += 1) {
      const slot = sortedSlots[position] as number;
      const bucket = buckets[slot] as number;
      const durationNs = durationsNs[slot] as number;
      denseCounts[bucket] = (denseCounts[bucket] as number) + 1;
      sumNs += durationNs;
      if (durationNs < shortestNs) {
        shortestNs = durationNs;
        firstBucket = bucket;
      }
      if (durationNs > longestNs) {
        longestNs = durationNs;
        lastBucket = bucket;
      }
    }
    let length = 0;
    for (let bucket = firstBucket; bucket <= lastBucket; bucket += 1) {
      if (denseCounts[bucket] === 0) continue;
      this.#buckets[length] = bucket;
      this.#counts[length] = denseCounts[bucket] as number;
      denseCounts[bucket] = 0;
      length += 1;
    }
    summary.sumNs = sumNs;
    summary.shortestNs = shortestNs;
    summary.longestNs = longestNs;
    summary.buckets = this.#bucketViews[length] ??= this.#buckets.subarray(0, length);
    summary.counts = this.#countViews[length] ??= this.#counts.subarray(0, length);
  }

  /** The prefixes of `#buckets` and `#counts` by length. Creating a view costs as much as summarizing 50 spans. */
  readonly #bucketViews = Array.from<Uint16Array | undefined>({ length: fineBucketCount + 1 });
  readonly #countViews = Array.from<Uint32Array | undefined>({ length: fineBucketCount + 1 });

  summarizeEntryTimes(cell: number, { entries, timesMs }: EntryColumn, summary: MutableSummary): void {
    const end = this.#cellEnds[cell] as number;
    let firstEntry = timesMs.length;
    let lastEntry = 0;
    for (let position = end - (this.sizes[cell] as number); position < end; position += 1) {
      const entry = entries[this.#sortedSlots[position] as number] as number;
      if (entry < firstEntry) firstEntry = entry;
      if (entry > lastEntry) lastEntry = entry;
    }
    summary.firstMs = timesMs[firstEntry] as number;
    summary.lastMs = timesMs[lastEntry] as number;
  }
}
