/** Ranks the groups of a `MeasureTable`, and computes the values and series of the top ones, the rest and the total. */
import type {
  AggregateGroup,
  AggregateResponse,
  AggregateRow,
  MeasureValue,
  UnsearchedRange,
} from '../../../common/aggregate-response.ts';
import { formatMeasure, getMeasureUnit } from '../../../common/measures.ts';
import { nsPerMs } from '../../../common/units.ts';
import { formatKeyQuery, formatOthersQuery } from '../../language/group-query.ts';
import { listStepStartsMs } from '../../time/step-grid.ts';
import type { GroupKeyValues } from '../group-keys.ts';
import { buildCountRows, type ReportRow } from './count-rows.ts';
import { GroupRanking, type MeasureRequest } from './group-ranking.ts';
import { buildHeatmap } from './heatmap.ts';
import { createMeasureReader, getNumberSummary, type MeasureReader } from './measure-reader.ts';
import type { MeasureTable } from '../measure-table.ts';
import type { ExactNumber } from '../../accumulators/number-summary.ts';
import type { QuantileSketch } from '../../accumulators/quantile-sketch.ts';
import { rankGroups } from './rank-groups.ts';
import { type Bundle, type ReducedTable, reduceTable } from './reduced-table.ts';
import { Tally, tallyBytesPerYield } from '../../accumulators/tally.ts';

export interface MeasureResult extends Omit<AggregateResponse, 'counted' | 'isComplete' | 'notSearched' | 'warnings'> {
  readonly groups: readonly (AggregateGroup & ReportRow)[];
  readonly others: ReportRow | null;
}

type Job<Result> = Generator<void, Result, void>;

/** The sum of some rows. */
interface Section {
  readonly total: Tally;
  readonly steps: readonly Tally[];
}

/** Sets the exact distinct counts of the sum of one list of tallies, given the position of that list. */
type CountSetter = (sum: Tally, list: number) => Tally;

export class MeasureReport {
  readonly #table: MeasureTable;
  readonly #request: MeasureRequest;
  readonly #readers: readonly MeasureReader[];
  readonly #fromMs: number;
  readonly #toMs: number;
  /** The measures for which a reported value is not exact. A part can lose digits although the total does not. */
  readonly #approximateReaders = new Set<MeasureReader>();
  readonly #stepStartsMs: readonly number[];
  #bytesSinceYield = 0;

  constructor(table: MeasureTable, request: MeasureRequest) {
    this.#table = table;
    this.#request = request;
    this.#readers = request.measures.map((measure) => createMeasureReader(table.plan, measure));
    this.#stepStartsMs = listStepStartsMs(table.plan.grid);
    this.#fromMs = Number(request.time.fromNs / nsPerMs);
    this.#toMs = Math.max(this.#fromMs + 1, Number((request.time.toNs + nsPerMs - 1n) / nsPerMs));
  }

