/**
 * The mergeable state of one pass of an aggregation: one tally for each combination of key values and time step, and the
 * distinct values of each tally. Workers send it to the main thread, and cells to gateways, so its encoding is a wire
 * format.
 *
 * Each span is in exactly one tally, even if it has several values for a key. Totals therefore count it once. An amount
 * can be in another tally than its span, which then need not have any spans. The exception is a *ranking* table, whose plan has a group partition: it keeps one packed tally per group.
 *
 * Memory is bounded in stages. With too many tallies, the table stops separating steps, and can only rank its groups.
 * If it also has sketches, it can discard its distinct values. After that it overflows, and has no result.
 */
import { Packr } from 'msgpackr';
import { limits } from '../../common/limits.ts';
import { createBugError } from '../../common/errors.ts';
import type { SpanGroupValues } from '../aggregate/group-values.ts';
import { sumCounts } from '../counts.ts';
import { hashKey } from '../../store/byte-keys.ts';
import { isInPartition } from '../keys/key-partition.ts';
import type { MemoryReservation, QueryMemory } from '../keys/memory-budget.ts';
import { toSingleStepGrid } from '../scan/step-grid.ts';
import { caveats } from './caveats.ts';
import { DistinctValues, type ValueList } from './distinct-values.ts';
import {
  createGroupFilter,
  type GroupFilter,
  type GroupKeyValues,
  isOversized,
  listGroupKeys,
  measureGroupProduct,
} from './group-keys.ts';
import type { MeasurePlan } from './measure-plan.ts';
import { PackedGroups } from './packed-groups.ts';
import { objectBytes, Tally, tallyBytesPerYield, type TallyState } from './tally.ts';

export interface TableOverflow {
  /** `tallies` or `values` took most of the memory. `old-cell`: a cell ignored the request for distinct values or for a ranking. */
  readonly cause: 'tallies' | 'values' | 'old-cell';
  /** Whether the table was within its own limit, but other queries held the memory. */
  readonly isBusy?: boolean;
}

/** Release 1.0.0 neither sends nor reads the optional fields. */
export interface EncodedMeasureTable {
  /** Each is a MessagePack list of `EncodedTally`, and small enough to decode and merge without yielding. */
  readonly chunks: readonly Uint8Array[];
  /** Like `chunks`, with `EncodedValues`. Null if the table has only sketches. */
  readonly valueChunks?: readonly Uint8Array[] | null;
  readonly hasSteps: boolean;
  readonly hasOverflowed: boolean;
  readonly overflow?: TableOverflow | null;
  readonly caveats?: readonly string[];
}

type TallyAddress = readonly [rowId: string, step: number];
type EncodedTally = readonly [...TallyAddress, state: TallyState];
type EncodedValues = readonly [...TallyAddress, position: number, values: ValueList];

const packr = new Packr({ useRecords: false });
// The encoder returns a view of a larger buffer, all of which a structured clone would copy.
const packChunk = (items: readonly (EncodedTally | EncodedValues)[]): Uint8Array => new Uint8Array(packr.pack(items));
const sumLengths = (chunks: readonly Uint8Array[]): number => sumCounts(chunks.map(({ length }) => length));

/** Only a row with several values for a key can be in several groups. */
const hasSeveralValues = (rowId: string): boolean => rowId.includes('","');

/** Estimates the size of the IDs of a row's groups, which is also the cost of listing them. */
function estimateGroupIdBytes(rowId: string): number {
  if (!hasSeveralValues(rowId)) return rowId.length;
  const product = measureGroupProduct(JSON.parse(rowId) as SpanGroupValues[]);
  return isOversized(product) ? rowId.length : product.count * objectBytes + product.characters;
}

export class MeasureTable {
  readonly plan: MeasurePlan;
  /** The tallies by row ID and step. A row ID is the JSON of the spans' values for each key. */
  readonly rows = new Map<string, Map<number, Tally>>();
  /** Replaces `rows` in a ranking table. */
  readonly groups: PackedGroups | null;
  readonly maxBytes: number;
  /** See caveats.ts. */
  readonly caveats = new Set<string>();
  /** Per distinct count of the plan. Null if the table has only sketches. */
  values: readonly DistinctValues[] | null;
  spanCount = 0;
  hasSteps = true;
  overflow: TableOverflow | null = null;
  readonly #groupFilter: GroupFilter | null;
  readonly #reservation: MemoryReservation | null;
  /** The tally of each value set. In a ranking table, the sets are the groups instead. */
  readonly #setAddresses: TallyAddress[] = [];
  #tallyCount = 0;
  #membershipCount = 0;
  #rowBytes = 0;
  /** The tally that was handed out last. `settle` accounts for what has been added to it. */
  #openTally: Tally | null = null;

