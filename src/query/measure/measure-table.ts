/**
 * The mergeable state of an aggregation: one tally for each combination of key values and time step. Workers send it to
 * the main thread, and cells to gateways, so its encoding is a wire format.
 *
 * Each span is in exactly one tally, even if it has several values for a key. Totals therefore count it once.
 *
 * Memory is bounded in two stages. With too many tallies, the table stops separating steps, and can only rank its
 * groups. With too many groups or values, it overflows, and has no result.
 */
import { Packr } from 'msgpackr';
import { limits } from '../../common/limits.ts';
import type { SpanGroupValues } from '../aggregate/group-values.ts';
import { DistinctSketch, type DistinctState, hashText } from './distinct-sketch.ts';
import type { MeasurePlan } from './measure-plan.ts';
import { type NumberState, NumberSummary } from './number-summary.ts';

type TallyState = readonly [spans: number, errors: number, readonly NumberState[], readonly DistinctState[]];

/** Shared, because a plan that only counts can have many thousands of tallies. */
const noSummaries: readonly never[] = [];

/** The summaries of some spans, in the order of the plan. */
export class Tally {
  spans = 0;
  errors = 0;
  readonly numbers: readonly NumberSummary[];
  readonly distincts: readonly DistinctSketch[];

  constructor({ numbers, distincts }: MeasurePlan) {
    this.numbers =
      numbers.length === 0 ? noSummaries : numbers.map(({ hasDistribution }) => new NumberSummary(hasDistribution));
    this.distincts = distincts.length === 0 ? noSummaries : distincts.map(() => new DistinctSketch());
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

const objectBytes = 160;
/** The amount of tallies that a job handles between yields. */
export const tallyBytesPerYield = 65_536;
const spansPerMemoryCheck = 250_000;

/** Per grouping key: one value, or null if the spans lack the attribute. */
export type GroupKeyValues = readonly (string | null)[];

export const hashGroupKey = (key: GroupKeyValues): number => hashText(JSON.stringify(key));

/** Returns the groups of a span, or null if it is in too many. */
export function listGroupKeys(values: readonly SpanGroupValues[]): GroupKeyValues[] | null {
  // Fast path: nearly every span is in exactly one group.
  if (values.every((options) => options === null || options.length === 1))
    return [values.map((options) => options?.[0] ?? null)];
  let keys: GroupKeyValues[] = [[]];
  for (const options of values) {
    if (keys.length * (options?.length ?? 1) > limits.statisticsSeriesMax) return null;
    keys = keys.flatMap((key) => (options ?? [null]).map((value) => [...key, value]));
  }
  return keys;
}

export interface EncodedMeasureTable {
  /** Each is a MessagePack list of `EncodedTally`, and small enough to decode without yielding. */
  readonly chunks: readonly Uint8Array[];
  readonly hasSteps: boolean;
  readonly hasOverflowed: boolean;
}

type EncodedTally = readonly [rowId: string, step: number, state: TallyState];

const packr = new Packr({ useRecords: false });

export class MeasureTable {
  readonly plan: MeasurePlan;
  /** The tallies by row ID and step. A row ID is the JSON of the spans' values for each key. */
  readonly rows = new Map<string, Map<number, Tally>>();
  spanCount = 0;
  hasSteps = true;
  hasOverflowed = false;
  readonly #selectedGroups: ReadonlySet<number> | null;
  #tallyCount = 0;
  #rowIdBytes = 0;
  #nextMemoryCheck = spansPerMemoryCheck;

  constructor(plan: MeasurePlan) {
    this.plan = plan;
    this.#selectedGroups = plan.selectedGroups && new Set(plan.selectedGroups);
  }

  readonly isSelected = (key: GroupKeyValues): boolean => this.#selectedGroups?.has(hashGroupKey(key)) ?? true;

  /** The rows of spans outside the selected groups record only which keys they lack. */
  toRowId(values: readonly SpanGroupValues[]): string {
    const isKept = this.#selectedGroups === null || (listGroupKeys(values)?.some(this.isSelected) ?? true);
    return JSON.stringify(values.map((options) => options && (isKept ? options.toSorted() : [])));
  }

  /** Counts spans, and returns the tally to which the caller adds their values. */
  addSpans(rowId: string, step: number, count: number, isError: boolean): Tally {
    const tally = this.#reserve(rowId, step, count);
    tally.spans += count;
    if (isError) tally.errors += count;
    return tally;
  }

  #reserve(rowId: string, requestedStep: number, spanCount: number): Tally {
    this.spanCount += spanCount;
    if (this.spanCount >= this.#nextMemoryCheck) this.#checkMemory();
    if (this.hasOverflowed) return new Tally(this.plan);
    let row = this.rows.get(rowId);
    if (row === undefined) {
      this.rows.set(rowId, (row = new Map<number, Tally>()));
      this.#rowIdBytes += objectBytes + rowId.length;
      this.hasOverflowed = this.rows.size > limits.aggregateGroupsMax || this.#rowIdBytes > limits.aggregateBytesMax;
    }
    const step = this.hasSteps ? requestedStep : 0;
    let tally = row.get(step);
    if (tally === undefined) {
      row.set(step, (tally = new Tally(this.plan)));
      this.#tallyCount += 1;
      const canDropSteps = this.#selectedGroups === null && this.plan.keys.length > 0 && this.plan.grid.count > 1;
      if (canDropSteps && this.#tallyCount > limits.aggregateTalliesMax) this.hasSteps = false;
    }
    return tally;
  }

  #checkMemory(): void {
    // The interval grows, because rollups add many spans at little cost.
    this.#nextMemoryCheck = 1.1 * this.spanCount + spansPerMemoryCheck;
    this.hasOverflowed ||= this.measureBytes() > limits.aggregateBytesMax;
  }

  measureBytes(): number {
    let bytes = this.#rowIdBytes;
    if (this.plan.numbers.length + this.plan.distincts.length === 0) return bytes + this.#tallyCount * objectBytes;
    for (const row of this.rows.values()) for (const tally of row.values()) bytes += tally.memoryBytes;
    return bytes;
  }

  *encode(): Generator<void, EncodedMeasureTable, void> {
    const { hasSteps, hasOverflowed } = this;
    const chunks: Uint8Array[] = [];
    const pending: EncodedTally[] = [];
    // The encoder returns a view of a larger buffer, all of which a structured clone would copy.
    const flush = (): number => chunks.push(new Uint8Array(packr.pack(pending.splice(0))));
    let pendingBytes = 0;
    for (const [rowId, row] of hasOverflowed ? [] : this.rows)
      for (const [step, tally] of row) {
        pending.push([rowId, step, tally.state]);
        pendingBytes += tally.memoryBytes;
        if (pendingBytes < tallyBytesPerYield) continue;
        pendingBytes = 0;
        flush();
        yield;
      }
    flush();
    return { chunks, hasSteps, hasOverflowed };
  }

  /** The other table must have the same plan. */
  *merge({ chunks, hasSteps, hasOverflowed }: EncodedMeasureTable): Generator<void, void, void> {
    this.hasSteps &&= hasSteps;
    this.hasOverflowed ||= hasOverflowed;
    for (const chunk of chunks) {
      for (const [rowId, step, state] of packr.unpack(chunk) as EncodedTally[])
        this.#reserve(rowId, step, state[0]).merge(state);
      yield;
    }
  }
}
