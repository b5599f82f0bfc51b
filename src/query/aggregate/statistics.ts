/**
 * Calls, errors and durations of services and operations, and the names of attributes. No block is opened for whole minutes:
 * they come from the rows and summaries of index windows. A repeated export counts twice.
 */
import { coarseBucketOf, fineBucketEnd } from '../../common/duration-buckets.ts';
import { type CountedDurations, DurationSum } from '../../common/duration-quantile.ts';
import { limits } from '../../common/limits.ts';
import { hasAddress } from '../../otlp/address-keys.ts';
import { tellingAddress } from '../../otlp/called-address.ts';
import { type Labels, manyValues } from '../../store/blocks/block-summary.ts';
import { valueTypes } from '../../store/blocks/canonical-value.ts';
import type { RowLabels, SpanRow, SpanRows } from '../../store/blocks/span-rows.ts';
import type { SummarisedBlock, WindowSummary } from '../../store/index/window-summary.ts';
import { spanKinds } from '../language/query-words.ts';
import { minuteMs, stepAt, type TimeSteps } from '../scan/time-steps.ts';

const errorStatus = 2;
const server = 2;
const consumer = 5;
const rowsPerStep = 256;
const nsPerUs = 1_000;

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
  readonly fineDurations: (CountedDurations | null)[];
}

