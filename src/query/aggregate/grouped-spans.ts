/**
 * The spans that match a query, by the values of a field or an attribute: how many there were over time, how many failed, and
 * how long they took.
 */
import {
  type DurationHistogram,
  HistogramAccumulator,
  joinedDurations,
  scaleHistogram,
  toSingleValueHistogram,
} from '../../common/duration-histogram.ts';
import type { CountAccuracy } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { minuteMs, nsPerMs } from '../../common/units.ts';
import { statusCode as statusCodes } from '../../otlp/constants.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import type { RollupLabels, Rollup } from '../../store/blocks/rollups.ts';
import { toDurationHistogram, countRollupSpans, sumCounts } from '../counts.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { GroupKey } from '../language/group-key.ts';
import type { TraceCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { findStepIndex, type TimeSteps } from '../scan/time-steps.ts';
import { aggregate, type Aggregated, type Aggregator } from './aggregate.ts';
import { type GroupTexts, groupValues, type GroupValues, namesOfOthers, textOfLabels } from './group-values.ts';
import {
  addCounts,
  compareStrings,
  mergeByKey,
  mergeCounted,
  mergeMore,
  mergeSummarisedFrom,
  type Summarised,
} from './merge.ts';

export interface SpanSeries {
  /** One number for each step. */
  readonly calls: readonly number[];
  readonly errors: readonly number[];
  /** Those of the whole time. */
  readonly fineDurations: DurationHistogram;
}

export interface SpanGroup extends SpanSeries {
  readonly value: string;
}

export interface SpanGroups {
  /** The largest first. */
  readonly groups: readonly SpanGroup[];
  /** Spans that are in none of them, but have the attribute. null: there are none. */
  readonly others: SpanSeries | null;
  /** Spans without the attribute. */
  readonly without: SpanSeries | null;
  /** A group can have more spans than it says. */
  readonly hasMore: boolean;
}

export interface Grouped {
  readonly key: GroupKey;
  readonly steps: TimeSteps;
  /** Groups that are listed. */
  readonly limit: number;
}

/** Different values that are counted. If there are more, those with the fewest spans are no longer told apart. */
const valuesMax = 20_000;

/** Groups in one answer with so many steps. */
export const groupsMax = (steps: number): number =>
  Math.min(limits.statisticsSeriesMax, Math.ceil(limits.statisticsCellsMax / steps));

export interface SpanGroupsAnswer extends Summarised, Omit<SpanGroups, 'hasMore'> {
  readonly counted: CountAccuracy;
}

/** See `aggregate`. */
export function groupedSpans(view: ReadView, query: TraceCondition, grouped: Grouped): Promise<Aggregated<SpanGroups>> {
  const { key, steps } = grouped;
  const request = { condition: getPrimarySpanCondition(query), time: steps.time, steps, needsSpans: !('field' in key) };
  return aggregate(view, request, () => new GroupSums(grouped));
}

interface SpansAlike {
  readonly step: number;
  readonly durations: DurationHistogram;
  readonly isError: boolean;
  readonly spans: number;
}

/** Most values have few spans, so only what is there takes space. */
class SeriesSum {
  spans = 0;
  readonly #calls = new Map<number, number>();
  readonly #errors = new Map<number, number>();
  readonly #durations = new HistogramAccumulator();

  add({ step, durations, isError, spans }: SpansAlike): void {
    this.spans += spans;
    addTo(this.#calls, step, spans);
    if (isError) addTo(this.#errors, step, spans);
    this.#durations.add(durations);
  }

  join(other: SeriesSum): void {
    this.spans += other.spans;
    this.#durations.add(other.#durations);
    for (const [step, spans] of other.#calls) addTo(this.#calls, step, spans);
    for (const [step, spans] of other.#errors) addTo(this.#errors, step, spans);
  }

  series(steps: number, scale: number): SpanSeries {
    const scaled = (spans = 0): number => Math.round(spans * scale);
    const overTime = (counts: ReadonlyMap<number, number>): number[] =>
      Array.from({ length: steps }, (_, step) => scaled(counts.get(step)));
    const fineDurations = scaleHistogram(this.#durations, scale);
    return { calls: overTime(this.#calls), errors: overTime(this.#errors), fineDurations };
  }
}

function addTo(counts: Map<number, number>, at: number, spans: number): void {
  counts.set(at, (counts.get(at) ?? 0) + spans);
}

export class GroupSums implements Aggregator<SpanGroups> {
  readonly #grouped: Grouped;
  readonly #values: GroupValues;
  /** Spans with one value. */
  readonly #single = new Map<string, SeriesSum>();
  /** Spans with several, by all of them. */
  readonly #several = new Map<string, { readonly texts: readonly string[]; readonly sum: SeriesSum }>();
  readonly #others = new SeriesSum();
  readonly #without = new SeriesSum();
  hasMore = false;
  spans = 0;

  constructor(grouped: Grouped) {
    this.#grouped = grouped;
    this.#values = groupValues(grouped.key);
  }

  addRollup(labels: RollupLabels, row: Rollup): void {
    const { key, steps } = this.#grouped;
    if (!('field' in key)) return;
    if (labels.isOthers && namesOfOthers.has(key.field)) this.hasMore = true;
    const text = textOfLabels(key.field, labels);
    this.#add(text === null ? [] : [text], {
      step: findStepIndex(steps, row.minute * minuteMs),
      durations: toDurationHistogram(row),
      isError: labels.status === statusCodes.error,
      spans: countRollupSpans(row),
    });
  }

  addSpan(scope: Scope, bytes: Buffer, fields: SpanFields): void {
    const { startNs, durationNs, statusCode } = fields;
    this.#add(this.#values.ofSpan(scope, bytes, fields), {
      step: findStepIndex(this.#grouped.steps, Number(startNs / nsPerMs)),
      durations: toSingleValueHistogram(durationNs),
      isError: statusCode === statusCodes.error,
      spans: 1,
    });
  }

  #add(texts: GroupTexts, spans: SpansAlike): void {
    if (spans.step < 0) return;
    this.spans += spans.spans;
    this.#sumOf(texts).add(spans);
  }

  #sumOf(texts: GroupTexts): SeriesSum {
    if (texts === null) return this.#without;
    const [text] = texts;
    if (text === undefined) return this.#others;
    if (this.#single.size + this.#several.size >= valuesMax) this.#forgetSmall();
    if (texts.length === 1) {
      let single = this.#single.get(text);
      if (single === undefined) this.#single.set(text, (single = new SeriesSum()));
      return single;
    }
    const ordered = texts.toSorted();
    const id = JSON.stringify(ordered);
    let several = this.#several.get(id);
    if (several === undefined) this.#several.set(id, (several = { texts: ordered, sum: new SeriesSum() }));
    return several.sum;
  }

  /** Those with the fewest spans, half of all, become others. */
  #forgetSmall(): void {
    this.hasMore = true;
    const all = [
      ...Array.from(this.#single, ([id, sum]) => ({ sum, forget: () => this.#single.delete(id) })),
      ...Array.from(this.#several, ([id, { sum }]) => ({ sum, forget: () => this.#several.delete(id) })),
    ].toSorted((one, other) => one.sum.spans - other.sum.spans);
    for (const { sum, forget } of all.slice(0, valuesMax / 2)) {
      this.#others.join(sum);
      forget();
    }
  }

  /** All spans of each value. */
  #byText(): ReadonlyMap<string, SeriesSum> {
    const sums = new Map(this.#single);
    const joined = new Set<string>();
    for (const { texts, sum } of this.#several.values())
      for (const text of texts) {
        if (!joined.has(text)) {
          const alone = sums.get(text);
          sums.set(text, new SeriesSum());
          if (alone !== undefined) sums.get(text)?.join(alone);
          joined.add(text);
        }
        sums.get(text)?.join(sum);
      }
    return sums;
  }

  result(scale: number): SpanGroups {
    const { steps, limit } = this.#grouped;
    const sums = this.#byText();
    const listed = [...sums]
      .toSorted(([one, { spans: a }], [other, { spans: b }]) => b - a || (one < other ? -1 : 1))
      .slice(0, limit);
    const names = new Set(listed.map(([text]) => text));
    const others = new SeriesSum();
    others.join(this.#others);
    for (const [text, sum] of this.#single) if (!names.has(text)) others.join(sum);
    for (const { texts, sum } of this.#several.values()) if (!texts.some((text) => names.has(text))) others.join(sum);
    const seriesIn = (sum: SeriesSum): SpanSeries | null => (sum.spans === 0 ? null : sum.series(steps.count, scale));
    return {
      groups: listed.map(([value, sum]) => ({ value, ...sum.series(steps.count, scale) })),
      others: seriesIn(others),
      without: seriesIn(this.#without),
      hasMore: this.hasMore,
    };
  }
}

/** Drops the other fields of a cell's response, such as a query that names only that cell's values. */
const pickCounts = ({ calls, errors, fineDurations }: SpanSeries): SpanSeries => ({ calls, errors, fineDurations });

const addSeries = <Series extends SpanSeries>(a: Series, b: SpanSeries): Series => ({
  ...a,
  calls: addCounts(a.calls, b.calls),
  errors: addCounts(a.errors, b.errors),
  fineDurations: joinedDurations([a.fineDurations, b.fineDurations]),
});

const sumSeries = (all: readonly SpanSeries[]): SpanSeries | null =>
  all.length === 0 ? null : all.map(pickCounts).reduce((a, b) => addSeries(a, b));

/**
 * Each result should list as many groups as its cell allows. A span with several values counts in `others` once for each
 * value that `limit` cuts off.
 */
export function mergeGroups(results: readonly SpanGroupsAnswer[], limit: number): SpanGroupsAnswer {
  const cellGroups = results.flatMap(({ groups }) =>
    groups.map((group) => ({ value: group.value, ...pickCounts(group) })),
  );
  const merged = mergeByKey(cellGroups, ({ value }) => value, addSeries)
    .map((group) => ({ group, spans: sumCounts(group.calls) }))
    .toSorted((a, b) => b.spans - a.spans || compareStrings(a.group.value, b.group.value))
    .map(({ group }) => group);
  // A cell that truncated its list may have unlisted spans of a value that another cell lists.
  const isTruncated = results.some(({ groups }) => groups.length >= groupsMax(groups[0]?.calls.length ?? 1));
  return {
    groups: merged.slice(0, limit),
    others: sumSeries([...merged.slice(limit), ...results.flatMap(({ others }) => others ?? [])]),
    without: sumSeries(results.flatMap(({ without }) => without ?? [])),
    counted: mergeCounted(
      results.map(({ groups, counted }) => ({ counts: groups.map(({ calls }) => sumCounts(calls)), counted })),
    ),
    summarisedFrom: mergeSummarisedFrom(results),
    ...mergeMore(results, isTruncated),
  };
}