  /**
   * The table must have its steps. An empty step in `notSearched` has null values, because zero would be a claim. The
   * groups are those of `earlierRanking`, or else the top ones of the table.
   */
  *build(notSearched: readonly UnsearchedRange[], earlierRanking: GroupRanking | null): Job<MeasureResult> {
    const { traces, by = [], shape } = this.#request;
    const ranking = earlierRanking ?? (yield* rankGroups(this.#table, this.#request, new GroupRanking(this.#request)));
    const keys = ranking.listTopIds().map((id) => JSON.parse(id) as GroupKeyValues);
    const { groupCount } = ranking;
    if (shape === 'groups') {
      const rows = yield* buildCountRows(this.#table, keys);
      return { ...this.#describe(new Tally(this.#table.rows.layout)), ...rows, groupCount };
    }
    const reduced = yield* reduceTable(this.#table, keys);
    const listed = keys.map((key) => ({ key, bundles: [] as Bundle[] }));
    for (const bundle of reduced.bundles) for (const group of bundle.groups) listed[group]?.bundles.push(bundle);
    const top = listed.filter(({ bundles }) => bundles.length > 0);
    const otherRows = by.length === 0 ? [] : reduced.bundles.filter((bundle) => bundle.groups.length === 0);
    const sumSection = yield* this.#prepareSections(reduced, [
      ...top.map(({ bundles }) => bundles),
      otherRows,
      reduced.bundles,
    ]);
    // An export has no use for the queries of its many groups.
    const hasQueries = this.#table.plan.rowPartition === null;
    const groups: AggregateGroup[] = [];
    for (const [position, { key }] of top.entries())
      groups.push({
        key,
        ...(yield* this.#toRow(yield* sumSection(position), hasQueries ? this.#formatQuery(key) : null, notSearched)),
      });
    const othersQuery = hasQueries
      ? formatOthersQuery(
          traces,
          this.#table.plan.keys,
          top.map(({ key }) => key),
        )
      : null;
    const others =
      otherRows.length === 0 ? null : yield* this.#toRow(yield* sumSection(top.length), othersQuery, notSearched);
    const { total, steps } = yield* sumSection(top.length + 1);
    const totalRow = yield* this.#toRow({ total, steps }, this.#formatQuery([]), notSearched);
    const heatmap = yield* this.#buildHeatmap(total, steps);
    return { ...this.#describe(total), groups, others, total: totalRow, groupCount, ...heatmap };
  }

  /** Returns the fields that precede the rows. `total` gives the number of spans that lack each measure's value. */
  #describe(total: Tally): Omit<MeasureResult, 'groups' | 'others' | 'total' | 'groupCount'> {
    const { measures, by = [], stepMs = null, timeZone } = this.#request;
    const { kernel, address } = this.#table.rows;
    return {
      fromMs: Number(this.#table.plan.grid.originNs / nsPerMs),
      toMs: this.#toMs,
      stepMs,
      ...(timeZone !== undefined && { timeZone, ...(stepMs !== null && { stepStartsMs: this.#stepStartsMs }) }),
      by: by.map((name, position) => ({ name, missing: kernel.op.countSpans(address, position) })),
      measures: measures.map((measure, position) => {
        const reader = this.#readers[position] as MeasureReader;
        const [name, unit] = [formatMeasure(measure), getMeasureUnit(measure)];
        return { name, unit, isApproximate: this.#approximateReaders.has(reader), missing: reader.countMissing(total) };
      }),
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

  #formatQuery(values: GroupKeyValues): string | null {
    return formatKeyQuery(this.#request.traces, this.#table.plan.keys, values);
  }

  /** Counts the distinct values of all sections at once. Returns a job that sums one section, given its position. */
  *#prepareSections(
    reduced: ReducedTable,
    sections: readonly (readonly Bundle[])[],
  ): Job<(position: number) => Job<Section>> {
    const stepCount = this.#table.plan.grid.count;
    // Each section has a list for every step, followed by one with all its tallies.
    const lists: Tally[][] = [];
    for (const bundles of sections) {
      const talliesByStep = Array.from({ length: stepCount }, (): Tally[] => []);
      for (const bundle of bundles) for (const [step, tally] of bundle.talliesByStep) talliesByStep[step]?.push(tally);
      lists.push(...talliesByStep, this.#table.hasValues ? talliesByStep.flat() : []);
      yield;
    }
    const setCounts = yield* this.#countValues(reduced, lists);
    const sum = this.#sum.bind(this);
    return function* (position) {
      const [first, steps] = [position * (stepCount + 1), [] as Tally[]];
      for (let list = first; list < first + stepCount; list += 1)
        steps.push(setCounts(yield* sum(lists[list] as Tally[]), list));
      return { steps, total: setCounts(yield* sum(steps), first + stepCount) };
    };
  }

  *#countValues(reduced: ReducedTable, lists: readonly (readonly Tally[])[]): Job<CountSetter> {
    if (!this.#table.hasValues) return (sum) => sum;
    const counts = yield* reduced.countValues(lists);
    return (sum, list) => {
      for (const [position, sketch] of sum.distincts.entries()) sketch.exactCount = counts[position]?.[list] as number;
      return sum;
    };
  }

  *#toRow({ total, steps }: Section, query: string | null, notSearched: readonly UnsearchedRange[]): Job<AggregateRow> {
    const [startsMs, { stepMs = null }] = [this.#stepStartsMs, this.#request];
    const series = this.#readers.map((): MeasureValue[] => []);
    for (const [step, tally] of steps.entries()) {
      if (stepMs === null) break;
      if (this.#isYieldDue(tally)) yield;
      const [fromMs, toMs] = [Math.max(this.#fromMs, startsMs[step] as number), startsMs[step + 1] ?? this.#toMs];
      const stepValues = this.#readValues(tally, toMs - fromMs);
      // A log record without a span has values, although it does not count.
      const isEmpty = tally.spans === 0 && stepValues.every((value) => (value ?? 0) === 0);
      const isUnknown = isEmpty && notSearched.some((range) => range.fromMs < toMs && range.toMs > fromMs);
      for (const [position, value] of stepValues.entries()) series[position]?.push(isUnknown ? null : value);
    }
    const values = this.#readValues(total, this.#toMs - this.#fromMs);
    return { spans: total.spans, values, ...(stepMs !== null && { series }), query };
  }

  #readValues(tally: Tally, durationMs: number): MeasureValue[] {
    for (const reader of this.#readers) if (!reader.isExact(tally)) this.#approximateReaders.add(reader);
    return this.#readers.map(({ read }) => toMeasureValue(read(tally, durationMs / 1_000)));
  }

  /** The result may be one of the inputs. */
  *#sum(tallies: readonly Tally[]): Job<Tally> {
    const sum = tallies.length === 1 ? (tallies[0] as Tally) : new Tally(this.#table.rows.layout);
    for (const tally of tallies) {
      if (tally !== sum) sum.merge(tally.state);
      if (this.#isYieldDue(tally)) yield;
    }
    return sum;
  }

  #isYieldDue({ memoryBytes }: Tally): boolean {
    this.#bytesSinceYield += memoryBytes;
    if (this.#bytesSinceYield < tallyBytesPerYield) return false;
    this.#bytesSinceYield = 0;
    return true;
  }
}

/** JSON cannot hold a large integer, or a sum of doubles that has overflowed to an infinity. */
function toMeasureValue(value: ExactNumber | null): MeasureValue {
  if (value === null) return null;
  return (typeof value === 'bigint' ? Number.isSafeInteger : Number.isFinite)(Number(value))
    ? Number(value)
    : String(value);
}
