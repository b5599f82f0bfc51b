/** How the statistics of several cells become one. Each export went whole to one cell, so counts of spans add up. */
import {
  type CountedDurations,
  fromDoublingBuckets,
  joinedDurations,
  scaledDurations,
} from '../../common/duration-quantile.ts';
import type { Counted, MapEdge } from '../../common/http-answers.ts';
import type { Sample } from '../../query/scan/block-sample.ts';
import type { NamedCondition } from '../../query/aggregate/named-conditions.ts';
import { addTo, type CallSeries, sumOf, typeOrder } from '../../query/aggregate/statistics.ts';
import { countedOnce, mayBeTwice } from '../../query/aggregate/repeated-spans.ts';
import type { CountedOverTime } from '../../query/aggregate/step-sum.ts';
import { busiest, keyOf as keyOfCalls } from '../../query/aggregate/usual-durations.ts';
import type { JoinedAnswer } from '../../service/statistics-answers.ts';
import type { TraceReads } from '../../service/trace-store.ts';

type NodeStatistics = TraceReads['statistics'];
type AnswerOf<Name extends keyof NodeStatistics> = Awaited<ReturnType<NodeStatistics[Name]>>['answer'];

export type Rates = AnswerOf<'callRates'>;
export type Usual = AnswerOf<'usual'>;
export type Attributes = AnswerOf<'attributes'>;
export type Values = AnswerOf<'attributeValues'>;

export interface Conditions {
  readonly conditions: readonly NamedCondition[];
  readonly sample?: Sample;
  readonly more?: true;
}

export interface Histogram extends CountedOverTime {
  /** ns. */
  readonly searchedTo: string | null;
  /** Nodes before version 0.4.0 do not say it. */
  readonly counted?: Counted;
  readonly sample?: Sample;
}

export const moreIn = (answers: readonly { readonly more?: true }[]): { readonly more?: true } =>
  answers.some(({ more }) => more === true) ? { more: true } : {};

export const summarisedIn = (answers: readonly { readonly summarisedFrom: number | null }[]): number | null =>
  latest(answers.map(({ summarisedFrom }) => summarisedFrom));

const sampleIn = (answers: readonly { readonly sample: Sample }[]): Sample => ({
  blocks: sumOf(answers.map(({ sample }) => sample.blocks)),
  of: sumOf(answers.map(({ sample }) => sample.of)),
});

/** A cell without a sample has looked at everything, and says nothing of its blocks. */
function sampleInSome(answers: readonly { readonly sample?: Sample }[]): { readonly sample?: Sample } {
  const sampled = answers.flatMap(({ sample }) => (sample === undefined ? [] : [{ sample }]));
  return sampled.length === 0 ? {} : { sample: sampleIn(sampled) };
}

/** null: none of the answers has such a time. */
function latest(times: readonly (number | null)[]): number | null {
  const known = times.filter((time) => time !== null);
  return known.length === 0 ? null : Math.max(...known);
}

export const added = (one: readonly number[], other: readonly number[]): number[] => {
  const sum = [...one];
  for (const [at, count] of other.entries()) addTo(sum, at, count);
  return sum;
};

const addedSteps = (one: readonly (readonly number[])[], other: readonly (readonly number[])[]): number[][] =>
  one.map((step, at) => added(step, other[at] ?? []));

const addedSeries = (one: CallSeries, other: CallSeries): CallSeries => ({
  ...one,
  calls: added(one.calls, other.calls),
  errors: added(one.errors, other.errors),
  durations: addedSteps(one.durations, other.durations),
  fineDurations: one.fineDurations.map((step, at) => addedDurations(step, other.fineDurations[at] ?? null)),
});

const addedDurations = (one: CountedDurations | null, other: CountedDurations | null): CountedDurations | null =>
  one === null || other === null ? (one ?? other) : joinedDurations([one, other]);

/** Nodes before version 0.4.0 have only buckets that double. */
const withFineDurations = (
  series: Omit<CallSeries, 'fineDurations'> & Partial<Pick<CallSeries, 'fineDurations'>>,
): CallSeries => ({ ...series, fineDurations: series.fineDurations ?? series.durations.map(fromDoublingBuckets) });

const withFineEdge = (edge: Omit<MapEdge, 'fineDurations'> & Partial<MapEdge>): MapEdge => ({
  ...edge,
  fineDurations: edge.fineDurations ?? joinedDurations([fromDoublingBuckets(edge.durations)]),
});

