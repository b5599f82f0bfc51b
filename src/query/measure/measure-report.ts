/** Ranks the groups of a `MeasureTable`, and computes the values and series of the top ones, the rest and the total. */
import type {
  AggregateGroup,
  AggregateResponse,
  AggregateRow,
  MeasureValue,
  UnsearchedRange,
} from '../../common/aggregate-response.ts';
import { badRequest, type QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { formatMeasure, getMeasureUnit } from '../../common/measures.ts';
import { nsPerMs } from '../../common/units.ts';
import type { SpanGroupValues } from '../aggregate/group-values.ts';
import { compareStrings } from '../aggregate/merge.ts';
import { buildGroupCondition, buildMissingKeyCondition } from '../language/group-key.ts';
import { formatGroupQuery } from '../language/group-query.ts';
import { everySpan, type SpanCondition } from '../language/query.ts';
import { buildHeatmap } from './heatmap.ts';
import type { MeasureQuery } from './measure-plan.ts';
import { createMeasureReader, getNumberSummary, type MeasureReader } from './measure-reader.ts';
import { type GroupKeyValues, listGroupKeys, type MeasureTable, Tally, tallyBytesPerYield } from './measure-table.ts';
import type { ExactNumber } from './number-summary.ts';
import type { QuantileSketch } from './quantile-sketch.ts';

export const defaultGroupLimit = 10;

export interface MeasureRequest extends MeasureQuery {
  /** The position of the measure that ranks the groups. Defaults to the first. */
  readonly sortPosition?: number;
  readonly order?: 'desc' | 'asc';
  readonly limit?: number;
}

type Job<Result> = Generator<void, Result, void>;
type TableRow = ReadonlyMap<number, Tally>;

interface RankedGroup {
  readonly id: string;
  readonly key: GroupKeyValues;
  readonly rows: TableRow[];
  value: ExactNumber | null;
}

interface Ranking {
  readonly top: readonly RankedGroup[];
  readonly groupCount: number;
  /** Per grouping key: the number of spans that lack it. */
  readonly missing: readonly number[];
}

const createOverflowError = (): QuorateError =>
  badRequest(
    `the aggregation has more than ${limits.aggregateGroupsMax} groups, or too many values: narrow the query or the time range, group by fewer keys, or use a longer step`,
  );

const rowsPerYield = 128;

export class MeasureReport {
  readonly #table: MeasureTable;
  readonly #request: MeasureRequest;
  readonly #readers: readonly MeasureReader[];
  readonly #fromMs: number;
  readonly #toMs: number;
  #bytesSinceYield = 0;

  constructor(table: MeasureTable, request: MeasureRequest) {
    this.#table = table;
    this.#request = request;
    this.#readers = request.measures.map((measure) => createMeasureReader(table.plan, measure));
    this.#fromMs = Number(request.time.fromNs / nsPerMs);
    this.#toMs = Math.max(this.#fromMs + 1, Number((request.time.toNs + nsPerMs - 1n) / nsPerMs));
  }

  /** Groups without a value come last. Throws `bad-request` if there are too many groups. */
  *rank(): Job<Ranking> {
    const { sortPosition = 0, order = 'desc', limit = defaultGroupLimit } = this.#request;
    const { groups, missing } = yield* this.#listGroups();
    const compare = (a: RankedGroup, b: RankedGroup): number =>
      compareValues(a.value, b.value, order === 'asc' ? 1 : -1) || compareStrings(a.id, b.id);
    let top: RankedGroup[] = [];
    for (const group of groups) {
      const tallies: Tally[] = [];
      for (const row of group.rows) for (const tally of row.values()) tallies.push(tally);
      const total = yield* this.#sum(tallies);
      group.value = (this.#readers[sortPosition] as MeasureReader).read(total, 1);
      if (top.push(group) >= 2 * limit) top = top.toSorted(compare).slice(0, limit);
    }
    return { top: top.toSorted(compare).slice(0, limit), groupCount: groups.length, missing };
  }

  *#listGroups(): Job<{ readonly groups: readonly RankedGroup[] } & Pick<Ranking, 'missing'>> {
    const { rows, plan, hasOverflowed, isSelected } = this.#table;
    if (hasOverflowed) throw createOverflowError();
    const groups = new Map<string, RankedGroup>();
    const missing = plan.keys.map(() => 0);
    let membershipCount = 0;
    for (const [rowId, row] of plan.keys.length === 0 ? [] : rows) {
      const values = JSON.parse(rowId) as SpanGroupValues[];
      for (const [position, options] of values.entries())
        if (options === null)
          for (const { spans } of row.values()) missing[position] = (missing[position] ?? 0) + spans;
      const keys = listGroupKeys(values);
      if (keys === null) throw createOverflowError();
      for (const key of keys.filter(isSelected)) {
        const id = JSON.stringify(key);
        const group = groups.get(id) ?? { id, key, rows: [], value: null };
        groups.set(id, group);
        group.rows.push(row);
        membershipCount += 1;
        if (membershipCount % rowsPerYield === 0) yield;
      }
      // Arrays can put each row into many groups.
      if (membershipCount > 2 * limits.aggregateGroupsMax) throw createOverflowError();
    }
    return { groups: [...groups.values()], missing };
  }

  /** The table must have its steps. An empty step in `notSearched` has null values, because zero would be a claim. */
  *build(
    notSearched: readonly UnsearchedRange[],
  ): Job<Omit<AggregateResponse, 'counted' | 'isComplete' | 'notSearched' | 'warnings'>> {
    const { measures, by = [], stepMs = null } = this.#request;
    const { top, groupCount, missing } = yield* this.rank();
    const groups: AggregateGroup[] = [];
    for (const { key, rows } of top)
      groups.push({ key, ...(yield* this.#summarize(rows, this.#toCondition(key), notSearched)).row });
    const [allRows, listedRows] = [[...this.#table.rows.values()], new Set(top.flatMap(({ rows }) => rows))];
    const otherRows = by.length === 0 ? [] : allRows.filter((row) => !listedRows.has(row));
    const operands = top.map(({ key }): SpanCondition => ({ kind: 'not', operands: this.#toCondition(key) }));
    const others =
      otherRows.length === 0 ? null : yield* this.#summarize(otherRows, { kind: 'and', operands }, notSearched);
    const { row, total, steps } = yield* this.#summarize(allRows, everySpan, notSearched);
    return {
      fromMs: Number(this.#table.plan.grid.originNs / nsPerMs),
      toMs: this.#toMs,
      stepMs,
      by: by.map((name, position) => ({ name, missing: missing[position] as number })),
      measures: measures.map((measure, position) => {
        const { isExact, countMissing } = this.#readers[position] as MeasureReader;
        const [name, unit] = [formatMeasure(measure), getMeasureUnit(measure)];
        return { name, unit, isApproximate: !isExact(total), missing: countMissing(total) };
      }),
      groups,
      others: others?.row ?? null,
      total: row,
      groupCount,
      ...(yield* this.#buildHeatmap(total, steps)),
    };
  }

  *#buildHeatmap(total: Tally, steps: readonly Tally[]): Job<Pick<AggregateResponse, 'heatmap'>> {
    const [{ plan }, { heatmap: operand = null }] = [this.#table, this.#request];
    if (operand === null) return {};
    const getSketch = (tally: Tally) => getNumberSummary(plan, tally, operand).distribution as QuantileSketch;
    const buckets = yield* buildHeatmap(getSketch(total), steps.map(getSketch));
    const missing = total.spans - getNumberSummary(plan, total, operand).spanCount;
    return { heatmap: { unit: getMeasureUnit({ kind: 'max', operand }), ...buckets, missing } };
  }

  #toCondition(values: GroupKeyValues): SpanCondition {
    const operands = this.#table.plan.keys.flatMap((key, position) => {
      const value = values[position] ?? null;
      return (value === null ? buildMissingKeyCondition(key) : buildGroupCondition(key, value)) ?? [];
    });
    return operands.length === 1 ? (operands[0] as SpanCondition) : { kind: 'and', operands };
  }

  *#summarize(
    rows: readonly TableRow[],
    condition: SpanCondition,
    notSearched: readonly UnsearchedRange[],
  ): Job<{ readonly row: AggregateRow; readonly total: Tally; readonly steps: readonly Tally[] }> {
    const [{ grid }, { traces, stepMs = null }] = [this.#table.plan, this.#request];
    const talliesByStep = Array.from({ length: grid.count }, (): Tally[] => []);
    for (const row of rows) for (const [step, tally] of row) talliesByStep[step]?.push(tally);
    const steps: Tally[] = [];
    const series = this.#readers.map((): MeasureValue[] => []);
    for (const [step, tallies] of talliesByStep.entries()) {
      const tally = yield* this.#sum(tallies);
      steps.push(tally);
      if (stepMs === null) continue;
      const startMs = Number(grid.originNs / nsPerMs) + step * stepMs;
      const [fromMs, toMs] = [Math.max(this.#fromMs, startMs), Math.min(this.#toMs, startMs + stepMs)];
      const isUnknown = tally.spans === 0 && notSearched.some((range) => range.fromMs < toMs && range.toMs > fromMs);
      for (const [position, value] of this.#readValues(tally, toMs - fromMs).entries())
        series[position]?.push(isUnknown ? null : value);
    }
    const total = yield* this.#sum(steps);
    const values = this.#readValues(total, this.#toMs - this.#fromMs);
    const query = formatGroupQuery(traces, condition);
    return { row: { spans: total.spans, values, ...(stepMs !== null && { series }), query }, total, steps };
  }

  #readValues(tally: Tally, durationMs: number): MeasureValue[] {
    return this.#readers.map(({ read }) => toMeasureValue(read(tally, durationMs / 1_000)));
  }

  /** The result may be one of the inputs. */
  *#sum(tallies: readonly Tally[]): Job<Tally> {
    const sum = tallies.length === 1 ? (tallies[0] as Tally) : new Tally(this.#table.plan);
    for (const tally of tallies) {
      if (tally !== sum) sum.merge(tally.state);
      this.#bytesSinceYield += tally.memoryBytes;
      if (this.#bytesSinceYield < tallyBytesPerYield) continue;
      this.#bytesSinceYield = 0;
      yield;
    }
    return sum;
  }
}

function compareValues(a: ExactNumber | null, b: ExactNumber | null, direction: number): number {
  if (a === null || b === null) return Number(a === null) - Number(b === null);
  return a < b ? -direction : a > b ? direction : 0;
}

/** JSON cannot hold a large integer, or a sum of doubles that has overflowed to an infinity. */
function toMeasureValue(value: ExactNumber | null): MeasureValue {
  if (value === null) return null;
  return (typeof value === 'bigint' ? Number.isSafeInteger : Number.isFinite)(Number(value))
    ? Number(value)
    : String(value);
}