  /** A worker's table has no `memory`, because the scan bounds its size. It neither overflows nor packs its groups. */
  constructor(plan: MeasurePlan, memory: QueryMemory | null) {
    this.plan = plan;
    this.groups = memory && plan.groupPartition && new PackedGroups(plan);
    this.maxBytes = memory?.tableBytesMax ?? Infinity;
    this.values = plan.distinctState === 'sketches' ? null : plan.distincts.map(() => new DistinctValues());
    this.#groupFilter = createGroupFilter(plan);
    this.#reservation = memory?.reserve() ?? null;
  }

  get hasOverflowed(): boolean {
    return this.overflow !== null;
  }

  /** The plan without the steps and values that the table has given up. */
  get remainingPlan(): MeasurePlan {
    return {
      ...this.plan,
      ...(!this.hasSteps && { grid: toSingleStepGrid(this.plan.grid.time) }),
      ...(this.values === null && { distinctState: 'sketches' }),
    };
  }

  get tallyBytes(): number {
    let bytes = this.#rowBytes + (this.groups?.memoryBytes ?? 0);
    if (this.#reservation !== null) return bytes;
    // Workers add to many tallies at once, so they cannot keep a running total.
    if (this.plan.numbers.length + this.plan.distincts.length === 0) return bytes + this.#tallyCount * objectBytes;
    for (const row of this.rows.values()) for (const tally of row.values()) bytes += tally.memoryBytes;
    return bytes;
  }

  get valueBytes(): number {
    return this.values?.reduce((bytes, { memoryBytes }) => bytes + memoryBytes, 0) ?? 0;
  }

  /** Omits the values that are in none of the plan's groups, but records which keys the spans lack. */
  toRowId(values: readonly SpanGroupValues[]): string {
    if (this.#groupFilter === null && values.every((options) => (options?.length ?? 0) < 2))
      return JSON.stringify(values);
    if (values.some((options) => (options?.length ?? 0) > 1) && isOversized(measureGroupProduct(values))) {
      this.caveats.add(caveats.oversizedSpans);
      return JSON.stringify(values.map((options) => options && []));
    }
    const keys = this.#groupFilter && listGroupKeys(values)?.filter(this.#groupFilter);
    const kept = keys
      ? values.map((options, i) => options && [...new Set(keys.map((key) => key[i] as string))])
      : values;
    return JSON.stringify(kept.map((options) => options && options.toSorted()));
  }

  /** Returns the IDs of the plan's groups that include a row. */
  listGroupIds(rowId: string): string[] {
    const isOneValue = this.plan.keys.length === 1 && rowId.startsWith('[["') && !hasSeveralValues(rowId);
    if (isOneValue && this.#groupFilter === null) return [rowId.slice(1, -1)];
    const values = JSON.parse(rowId) as SpanGroupValues[];
    const keys = listGroupKeys(values);
    // Only a cell of release 1.0.0 sends such a row.
    if (keys === null) this.caveats.add(caveats.oversizedSpans);
    return (keys ?? []).filter((key) => this.#groupFilter?.(key) ?? true).map((key) => JSON.stringify(key));
  }

  /**
   * Counts spans, and returns the tally to which the caller adds their values. Except on a worker, the tally is valid
   * only until the next call, and `settle` must follow the last one.
   */
  addSpans(rowId: string, step: number, count: number, isError: boolean): Tally {
    const tally = this.#open(rowId, step);
    this.spanCount += count;
    tally.spans += count;
    if (isError) tally.errors += count;
    return tally;
  }

  /** Adds a value of the distinct count at `position` in the plan, unless it belongs to another partition. */
  addValue({ valueSets }: Tally, position: number, bytes: Uint8Array, start: number, end: number): void {
    const values = this.values?.[position];
    const partition = this.plan.valuePartition;
    if (values === undefined || (partition.count > 1 && !isInPartition(hashKey(bytes, start, end), partition))) return;
    for (const set of valueSets) if (values.add(set, bytes, start, end)) this.groups?.valueCounts.add(set, 1);
  }

  #open(rowId: string, step: number): Tally {
    this.settle();
    if (this.hasOverflowed) return new Tally(this.plan);
    const { groups } = this;
    if (groups === null) return this.#openRowTally(rowId, this.hasSteps ? step : 0);
    this.#openTally = new Tally(this.plan);
    this.#openTally.valueSets = this.listGroupIds(rowId).map((id) => groups.add(id));
    return this.#openTally;
  }

  #openRowTally(rowId: string, step: number): Tally {
    const { selectedGroups, keys, grid } = this.plan;
    const row = this.rows.get(rowId) ?? this.#addRow(rowId);
    let tally = row.get(step);
    if (tally === undefined) {
      row.set(step, (tally = new Tally(this.plan)));
      if (this.values !== null) tally.valueSets = [this.#setAddresses.push([rowId, step]) - 1];
      this.#tallyCount += 1;
      const canDropSteps = selectedGroups === null && keys.length > 0 && grid.count > 1;
      if (canDropSteps && this.#tallyCount > limits.aggregateTalliesMax) this.hasSteps = false;
    } else if (this.#reservation !== null) this.#rowBytes -= tally.memoryBytes;
    return (this.#openTally = tally);
  }

  #addRow(rowId: string): Map<number, Tally> {
    const row = new Map<number, Tally>();
    this.rows.set(rowId, row);
    this.#rowBytes += objectBytes + rowId.length;
    if (this.#reservation === null) return row;
    // A report holds the IDs of all groups at once. Selected groups are few, however many rows they have.
    if (this.plan.selectedGroups === null) this.#rowBytes += estimateGroupIdBytes(rowId);
    this.#membershipCount += hasSeveralValues(rowId) ? this.listGroupIds(rowId).length : 1;
    if (Math.max(this.rows.size, this.#membershipCount / 2) > limits.aggregateRowsMax)
      this.overflow ??= { cause: 'tallies' };
    return row;
  }

  /** Completes the last addition, and reserves the memory that the table now uses. */
  settle(): void {
    const tally = this.#openTally;
    if (tally === null || this.#reservation === null) return;
    this.#openTally = null;
    if (this.groups === null) this.#rowBytes += tally.memoryBytes;
    else if (tally.spans > 0 || tally.numbers.some(({ count }) => count > 0))
      for (const group of tally.valueSets) this.groups.merge(group, tally.state);
    this.#reserve();
  }

  #reserve(): void {
    if (this.#reservation === null || this.#reservation.tryResize(this.tallyBytes + this.valueBytes)) return;
    if (this.plan.distinctState === 'both') this.discardValues();
    const { tallyBytes, valueBytes } = this;
    if (this.#reservation.tryResize(tallyBytes + valueBytes)) return;
    this.overflow ??= {
      cause: valueBytes > tallyBytes ? 'values' : 'tallies',
      isBusy: tallyBytes + valueBytes <= this.maxBytes,
    };
  }

  /** Keeps the sketches and, in a ranking table, the counts. */
  discardValues(): void {
    this.values = null;
    this.#setAddresses.length = 0;
    this.#reservation?.tryResize(this.tallyBytes);
  }

  /** Returns the table's memory to the budget. */
  release(): void {
    this.#reservation?.release();
  }

  /** If a ranking or the values take more than `maxBytes`, the result is that of a table that has run out of memory. */
  *encode(maxBytes = Infinity): Generator<void, EncodedMeasureTable, void> {
    const { hasSteps } = this;
    const encodeOverflow = (overflow: TableOverflow) => ({ chunks: [], hasSteps, hasOverflowed: true, overflow });
    if (this.overflow !== null) return encodeOverflow(this.overflow);
    const chunks = yield* this.#encodeTallies();
    if (this.groups !== null && sumLengths(chunks) > maxBytes) return encodeOverflow({ cause: 'tallies' });
    const valueChunks = this.values && (yield* this.#encodeValues(this.values, maxBytes));
    if (valueChunks === null && this.plan.distinctState === 'values') return encodeOverflow({ cause: 'values' });
    return { chunks, valueChunks, hasSteps, hasOverflowed: false, overflow: null, caveats: [...this.caveats] };
  }

  *#encodeTallies(): Generator<void, Uint8Array[], void> {
    const chunks: Uint8Array[] = [];
    const pending: EncodedTally[] = [];
    let pendingBytes = 0;
    for (const [rowId, step, tally] of this.#listTallies()) {
      pending.push([rowId, step, tally.state]);
      pendingBytes += tally.memoryBytes + estimateGroupIdBytes(rowId);
      if (pendingBytes < tallyBytesPerYield) continue;
      pendingBytes = 0;
      chunks.push(packChunk(pending.splice(0)));
      yield;
    }
    return [...chunks, packChunk(pending)];
  }

  *#listTallies(): Generator<[...TallyAddress, Tally], void, void> {
    for (const [rowId, row] of this.rows) for (const [step, tally] of row) yield [rowId, step, tally];
    if (this.groups === null) return;
    for (let group = 0; group < this.groups.size; group += 1)
      yield [...this.#getAddress(group), this.groups.getTally(group)];
  }

  *#encodeValues(values: readonly DistinctValues[], maxBytes: number): Generator<void, Uint8Array[] | null, void> {
    const chunks: Uint8Array[] = [];
    let bytes = 0;
    for (const [position, sets] of values.entries())
      for (const batch of sets.listBatches()) {
        const pending: EncodedValues[] = [];
        let pendingBytes = 0;
        for (const [index, [set, list]] of batch.entries()) {
          const [rowId, step] = this.#getAddress(set);
          pending.push([rowId, step, position, list]);
          pendingBytes += estimateGroupIdBytes(rowId);
          if (pendingBytes < tallyBytesPerYield && index < batch.length - 1) continue;
          pendingBytes = 0;
          const chunk = packChunk(pending.splice(0));
          if ((bytes += chunk.length) > maxBytes) return null;
          chunks.push(chunk);
          yield;
        }
      }
    return chunks;
  }

  #getAddress(set: number): TallyAddress {
    if (this.groups === null) return this.#setAddresses[set] as TallyAddress;
    const key = JSON.parse(this.groups.getId(set)) as GroupKeyValues;
    return [JSON.stringify(key.map((value) => (value === null ? null : [value]))), 0];
  }

  /** The other table must have the same plan, apart from its grid, whose first step is `firstStep` of this one. */
  *merge(
    { chunks, valueChunks = null, hasSteps, hasOverflowed, overflow, caveats: otherCaveats }: EncodedMeasureTable,
    firstStep = 0,
  ): Generator<void, void, void> {
    this.hasSteps &&= hasSteps;
    for (const caveat of otherCaveats ?? [caveats.oldCell]) this.caveats.add(caveat);
    if (hasOverflowed) this.overflow ??= overflow ?? { cause: this.groups === null ? 'tallies' : 'old-cell' };
    if (valueChunks === null && this.plan.distinctState === 'values') this.overflow ??= { cause: 'old-cell' };
    if (valueChunks === null) this.discardValues();
    const { groups } = this;
    for (const chunk of chunks) {
      if (this.hasOverflowed) return;
      for (const [rowId, step, state] of packr.unpack(chunk) as EncodedTally[]) {
        this.spanCount += state[0];
        if (groups === null) this.#open(rowId, firstStep + step).merge(state);
        else for (const id of this.listGroupIds(rowId)) groups.merge(groups.add(id), state);
      }
      if (groups !== null) this.#reserve();
      yield;
    }
    for (const chunk of valueChunks ?? []) {
      if (this.hasOverflowed || this.values === null) break;
      for (const values of packr.unpack(chunk) as EncodedValues[]) this.#mergeValues(values, firstStep);
      yield;
    }
    this.settle();
  }

  #mergeValues([rowId, step, position, [bytes, lengths]]: EncodedValues, firstStep: number): void {
    const tally = this.#open(rowId, firstStep + step);
    let offset = 0;
    for (const length of lengths) this.addValue(tally, position, bytes, offset, (offset += length));
    if (offset !== bytes.length) throw createBugError('the distinct values of a tally have the wrong length');
  }
}