/** One item for each key, in the order in which the keys come. */
export function joined<Item>(
  answers: readonly (readonly Item[])[],
  keyOf: (item: Item) => string,
  add: (one: Item, other: Item) => Item,
): Item[] {
  const found = new Map<string, Item>();
  for (const item of answers.flat()) {
    const key = keyOf(item);
    const known = found.get(key);
    found.set(key, known === undefined ? item : add(known, item));
  }
  return [...found.values()];
}

const byName = (one: string, other: string): number => (one < other ? -1 : one > other ? 1 : 0);

/** The series with the most calls first. */
export function joinRates(answers: readonly Omit<Rates, 'fromMs' | 'stepMs'>[]): Omit<Rates, 'fromMs' | 'stepMs'> {
  const keyOf = ({ name, kind, to }: CallSeries): string => `${name}\0${kind}\0${to}`;
  const series = joined(
    answers.map((answer) => answer.series.map(withFineDurations)),
    keyOf,
    addedSeries,
  );
  const calls = new Map(series.map((one) => [one, sumOf(one.calls)]));
  const callsOf = (one: CallSeries): number => calls.get(one) ?? 0;
  return {
    series: series.toSorted((one, other) => callsOf(other) - callsOf(one) || byName(keyOf(one), keyOf(other))),
    counted: countedOnce(sumOf([...calls.values()]), sumOf(answers.map(mayBeTwice))),
    summarisedFrom: summarisedIn(answers),
    ...moreIn(answers),
  };
}

/** All cells were asked for the same time. */
export function joinUsual(answers: readonly Usual[]): Omit<Usual, 'fromMs' | 'toMs'> {
  const operations = joined(
    answers.map((answer) => answer.operations),
    keyOfCalls,
    (one, other) => ({
      ...one,
      calls: one.calls + other.calls,
      fineDurations: joinedDurations([one.fineDurations, other.fineDurations]),
    }),
  );
  const listed = busiest(operations);
  const all = joinedDurations(answers.map((answer) => answer.all));
  return {
    operations: listed,
    all,
    counted: countedOnce(sumOf(Array.from(all.counts)), sumOf(answers.map(mayBeTwice))),
    summarisedFrom: summarisedIn(answers),
    ...(listed.length < operations.length ? { more: true } : moreIn(answers)),
  };
}

const inOrder = (types: ReadonlySet<string>): string[] =>
  [...types].toSorted((one, other) => typeOrder.indexOf(one) - typeOrder.indexOf(other));

export function joinAttributes(answers: readonly Attributes[]): Attributes {
  const attributes = joined(
    answers.map((answer) => answer.attributes),
    ({ name }) => name,
    (one, other) => ({ ...one, types: inOrder(new Set([...one.types, ...other.types])) }),
  );
  const ordered = attributes.toSorted((one, other) => byName(one.name, other.name));
  const sampled = answers.filter((answer) => 'sample' in answer);
  const summarised = answers.filter((answer) => 'summarisedFrom' in answer);
  return sampled.length > 0
    ? { attributes: ordered, sample: sampleIn(sampled), ...moreIn(answers) }
    : { attributes: ordered, summarisedFrom: summarisedIn(summarised), ...moreIn(answers) };
}

/** The most frequent values first. */
export function joinValues(answers: readonly Values[], limit: number): Values {
  const values = joined(
    answers.map((answer) => answer.values),
    ({ value }) => value,
    (one, other) => ({
      value: one.value,
      count: one.count + other.count,
      firstMs: Math.min(one.firstMs, other.firstMs),
      lastMs: Math.max(one.lastMs, other.lastMs),
    }),
  ).toSorted((one, other) => other.count - one.count || byName(one.value, other.value));
  return {
    values: values.slice(0, limit),
    sample: sampleIn(answers),
    ...(values.length > limit ? { more: true } : moreIn(answers)),
  };
}

/** Exact ones first, and then in the order that the cells have. */
export function joinConditions(answers: readonly Conditions[], limit: number): Conditions {
  const placed = answers.map(({ conditions }) => conditions.map((one, place) => ({ ...one, place })));
  const found = joined(
    placed,
    ({ condition }) => condition,
    (one, other) => ({ ...one, place: Math.min(one.place, other.place) }),
  ).toSorted((one, other) => Number(other.isExact) - Number(one.isExact) || one.place - other.place);
  return {
    conditions: found.slice(0, limit).map(({ condition, isExact }) => ({ condition, isExact })),
    ...sampleInSome(answers),
    ...(found.length > limit ? { more: true } : moreIn(answers)),
  };
}

