/**
 * Groups the spans that match a query by a field or an attribute, and reports the counts, errors and durations of each
 * group.
 */
import {
  type DurationHistogram,
  HistogramAccumulator,
  mergeDurations,
  scaleHistogram,
} from '../../common/duration-histogram.ts';
import type { CountAccuracy } from '../../common/api-types.ts';
import { statusCode as statusCodes } from '../../otlp/constants.ts';
import { statusTag } from '../../otlp/span-fields.ts';
import { mergeProjections } from '../../store/segments/class-column.ts';
import { sumCounts, computeMaxSeries, addToCount } from '../counts.ts';
import { replacementCharacter } from '../filter/summary-predicates.ts';
import { MemoryBudget, type MemoryReservation, type QueryMemory } from '../budget/memory-budget.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import { type GroupKey, selectKeyRecords } from '../language/group-key.ts';
import type { TraceCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { toStepGrid } from '../time/step-grid.ts';
import type { TimeSteps } from '../time/time-steps.ts';
import { aggregate, type Aggregated, type AggregateRequest } from '../aggregators/aggregate.ts';
import {
  type Aggregation,
  type Aggregator,
  type Group,
  needsSpans,
  type SpanClass,
  type SpanSummary,
} from '../aggregators/aggregator.ts';
import {
  type SpanGroupValues,
  createGroupValueReader,
  type GroupValueReader,
  getLabelValue,
  isLabelIncomplete,
  listGroupScopeKeys,
} from '../values/group-values.ts';
import {
  addCounts,
  compareStrings,
  mergeByKey,
  mergeCountAccuracy,
  mergeMoreFlags,
  mergeSummarisedFrom,
  type RollupCoverage,
} from '../merge.ts';

export interface SpanSeries {
  /** The number of spans in each step. */
  readonly calls: readonly number[];
  readonly errors: readonly number[];
  /** One histogram for the whole time range. */
  readonly fineDurations: DurationHistogram;
}

export interface SpanGroup extends SpanSeries {
  readonly value: string;
}

export interface SpanGroups {
  /** In descending order of size. */
  readonly groups: readonly SpanGroup[];
  /** The spans that have the attribute but are in none of the listed groups, or null if there are none. */
  readonly others: SpanSeries | null;
  /** The spans that lack the attribute, or null if there are none. */
  readonly without: SpanSeries | null;
  /** Whether the counts of a group may be too low. */
  readonly hasMore: boolean;
}

export interface GroupRequest {
  readonly key: GroupKey;
  readonly steps: TimeSteps;
  /** Maximum number of groups to list. */
  readonly limit: number;
  /** By default, the aggregator has a budget of its own. */
  readonly memory?: QueryMemory;
}

/** Beyond this many distinct values, a first scan only finds the largest groups, and a second one summarizes them. */
const maxSummarizedValues = 20_000;
/** The size of an entry in the span counts, without its characters. */
const countEntryBytes = 80;

export interface SpanGroupsResult extends RollupCoverage, Omit<SpanGroups, 'hasMore'> {
  readonly counted: CountAccuracy;
}

export const groupAggregation: Aggregation<GroupRequest, SpanGroups, SpanGroupsResult> = {
  create: (request) => new GroupAggregator(request),
  merge: (results, { limit }) => mergeGroups(results, limit),
};

export function groupSpans(
  view: ReadView,
  query: TraceCondition,
  groupRequest: GroupRequest,
): Promise<Aggregated<SpanGroups>> {
  const { key, steps } = groupRequest;
  const request: AggregateRequest = {
    condition: getPrimarySpanCondition(query),
    grid: toStepGrid(steps),
    steps,
    ...(!('field' in key) && { source: 'spans', visitedRecords: selectKeyRecords([key]) }),
  };
  return aggregate(view, request, () => groupAggregation.create({ ...groupRequest, memory: view.memory }));
}

/** Accumulates the counts of one group. The steps are stored sparsely, because most groups have few spans. */
class SeriesAccumulator {
  spanCount = 0;
  readonly #calls = new Map<number, number>();
  #errors: Map<number, number> | null = null;
  readonly #durations = new HistogramAccumulator();

  add(step: number, spans: SpanSummary, isError: boolean): void {
    this.spanCount += spans.count;
    addToCount(this.#calls, step, spans.count);
    if (isError) addToCount((this.#errors ??= new Map<number, number>()), step, spans.count);
    this.#durations.add(spans);
  }

  merge(other: SeriesAccumulator): void {
    this.spanCount += other.spanCount;
    this.#durations.add(other.#durations);
    for (const [step, spanCount] of other.#calls) addToCount(this.#calls, step, spanCount);
    for (const [step, spanCount] of other.#errors ?? [])
      addToCount((this.#errors ??= new Map<number, number>()), step, spanCount);
  }

  toSeries(stepCount: number): SpanSeries {
    const toStepCounts = (counts: ReadonlyMap<number, number> | null): number[] =>
      Array.from({ length: stepCount }, (_, step) => counts?.get(step) ?? 0);
    const fineDurations = scaleHistogram(this.#durations, 1);
    return { calls: toStepCounts(this.#calls), errors: toStepCounts(this.#errors), fineDurations };
  }
}

interface ValueGroup extends Group {
  readonly values: SpanGroupValues;
  /** Identifies the set of values. */
  readonly valueKey: string;
  readonly isError: boolean;
  /** Whether the values come from a label that lacks them, or has only their start. */
  readonly isIncomplete: boolean;
}

/** The outcome of a first scan that met too many values. */
interface LargestValues {
  readonly values: ReadonlySet<string>;
  /** Whether even the counts by which they were chosen may have been too low. */
  readonly isApproximate: boolean;
}

const byDescendingSize = ([a, countA]: [string, number], [b, countB]: [string, number]): number =>
  countB - countA || compareStrings(a, b);

/** Returns the `limit` largest groups, largest first, without sorting all groups. */
function selectLargest(counts: ReadonlyMap<string, number>, limit: number): [string, number][] {
  let largest: [string, number][] = [];
  let smallestKept: [string, number] | undefined;
  for (const entry of counts) {
    if (smallestKept !== undefined && byDescendingSize(entry, smallestKept) > 0) continue;
    if (largest.push(entry) < 2 * limit) continue;
    largest = largest.toSorted(byDescendingSize).slice(0, limit);
    smallestKept = largest.at(-1);
  }
  return largest.toSorted(byDescendingSize).slice(0, limit);
}

class GroupAggregator implements Aggregator<SpanGroups, ValueGroup> {
  readonly projection;
  readonly scopeKeys;
  readonly measure = 'durations';
  spanCount = 0;
  readonly #request: GroupRequest;
  readonly #reader: GroupValueReader;
  /** If present, all other values count as `others`. */
  readonly #listed: LargestValues | null;
  /** One entry per distinct set of values. A span usually has one value, but an array can give it several. */
  readonly #valueSets = new Map<string, { readonly values: readonly string[]; readonly sum: SeriesAccumulator }>();
  readonly #otherSpans = new SeriesAccumulator();
  readonly #spansWithoutAttribute = new SeriesAccumulator();
  /** The number of spans per value. Null as long as `#valueSets` has all of them. */
  #spanCounts: Map<string, number> | null = null;
  readonly #reservation: MemoryReservation;
  #countBytes = 0;
  #hasDroppedCounts = false;
  #hasIncompleteLabels = false;

  constructor(request: GroupRequest, listed: LargestValues | null = null) {
    this.#request = request;
    this.#listed = listed;
    this.#reservation = (request.memory ?? new MemoryBudget().open()).reserve();
    this.#reader = createGroupValueReader(request.key);
    this.scopeKeys = listGroupScopeKeys(request.key);
    this.projection = mergeProjections([this.#reader.projection, { fieldTags: [statusTag] }]);
  }

  classify(spans: SpanClass): ValueGroup | typeof needsSpans {
    if (spans.kind === 'span') {
      const { scope, bytes, fields } = spans;
      return this.#createGroup(this.#reader.read(scope, bytes, fields), fields.statusCode, false);
    }
    const [{ key }, { labels }] = [this.#request, spans];
    if (labels === null || !('field' in key)) return needsSpans;
    const value = getLabelValue(key.field, labels);
    return this.#createGroup(value === null ? [] : [value], labels.status, isLabelIncomplete(key.field, labels));
  }

  #createGroup(spanValues: SpanGroupValues, statusCode: number, isIncomplete: boolean): ValueGroup {
    const listed = this.#listed?.values;
    const values = listed === undefined ? spanValues : (spanValues?.filter((value) => listed.has(value)) ?? null);
    // No value contains the replacement character (see group-values.ts), so it can separate them.
    const valueKey =
      values?.length === 1 ? (values[0] as string) : (values?.toSorted().join(replacementCharacter) ?? '');
    const isError = statusCode === statusCodes.error;
    const flags = (values === null ? 0 : values.length === 0 ? 1 : 2) + (isError ? 3 : 0);
    return { key: `${flags}${isIncomplete ? '?' : ' '}${valueKey}`, values, valueKey, isError, isIncomplete };
  }

  add(group: ValueGroup, step: number, spans: SpanSummary): void {
    this.spanCount += spans.count;
    this.#hasIncompleteLabels ||= group.isIncomplete;
    this.#getAccumulator(group).add(step, spans, group.isError);
    if (this.#spanCounts !== null) this.#countValues(this.#spanCounts, group.values ?? [], spans.count);
  }

  #getAccumulator({ values, valueKey }: ValueGroup): SeriesAccumulator {
    if (values === null) return this.#spansWithoutAttribute;
    if (values.length === 0) return this.#otherSpans;
    let entry = this.#valueSets.get(valueKey);
    if (entry !== undefined) return entry.sum;
    if (this.#valueSets.size >= maxSummarizedValues) this.#evictSmallGroups();
    this.#valueSets.set(valueKey, (entry = { values, sum: new SeriesAccumulator() }));
    return entry.sum;
  }

  /** Drops the smallest counts when memory runs out. Twice as many as it keeps are always allowed, to amortize that. */
  #countValues(counts: Map<string, number>, values: readonly string[], spanCount: number): void {
    for (const value of values) {
      if (!counts.has(value)) this.#countBytes += countEntryBytes + value.length;
      addToCount(counts, value, spanCount);
    }
    if (counts.size <= 2 * maxSummarizedValues || this.#reservation.tryResize(this.#countBytes)) return;
    this.#countBytes = 0;
    this.#hasDroppedCounts = true;
    this.#spanCounts = new Map(selectLargest(counts, maxSummarizedValues));
  }

  #sumValueSets(): Map<string, number> {
    const spanCounts = new Map<string, number>();
    for (const { values, sum } of this.#valueSets.values())
      for (const value of values) addToCount(spanCounts, value, sum.spanCount);
    return spanCounts;
  }

  refine(): GroupAggregator | null {
    if (this.#hasIncompleteLabels) return new GroupAggregator(this.#request);
    if (this.#spanCounts === null || this.#listed !== null) return null;
    const values = new Set(selectLargest(this.#spanCounts, this.#request.limit).map(([value]) => value));
    return new GroupAggregator(this.#request, { values, isApproximate: this.#hasDroppedCounts });
  }

  /** Folds the smaller half of the groups into `others`. */
  #evictSmallGroups(): void {
    this.#spanCounts ??= this.#sumValueSets();
    const entries = [...this.#valueSets].toSorted(([, a], [, b]) => a.sum.spanCount - b.sum.spanCount);
    for (const [key, { sum }] of entries.slice(0, maxSummarizedValues / 2)) {
      this.#otherSpans.merge(sum);
      this.#valueSets.delete(key);
    }
  }

  /** A span with several values counts toward each of them, and toward `others` only if none of them is listed. */
  result(): SpanGroups {
    const { steps, limit } = this.#request;
    const listedGroups = new Map(
      selectLargest(this.#sumValueSets(), limit).map(([value]) => [value, new SeriesAccumulator()]),
    );
    const others = new SeriesAccumulator();
    others.merge(this.#otherSpans);
    for (const { values, sum } of this.#valueSets.values()) {
      for (const value of values) listedGroups.get(value)?.merge(sum);
      if (!values.some((value) => listedGroups.has(value))) others.merge(sum);
    }
    const toOptionalSeries = (sum: SeriesAccumulator): SpanSeries | null =>
      sum.spanCount === 0 ? null : sum.toSeries(steps.count);
    return {
      groups: Array.from(listedGroups, ([value, sum]) => ({ value, ...sum.toSeries(steps.count) })),
      others: toOptionalSeries(others),
      without: toOptionalSeries(this.#spansWithoutAttribute),
      hasMore: this.#hasIncompleteLabels || this.#spanCounts !== null || this.#listed?.isApproximate === true,
    };
  }
}

/** Drops the other fields of a cell's response, such as a query that lists only that cell's values. */
const pickCounts = ({ calls, errors, fineDurations }: SpanSeries): SpanSeries => ({ calls, errors, fineDurations });

const addSeries = <Series extends SpanSeries>(a: Series, b: SpanSeries): Series => ({
  ...a,
  calls: addCounts(a.calls, b.calls),
  errors: addCounts(a.errors, b.errors),
  fineDurations: mergeDurations([a.fineDurations, b.fineDurations]),
});

const sumSeries = (list: readonly SpanSeries[]): SpanSeries | null =>
  list.length === 0 ? null : list.map(pickCounts).reduce((a, b) => addSeries(a, b));

/**
 * Merges the groups of several cells. Each result should list as many groups as its cell allows. A span with several
 * values counts in `others` once for each value that `limit` cuts off.
 */
function mergeGroups(results: readonly SpanGroupsResult[], limit: number): SpanGroupsResult {
  const cellGroups = results.flatMap(({ groups }) =>
    groups.map((group) => ({ value: group.value, ...pickCounts(group) })),
  );
  const mergedGroups = mergeByKey(cellGroups, ({ value }) => value, addSeries)
    .map((group) => ({ group, spans: sumCounts(group.calls) }))
    .toSorted((a, b) => b.spans - a.spans || compareStrings(a.group.value, b.group.value))
    .map(({ group }) => group);
  // A cell that truncated its list may have unlisted spans of a value that another cell lists.
  const isTruncated = results.some(({ groups }) => groups.length >= computeMaxSeries(groups[0]?.calls.length ?? 1));
  return {
    groups: mergedGroups.slice(0, limit),
    others: sumSeries([...mergedGroups.slice(limit), ...results.flatMap(({ others }) => others ?? [])]),
    without: sumSeries(results.flatMap(({ without }) => without ?? [])),
    counted: mergeCountAccuracy(
      results.map(({ groups, others, without, counted }) => ({
        counts: [...groups, others, without].map((series) => sumCounts(series?.calls ?? [])),
        counted,
      })),
    ),
    summarisedFrom: mergeSummarisedFrom(results),
    ...mergeMoreFlags(results, isTruncated),
  };
}
