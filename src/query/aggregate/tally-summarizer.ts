/**
 * The vectorized kernels of an aggregation. Each selected span of a segment belongs to one *tally*, a group in one time
 * step. The kernels assign the tallies, and summarize the spans of each.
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

/** Up to this many tallies per slot, a tally's number is computed. Beyond that, the tallies in use are numbered by hashing. */
const maxDenseTalliesPerSlot = 4;

/** All zeros between calls of `summarizeDurations`, which does not yield. */
const denseCounts = new Uint32Array(fineBucketCount);

/** Reuses its buffers from one segment to the next. */
export class TallySummarizer {
  /** Per slot: first its step, and after `assignTallies` its tally. -1 if the span is not selected. */
  slotTallies = new Int32Array(0);
  /** Per tally: its number of spans. */
  sizes: Uint32Array = new Uint32Array(0);
  #slotCount = 0;
  #stepCount = 1;
  #sparseTallies: PairTable['pairs'] | null = null;
  #sortedSlots = new Uint32Array(0);
  /** Per tally: the end of its slots in `#sortedSlots`. */
  #tallyEnds = new Uint32Array(0);
  readonly #buckets = new Uint16Array(fineBucketCount);
  readonly #counts = new Uint32Array(fineBucketCount);

  begin(slotCount: number): void {
    this.#slotCount = slotCount;
    if (this.slotTallies.length < slotCount) this.slotTallies = new Int32Array(Math.ceil(1.25 * slotCount));
  }

  /** Deselects the slots whose verdict is not `yes`. */
  applyVerdicts(verdicts: Uint8Array): void {
    const { slotTallies } = this;
    // `yes` is 2, so this is branch-free.
    for (let slot = 0; slot < verdicts.length; slot += 1)
      slotTallies[slot] = (slotTallies[slot] as number) | (((verdicts[slot] as number) - yes) >> 31);
  }

  /** Returns the number of selected spans in each class. */
  countClasses(codes: ClassCodes, classCount: number): Uint32Array {
    const { slotTallies } = this;
    const sizes = new Uint32Array(classCount);
    for (let slot = 0; slot < codes.length; slot += 1) {
      if ((slotTallies[slot] as number) < 0) continue;
      const code = codes[slot] as number;
      sizes[code] = (sizes[code] as number) + 1;
    }
    return sizes;
  }

  /** `classGroups` has the group of each class, or -1 if its spans do not count. */
  assignTallies(codes: ClassCodes, classGroups: Int32Array, groupCount: number, stepCount: number): void {
    const { slotTallies } = this;
    const table = groupCount * stepCount > maxDenseTalliesPerSlot * codes.length ? new PairTable() : null;
    const sizes = new Uint32Array(table === null ? groupCount * stepCount : codes.length);
    for (let slot = 0; slot < codes.length; slot += 1) {
      const step = slotTallies[slot] as number;
      const group = classGroups[codes[slot] as number] as number;
      const tally = (step | group) < 0 ? -1 : table === null ? group * stepCount + step : table.add(group, step);
      slotTallies[slot] = tally;
      if (tally >= 0) sizes[tally] = (sizes[tally] as number) + 1;
    }
    this.sizes = sizes;
    this.#stepCount = stepCount;
    this.#sparseTallies = table?.pairs ?? null;
  }

  /** Makes each class a group with one step, without assigning the slots. */
  useClasses(sizes: Uint32Array): void {
    this.sizes = sizes;
    this.#stepCount = 1;
    this.#sparseTallies = null;
  }

  getGroup(tally: number): number {
    return this.#sparseTallies?.first[tally] ?? Math.floor(tally / this.#stepCount);
  }

  getStep(tally: number): number {
    return this.#sparseTallies?.second[tally] ?? tally % this.#stepCount;
  }

  /** A counting sort of the slots by tally, which the `summarize` methods need. */
  sortSlots(): void {
    const { slotTallies, sizes } = this;
    if (this.#sortedSlots.length < slotTallies.length) this.#sortedSlots = new Uint32Array(slotTallies.length);
    const sortedSlots = this.#sortedSlots;
    const positions = new Uint32Array(sizes.length);
    for (let tally = 1; tally < sizes.length; tally += 1)
      positions[tally] = (positions[tally - 1] as number) + (sizes[tally - 1] as number);
    for (let slot = 0, slotCount = this.#slotCount; slot < slotCount; slot += 1) {
      const tally = slotTallies[slot] as number;
      if (tally < 0) continue;
      const position = positions[tally] as number;
      sortedSlots[position] = slot;
      positions[tally] = position + 1;
    }
    this.#tallyEnds = positions;
  }

  summarizeDurations(tally: number, { durationsNs, buckets }: DurationColumn, summary: MutableSummary): void {
    const sortedSlots = this.#sortedSlots;
    const end = this.#tallyEnds[tally] as number;
    let sumNs = 0;
    let shortestNs = Infinity;
    let longestNs = 0;
    let firstBucket = fineBucketCount;
    let lastBucket = 0;
    for (let position = end - (this.sizes[tally] as number); position < end; position += 1) {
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
  readonly #bucketViews: (Uint16Array | undefined)[] = [];
  readonly #countViews: (Uint32Array | undefined)[] = [];

  summarizeEntryTimes(tally: number, { entries, timesMs }: EntryColumn, summary: MutableSummary): void {
    const end = this.#tallyEnds[tally] as number;
    let firstEntry = timesMs.length;
    let lastEntry = 0;
    for (let position = end - (this.sizes[tally] as number); position < end; position += 1) {
      const entry = entries[this.#sortedSlots[position] as number] as number;
      if (entry < firstEntry) firstEntry = entry;
      if (entry > lastEntry) lastEntry = entry;
    }
    summary.firstMs = timesMs[firstEntry] as number;
    summary.lastMs = timesMs[lastEntry] as number;
  }
}