/** Limits add up. A larger part of the spans says more about the share. */
export function joinCounted(answers: readonly Pick<Histogram, 'counts' | 'counted' | 'sample'>[]): Counted {
  const cells = answers.map(({ counts, sample, counted = shareIn(sample) }) => {
    const spans = sumOf(counts);
    const limits = typeof counted === 'object' && 'atLeast' in counted ? counted : { atLeast: spans, atMost: spans };
    return { spans, share: typeof counted === 'object' && 'share' in counted ? counted.share : 1, ...limits };
  });
  const spans = sumOf(cells.map((cell) => cell.spans));
  const shares = cells.map(({ share }) => share);
  if (shares.some((share) => share < 1))
    return { share: spans === 0 ? Math.min(...shares) : sumOf(cells.map((cell) => cell.spans * cell.share)) / spans };
  const [atLeast, atMost] = [sumOf(cells.map((cell) => cell.atLeast)), sumOf(cells.map((cell) => cell.atMost))];
  return answers.every(({ counted = 'all' }) => counted === 'all') ? 'all' : { atLeast, atMost };
}

const shareIn = (sample: Sample | undefined): Counted =>
  sample === undefined ? 'all' : { share: sample.blocks / Math.max(1, sample.of) };

export function joinHistograms([first, ...others]: readonly [Histogram, ...Histogram[]]): Histogram & {
  readonly counted: Counted;
} {
  const sum = others.reduce<CountedOverTime>(
    (one, other) => ({
      counts: added(one.counts, other.counts),
      errors: added(one.errors, other.errors),
      durations: addedSteps(one.durations, other.durations),
      errorDurations: addedSteps(one.errorDurations, other.errorDurations),
    }),
    first,
  );
  const { counts, errors, durations, errorDurations } = sum;
  const all = [first, ...others];
  const times = all.flatMap(({ searchedTo }) => (searchedTo === null ? [] : BigInt(searchedTo)));
  const searchedTo = times.reduce<bigint | null>((one, other) => (one === null || other > one ? other : one), null);
  return {
    ...{ counts, errors, durations, errorDurations },
    counted: joinCounted(all),
    searchedTo: searchedTo === null ? null : String(searchedTo),
    ...sampleInSome(all),
  };
}

/**
 * The likelihood that two spans of a trace are in the same cell, if chance chose the cell of each export. `spans`: how many
 * spans each cell got in each step of time.
 */
export function togetherShare(spans: readonly (readonly number[])[]): number {
  let together = 0;
  let all = 0;
  for (const step of spans[0]?.keys() ?? []) {
    const counts = spans.map((cell) => cell[step] ?? 0);
    const sum = sumOf(counts);
    if (sum === 0) continue;
    all += sum;
    together += sumOf(counts.map((count) => count ** 2)) / sum;
  }
  return all === 0 ? 1 : together / all;
}

/**
 * A cell finds a call between two services only if it has the spans of both. The calls that it misses are estimated from `together`.
 * Calls to databases and message brokers need one span, so all are found.
 */
export function joinMaps(answers: readonly JoinedAnswer[], together: number): JoinedAnswer {
  const nodes = joined(
    answers.map((answer) => answer.nodes),
    ({ name }) => name,
    (one, other) => (one.kind === 'service' ? other : one),
  );
  const services = new Set(nodes.filter(({ kind }) => kind === 'service').map(({ name }) => name));
  const edges = joined(
    answers.map((answer) => answer.edges.map(withFineEdge)),
    ({ from, to }) => `${from}\0${to}`,
    (one, other) => ({
      ...one,
      calls: one.calls + other.calls,
      errors: one.errors + other.errors,
      durations: added(one.durations, other.durations),
      fineDurations: joinedDurations([one.fineDurations, other.fineDurations]),
    }),
  ).map((edge) => {
    const scale = services.has(edge.from) && services.has(edge.to) ? 1 / together : 1;
    const scaled = (count: number): number => Math.round(count * scale);
    return {
      ...edge,
      calls: scaled(edge.calls),
      errors: scaled(edge.errors),
      durations: edge.durations.map(scaled),
      fineDurations: scaledDurations(edge.fineDurations, scale),
      ...(scale === 1 ? {} : { about: true as const }),
    };
  });
  const times = answers.flatMap(({ firstMs }) => firstMs ?? []);
  return {
    nodes,
    edges: edges.toSorted((one, other) => other.calls - one.calls),
    sample: {
      spans: sumOf(answers.map(({ sample }) => sample.spans)),
      of: sumOf(answers.map(({ sample }) => sample.of)),
    },
    firstMs: times.length === 0 ? null : Math.min(...times),
  };
}
