/** Call rates: the calls, errors and durations of services and operations over time. A resent span counts twice. */
import { toCoarseBucket } from '../../common/duration-buckets.ts';
import {
  type DurationHistogram,
  HistogramAccumulator,
  fromPowerOfTwoBuckets,
  joinedDurations,
} from '../../common/duration-histogram.ts';
import type { CountAccuracy } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { minuteMs } from '../../common/units.ts';
import { hasAddress } from '../../otlp/address-keys.ts';
import { getDistinguishingAddress } from '../../otlp/peer-address.ts';
import { statusCode } from '../../otlp/constants.ts';
import type { Labels } from '../../store/blocks/block-summary.ts';
import type { RollupLabels, Rollup, Rollups } from '../../store/blocks/rollups.ts';
import { addToBucket, toDurationHistogram, countRollupSpans, sumCounts } from '../counts.ts';
import { isLongService } from '../language/long-service.ts';
import { spanKinds } from '../language/keywords.ts';
import { everySpan, type SpanCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { findStepIndex, type TimeSteps } from '../scan/time-steps.ts';
import { aggregate, type Aggregated, type Aggregator } from './aggregate.ts';
import {
  addBucketCounts,
  addCounts,
  compareStrings,
  mergeByKey,
  mergeMore,
  mergeSummarisedFrom,
  type Summarised,
} from './merge.ts';
import { countedOnce, mayBeTwice } from './repeated-spans.ts';

const server = 2;
const consumer = 5;
const rowsPerStep = 256;

const kindName = (kind: number): string => spanKinds[kind] ?? 'unknown';

/** How many spans a series had in each step, and how long they took. */
export interface CallSeries {
  readonly name: string;
  /** Of an operation or an address: the kind of its spans. */
  readonly kind?: string;
  /** What was called. Only if addresses are told apart. */
  readonly to?: string;
  readonly calls: number[];
  readonly errors: number[];
  /** For each step: `[k]` counts durations in (2^(k-1), 2^k] ns, and `[0]` those up to 1 ns. Zeros at the end are left out. */
  readonly durations: number[][];
  /** The same, more finely, with the longest call. null: there was none in this step. */
  readonly fineDurations: (DurationHistogram | null)[];
}

/** Which spans are counted together. */
export interface Grouping {
  readonly by: 'service' | 'operation' | 'call' | 'version' | 'address';
  /** The service that counts; null: all. */
  readonly service: string | null;
  /** Only spans of these kinds count; absent: all. */
  readonly kinds?: ReadonlySet<number>;
  /** The series of spans with these labels; null: they do not count. */
  readonly seriesOf: (labels: RollupLabels) => SeriesOf | null;
}

/** The series that spans with some labels belong to. */
export interface SeriesOf {
  readonly name: string;
  readonly kind?: string;
  readonly to?: string;
  /** Otherwise the series is listed, but the spans do not count. */
  readonly isCall: boolean;
}

/**
 * One series for each service. Its calls are the spans with which work came in: those of kind server or consumer, and
 * those without a parent. Other spans are steps of that work.
 */
export const byService: Grouping = { by: 'service', service: null, seriesOf: seriesOfService };

function seriesOfService({ service, kind, isRoot }: Labels): SeriesOf {
  return { name: service, isCall: kind === server || kind === consumer || isRoot };
}

/** One series for each operation of a service and each kind of span. All spans are calls. */
export const byOperation = (service: string): Grouping => ({
  by: 'operation',
  service,
  seriesOf: (labels) =>
    labels.service === service ? { name: labels.operation, kind: kindName(labels.kind), isCall: true } : null,
});

/** The same, and apart by what the calls went to: see `getDistinguishingAddress`. */
export const byCall = (service: string): Grouping => ({
  by: 'call',
  service,
  seriesOf: ({ service: own, operation: name, kind, to }) =>
    own === service ? { name, kind: kindName(kind), to: getDistinguishingAddress(name, to), isCall: true } : null,
});

/** The service as one series: see `byService`. */
export const inAll = (service: string): Grouping => ({
  by: 'service',
  service,
  seriesOf: (labels) => (labels.service === service ? seriesOfService(labels) : null),
});

/** One series for each `service.version` of a service. All spans are calls. */
export const byVersion = (service: string): Grouping => ({
  by: 'version',
  service,
  seriesOf: (labels) => (labels.service === service ? { name: labels.version, isCall: true } : null),
});

/**
 * One series for each service and each address that it called, or got messages from; and one for the calls that it served. A
 * service with other spans alone has a series without calls.
 */
export const byAddress: Grouping = {
  by: 'address',
  service: null,
  seriesOf: ({ service, kind, to }) =>
    kind === server || hasAddress(kind)
      ? { name: service, kind: kindName(kind), to, isCall: true }
      : { name: service, kind: 'internal', to: '', isCall: false },
};

/** A series while its calls are added up. */
interface OpenSeries extends Omit<CallSeries, 'durations'> {
  readonly fineDurations: (HistogramAccumulator | null)[];
}

/** A series in one window. */
interface FoundSeries {
  readonly series: SeriesOf;
  calls: number;
  /** null: there are too many others. */
  open: OpenSeries | null;
}

export interface CallRatesAnswer extends Summarised {
  readonly fromMs: number;
  readonly stepMs: number;
  readonly series: readonly CallSeries[];
  readonly counted: CountAccuracy;
}

interface CallSeriesList {
  /** In descending order of calls. */
  readonly series: CallSeries[];
  /** There are more series, or spans whose labels are unknown. */
  readonly hasMore: boolean;
}

export function countCalls(view: ReadView, steps: TimeSteps, grouping: Grouping): Promise<Aggregated<CallSeriesList>> {
  const { service } = grouping;
  const condition: SpanCondition =
    service === null ? everySpan : { kind: 'service', test: { kind: 'equals', text: service } };
  return aggregate(view, { condition, time: steps.time, steps }, () => new CallRates(steps, grouping));
}

class CallRates implements Aggregator<CallSeriesList> {
  readonly #steps: TimeSteps;
  readonly #grouping: Grouping;
  readonly #seriesMax: number;
  readonly #series = new Map<string, OpenSeries>();
  /** By series number in the current batch. Null for spans that do not count. */
  #batch: (FoundSeries | null | undefined)[] = [];
  spans = 0;
  hasMore = false;
  readonly addUnlabeled?: () => void;

  constructor(steps: TimeSteps, grouping: Grouping) {
    this.#steps = steps;
    this.#grouping = grouping;
    const { statisticsSeriesMax, statisticsCellsMax } = limits;
    this.#seriesMax =
      steps.count === 1
        ? limits.listedSeriesMax
        : Math.min(statisticsSeriesMax, Math.ceil(statisticsCellsMax / steps.count));
    // Unlabeled spans cannot belong to a service with a short name, so they need no scan.
    if (grouping.service !== null && !isLongService(grouping.service)) this.addUnlabeled = () => undefined;
  }

  selects(labels: RollupLabels | null): boolean {
    return labels !== null && !this.#isNameless(labels) && this.#grouping.seriesOf(labels)?.isCall === true;
  }

  /** Admits the busiest series first. Batches arrive newest first, so the limit keeps the series that are busy now. */
  *beginRollups({ labels, rows }: Rollups, isCounted: (minute: number) => boolean): Generator<void, void, void> {
    const byName = new Map<string, FoundSeries>();
    const batch: (FoundSeries | null | undefined)[] = [];
    let visited = 0;
    for (const row of rows) {
      visited += 1;
      if (visited % rowsPerStep === 0) yield;
      const rowLabels = labels[row.series] ?? null;
      if (rowLabels === null || !isCounted(row.minute)) continue;
      let found = batch[row.series];
      if (found === undefined) batch[row.series] = found = this.#foundWith(rowLabels, byName);
      if (found !== null) found.calls += countRollupSpans(row);
    }
    for (const [key, found] of [...byName].toSorted(([, a], [, b]) => b.calls - a.calls))
      found.open = this.#seriesFor(key, found.series);
    this.#batch = batch;
  }

  addRollup({ status }: RollupLabels, row: Rollup): void {
    const series = this.#batch[row.series]?.open ?? null;
    if (series === null) return;
    const { calls, errors, fineDurations } = series;
    const step = findStepIndex(this.#steps, row.minute * minuteMs);
    const spans = countRollupSpans(row);
    this.spans += spans;
    calls[step] = (calls[step] as number) + spans;
    if (status === statusCode.error) errors[step] = (errors[step] as number) + spans;
    (fineDurations[step] ??= new HistogramAccumulator()).add(toDurationHistogram(row));
  }

  result(): CallSeriesList {
    const series = sortByCalls([...this.#series.values()]).map(({ fineDurations, ...counts }) => ({
      ...counts,
      durations: fineDurations.map(doublingBuckets),
      fineDurations,
    }));
    return { series, hasMore: this.hasMore };
  }

  /** The series of spans with these labels. null: they do not count. */
  #foundWith(labels: RollupLabels, found: Map<string, FoundSeries>): FoundSeries | null {
    const series = this.#grouping.seriesOf(labels);
    if (series !== null && this.#isNameless(labels)) this.hasMore = true;
    else if (series !== null) {
      const key = `${series.kind}\0${series.to}\0${series.name}`;
      const one = found.get(key) ?? { series, calls: 0, open: null };
      found.set(key, one);
      return series.isCall ? one : null;
    }
    return null;
  }

  /** The service of such spans is known, but not their operations, versions and addresses. */
  #isNameless({ isOthers }: RollupLabels): boolean {
    return isOthers && this.#grouping.by !== 'service';
  }

  #seriesFor(key: string, { isCall: _isCall, ...names }: SeriesOf): OpenSeries | null {
    const known = this.#series.get(key);
    if (known !== undefined) return known;
    if (this.#series.size >= this.#seriesMax) {
      this.hasMore = true;
      return null;
    }
    const forEach = <Value>(value: () => Value): Value[] => Array.from({ length: this.#steps.count }, value);
    const series: OpenSeries = {
      ...names,
      calls: forEach(() => 0),
      errors: forEach(() => 0),
      fineDurations: forEach(() => null),
    };
    this.#series.set(key, series);
    return series;
  }
}

/** The same in buckets that double: see `CallSeries.durations`. */
function doublingBuckets(durations: DurationHistogram | null): number[] {
  const doubling: number[] = [];
  if (durations === null) return doubling;
  const { buckets, counts } = durations;
  for (let at = 0; at < buckets.length; at += 1)
    addToBucket(doubling, toCoarseBucket(buckets[at] as number), counts[at] as number);
  return doubling;
}

const toSeriesKey = ({ name, kind, to }: Pick<CallSeries, 'name' | 'kind' | 'to'>): string => `${name}\0${kind}\0${to}`;

/** Sorts by descending calls, then by name. */
const sortByCalls = <Series extends Omit<CallSeries, 'durations'>>(all: readonly Series[]): Series[] =>
  all
    .map((series) => ({ series, calls: sumCounts(series.calls) }))
    .toSorted((a, b) => b.calls - a.calls || compareStrings(toSeriesKey(a.series), toSeriesKey(b.series)))
    .map(({ series }) => series);

type CellRates = Omit<CallRatesAnswer, 'fromMs' | 'stepMs'>;

export function mergeRates(results: readonly CellRates[]): CellRates {
  const series = mergeByKey(
    results.flatMap((result) => result.series.map(withFineDurations)),
    toSeriesKey,
    (a, b) => ({
      ...a,
      calls: addCounts(a.calls, b.calls),
      errors: addCounts(a.errors, b.errors),
      durations: addBucketCounts(a.durations, b.durations),
      fineDurations: a.fineDurations.map((durations, step) => {
        const other = b.fineDurations[step] ?? null;
        return durations === null || other === null ? (durations ?? other) : joinedDurations([durations, other]);
      }),
    }),
  );
  return {
    series: sortByCalls(series),
    counted: countedOnce(sumCounts(series.map(({ calls }) => sumCounts(calls))), sumCounts(results.map(mayBeTwice))),
    summarisedFrom: mergeSummarisedFrom(results),
    ...mergeMore(results),
  };
}

/** Nodes before version 0.4.0 report only power-of-two buckets. */
const withFineDurations = (series: Omit<CallSeries, 'fineDurations'> & Partial<CallSeries>): CallSeries => ({
  ...series,
  fineDurations: series.fineDurations ?? series.durations.map(fromPowerOfTwoBuckets),
});