/** Which spans are counted together. */
export interface Grouping {
  readonly by: 'service' | 'operation' | 'call' | 'version' | 'address';
  /** The service that counts; null: all. */
  readonly service: string | null;
  /** Only spans of these kinds count; absent: all. */
  readonly kinds?: ReadonlySet<number>;
  /** Spans of any labels can be those of services with very long names; false: nobody asks about these. */
  readonly hasLongNames?: boolean;
  /** The series of spans with these labels; null: they do not count. */
  readonly seriesOf: (labels: RowLabels) => SeriesOf | null;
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

/** The same, and apart by what the calls went to: see `tellingAddress`. */
export const byCall = (service: string): Grouping => ({
  by: 'call',
  service,
  seriesOf: ({ service: own, operation: name, kind, to }) =>
    own === service ? { name, kind: kindName(kind), to: tellingAddress(name, to), isCall: true } : null,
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
  readonly fineDurations: (DurationSum | null)[];
}

/** A series in one window. */
interface FoundSeries {
  readonly series: SeriesOf;
  calls: number;
  /** null: there are too many others. */
  open: OpenSeries | null;
}

interface FoundInWindow {
  readonly byName: ReadonlyMap<string, FoundSeries>;
  /** By the number in the window, if a row has it. null: such spans do not count. */
  readonly byNumber: readonly (FoundSeries | null | undefined)[];
}

/** Sums up calls, errors and durations. Windows are added newest first. */
export class CallRates {
  readonly #steps: TimeSteps;
  readonly #grouping: Grouping;
  readonly #seriesMax: number;
  readonly #series = new Map<string, OpenSeries>();
  #hasMore = false;

  constructor(steps: TimeSteps, grouping: Grouping) {
    this.#steps = steps;
    this.#grouping = grouping;
    const { statisticsSeriesMax, statisticsCellsMax } = limits;
    this.#seriesMax =
      steps.count === 1
        ? limits.listedSeriesMax
        : Math.min(statisticsSeriesMax, Math.ceil(statisticsCellsMax / steps.count));
  }

  /** There are more series than those, or spans whose labels are not known. */
  get hasMore(): boolean {
    return this.#hasMore;
  }

  /** Those of all series. */
  get calls(): number {
    return sumOf([...this.#series.values()].map(({ calls }) => sumOf(calls)));
  }

  /** Those with the most calls first. */
  get series(): CallSeries[] {
    return [...this.#series.values()]
      .map((series) => ({ series, calls: sumOf(series.calls) }))
      .toSorted((one, other) => other.calls - one.calls || compareNames(one.series, other.series))
      .map(({ series: { fineDurations, ...series } }) => ({
        ...series,
        durations: fineDurations.map(doublingBuckets),
        fineDurations,
      }));
  }

  /** Some spans cannot be counted. */
  noteMore(): void {
    this.#hasMore = true;
  }

  /** Adds the rows whose minute `counts`, but for those without labels. Returns whether there are any. A job that can pause. */
  *add({ labels, rows }: SpanRows, counts: (minute: number) => boolean): Generator<void, boolean, void> {
    let isNamed = true;
    const countsToo = (row: SpanRow): boolean => {
      if (!counts(row.minute)) return false;
      const hasLabels = (labels[row.series] ?? null) !== null;
      isNamed &&= hasLabels;
      return hasLabels;
    };
    const found = yield* this.#finding({ labels, rows }, countsToo);
    // If there are too many series, those with the most calls in the newest window stay.
    for (const [key, one] of [...found.byName].toSorted(([, a], [, b]) => b.calls - a.calls))
      one.open = this.#seriesFor(key, one.series);
    let seen = 0;
    for (const row of rows) {
      seen += 1;
      if (seen % rowsPerStep === 0) yield;
      const series = found.byNumber[row.series]?.open ?? null;
      if (series !== null && counts(row.minute)) this.#count(series, row, labels[row.series]?.status === errorStatus);
    }
    return !isNamed;
  }

  *#finding({ labels, rows }: SpanRows, counts: (row: SpanRow) => boolean): Generator<void, FoundInWindow, void> {
    const byName = new Map<string, FoundSeries>();
    const byNumber: (FoundSeries | null | undefined)[] = [];
    let seen = 0;
    for (const row of rows) {
      seen += 1;
      if (seen % rowsPerStep === 0) yield;
      if (!counts(row)) continue;
      let one = byNumber[row.series];
      if (one === undefined) byNumber[row.series] = one = this.#foundWith(labels[row.series] as RowLabels, byName);
      if (one !== null) one.calls += spansOf(row);
    }
    return { byName, byNumber };
  }

  /** The series of spans with these labels. null: they do not count. */
  #foundWith(labels: RowLabels, found: Map<string, FoundSeries>): FoundSeries | null {
    const series = this.#grouping.seriesOf(labels);
    if (series !== null && this.#isNameless(labels)) this.#hasMore = true;
    else if (series !== null) {
      const key = `${series.kind}\0${series.to}\0${series.name}`;
      const one = found.get(key) ?? { series, calls: 0, open: null };
      found.set(key, one);
      return series.isCall ? one : null;
    }
    return null;
  }

  /** The service of such spans is known, but not their operations, versions and addresses. */
  #isNameless({ isOthers }: RowLabels): boolean {
    return isOthers && this.#grouping.by !== 'service';
  }

  #seriesFor(key: string, { isCall: _isCall, ...names }: SeriesOf): OpenSeries | null {
    const known = this.#series.get(key);
    if (known !== undefined) return known;
    if (this.#series.size >= this.#seriesMax) {
      this.#hasMore = true;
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

  #count({ calls, errors, fineDurations }: OpenSeries, row: SpanRow, hasFailed: boolean): void {
    const step = stepAt(this.#steps, row.minute * minuteMs);
    const spans = spansOf(row);
    calls[step] = (calls[step] as number) + spans;
    if (hasFailed) errors[step] = (errors[step] as number) + spans;
    (fineDurations[step] ??= new DurationSum()).add(durationsOf(row));
  }
}

export function durationsOf({ longestUs, buckets, counts }: SpanRow): CountedDurations {
  // Below 16 us, the end of the bucket says it better than a whole number of microseconds.
  const longestNs = Math.min(longestUs * nsPerUs, fineBucketEnd(buckets.at(-1) ?? 0));
  return { longestNs, buckets, counts };
}

/** How many spans the row has. */
export const spansOf = ({ counts }: SpanRow): number => sumOf(counts);

/** The same in buckets that double: see `CallSeries.durations`. */
function doublingBuckets(durations: CountedDurations | null): number[] {
  const doubling: number[] = [];
  if (durations === null) return doubling;
  const { buckets, counts } = durations;
  for (let at = 0; at < buckets.length; at += 1)
    addTo(doubling, coarseBucketOf(buckets[at] as number), counts[at] as number);
  return doubling;
}

/** Adds to a bucket. The list ends with the last bucket that is not zero. */
export function addTo(buckets: number[], bucket: number, count: number): void {
  while (buckets.length <= bucket) buckets.push(0);
  buckets[bucket] = (buckets[bucket] as number) + count;
}

export function sumOf(counts: ArrayLike<number>): number {
  let sum = 0;
  // `for of` makes an object for each number, and a week has millions of them.
  for (let at = 0; at < counts.length; at += 1) sum += counts[at] as number;
  return sum;
}

type SeriesNames = Pick<CallSeries, 'name' | 'kind' | 'to'>;

/** By name, in the order of the characters' codes. */
function compareNames(one: SeriesNames, other: SeriesNames): number {
  const [a, b] = [one, other].map(({ name, kind, to }) => `${name}\0${kind}\0${to}`) as [string, string];
  return a < b ? -1 : a > b ? 1 : 0;
}

export interface NamedAttribute {
  readonly name: string;
  /** Some of: text, integer, double, bool, other. */
  readonly types: readonly string[];
}

/** The names of all attributes, and the types of their values. */
export class AttributeNames {
  readonly #types = new Map<string, number>();
  /** There may be names that are not known. */
  hasMore = false;

  /** Notes the names in the blocks that are meant. A job that can pause. */
  *adding(
    { names, blocks, isWhole }: WindowSummary,
    isMeant: (block: SummarisedBlock) => boolean = () => true,
  ): Generator<void, void, void> {
    const flags = new Map<number, number>();
    for (const block of blocks) {
      yield;
      if (!isMeant(block)) continue;
      for (const [at, name] of block.names.entries())
        flags.set(name, (flags.get(name) ?? 0) | (block.nameFlags[at] as number));
      if (isWhole && block.hasMoreNames) this.hasMore = true;
    }
    for (const [name, types] of flags) this.note(names[name] as string, types & ~manyValues);
  }

  /** `types`: bits of `valueTypes`. */
  note(name: string, types: number): void {
    const known = this.#types.get(name);
    if (known === undefined && this.#types.size >= limits.statisticsSeriesMax) this.hasMore = true;
    else this.#types.set(name, (known ?? 0) | types);
  }

  get attributes(): NamedAttribute[] {
    return [...this.#types].map(([name, types]) => ({ name, types: typeNames(types) })).toSorted(compareNames);
  }
}

/** The types of values, as they are listed. */
export const typeOrder: readonly string[] = Object.keys(valueTypes);

function typeNames(types: number): string[] {
  return Object.entries(valueTypes).flatMap(([name, bit]) => ((types & bit) === 0 ? [] : [name]));
}
