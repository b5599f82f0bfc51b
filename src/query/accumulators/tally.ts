/** The summaries of a listed group, as a report reads them. Cells send `TallyState` to gateways, so it is a wire format. */
import { DistinctSketch, type DistinctState } from './distinct-sketch.ts';
import { type NumberState, NumberSummary } from './number-summary.ts';

/** The accumulators of each group. */
export interface TallyLayout {
  readonly numbers: readonly { readonly hasDistribution: boolean }[];
  readonly distinctCount: number;
}

export type TallyState = readonly [spans: number, errors: number, readonly NumberState[], readonly DistinctState[]];

/** Shared, because a plan that only counts can have many thousands of tallies. */
const noSummaries: readonly never[] = [];

/** The summaries of some spans, in the order of the plan. */
export class Tally {
  spans = 0;
  errors = 0;
  readonly numbers: readonly NumberSummary[];
  readonly distincts: readonly DistinctSketch[];

  constructor({ numbers, distinctCount }: TallyLayout) {
    this.numbers =
      numbers.length === 0 ? noSummaries : numbers.map(({ hasDistribution }) => new NumberSummary(hasDistribution));
    this.distincts =
      distinctCount === 0 ? noSummaries : Array.from({ length: distinctCount }, () => new DistinctSketch());
  }

  get state(): TallyState {
    if (this.numbers.length + this.distincts.length === 0) return [this.spans, this.errors, noSummaries, noSummaries];
    return [this.spans, this.errors, this.numbers.map(({ state }) => state), this.distincts.map(({ state }) => state)];
  }

  merge([spans, errors, numbers, distincts]: TallyState): void {
    this.spans += spans;
    this.errors += errors;
    for (let i = 0; i < numbers.length; i += 1) this.numbers[i]?.merge(numbers[i] as NumberState);
    for (let i = 0; i < distincts.length; i += 1) this.distincts[i]?.merge(distincts[i] as DistinctState);
  }

  /** An estimate, which also serves as the cost of merging the tally. */
  get memoryBytes(): number {
    let bytes = objectBytes;
    for (const { distribution } of this.numbers) bytes += objectBytes + 8 * (distribution?.retainedCount ?? 0);
    for (const { retainedCount } of this.distincts) bytes += objectBytes + 8 * retainedCount;
    return bytes;
  }
}

export const objectBytes = 160;
/** The amount of tallies that a job handles between yields. */
export const tallyBytesPerYield = 65_536;
