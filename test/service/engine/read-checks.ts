/**
 * Runs one random read of each kind, and compares it with the oracle. A result that claims to be exact must be equal to
 * the oracle's, and any other must have bounds that contain the truth.
 */
import { expect, vi } from 'vitest';
import { createSpanCounter } from '../../../src/api/tempo/span-counts.ts';
import type { CountAccuracy } from '../../../src/common/api-types.ts';
import { toFineBucket } from '../../../src/common/duration-buckets.ts';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { parseMeasure } from '../../../src/common/measures.ts';
import { minuteMs, nsPerMinute, nsPerMs } from '../../../src/common/units.ts';
import { kindTag } from '../../../src/otlp/span-fields.ts';
import { sumCounts } from '../../../src/query/counts.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import type { GroupField, GroupKey } from '../../../src/query/language/group-key.ts';
import {
  everySpan,
  type SpanCondition,
  type StringTest,
  type TraceCondition,
} from '../../../src/query/language/query.ts';
import type { MeasureRequest } from '../../../src/query/measure/report/group-ranking.ts';
import { MeasureTable } from '../../../src/query/measure/measure-table.ts';
import { createStepsWithin, type TimeSteps } from '../../../src/query/time/time-steps.ts';
import { groupSpans, type SpanSeries } from '../../../src/service/span-groups.ts';
import { type TimeRangeNs, toTimeRangeNs } from '../../../src/query/time/time-range.ts';
import { type BaseMetric, listBaseMetrics } from '../../../src/query/traceql/metrics.ts';
import { parseTraceql } from '../../../src/query/traceql/parse.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';
import { StatisticsService } from '../../../src/service/statistics.ts';
import type { NodeReadApi } from '../../../src/service/trace-store.ts';
import {
  getCalledAddress,
  getSpanDurationNs,
  getSpanService,
  getSpanVersion,
  listSpanAttributes,
  type NaiveSpan,
} from '../../query/naive-search.ts';
import { generateRelativeCondition, generateSpanCondition, generateTraceCondition } from '../../query/random-query.ts';
import type { SeededRandom } from '../../support/seeded-random.ts';
import {
  getStartNs,
  hasEvenKind,
  type JoinedSpan,
  listCounted,
  matchesStoredSpan,
  searchStoredSpans,
} from './naive-store.ts';
import { catchParallelLists, findValue, listKeyValues, listTexts, sumHundredths, toSumsByKey } from './naive-values.ts';
import { attributeKeys, nowNs, serviceNames, tenantNames, workloadMinutes, writerNames } from './random-workload.ts';

export interface Trial {
  readonly random: SeededRandom;
  readonly api: NodeReadApi;
  /** The spans that the client may see. */
  readonly spans: readonly JoinedSpan[];
  /** The spans from which queries take their values, including hidden and deleted ones. */
  readonly examples: readonly NaiveSpan[];
  /** Whether the background work has finished, so that every scan must be exact. */
  readonly isSettled: boolean;
  readonly description: string;
  /** Records something that the trial has exercised. */
  readonly cover: (feature: string) => void;
}

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);
const isError = ({ status }: NaiveSpan): boolean => status?.code === 2;
const getDurationNs = (span: NaiveSpan): number => Number(getSpanDurationNs(span));
const hasSeveralWriters = ({ writers }: JoinedSpan): boolean => writers.size > 1;
const isWithin = (span: NaiveSpan, { fromNs, toNs }: TimeRangeNs): boolean =>
  getStartNs(span) >= fromNs && getStartNs(span) <= toNs;
/** Returns the k for which a duration is in (2^(k-1), 2^k], or 0 if it is at most 1 ns. */
const toExponent = (ns: number): number => (ns <= 1 ? 0 : (ns - 1).toString(2).length);

const listConditions = (condition: SpanCondition): SpanCondition[] => [
  condition,
  ...('operands' in condition ? [condition.operands].flat().flatMap(listConditions) : []),
];

const readsWriter = (condition: SpanCondition): boolean =>
  listConditions(condition).some(({ kind }) => kind === 'writer');

const listTraceConditions = (query: TraceCondition): TraceCondition[] => [
  query,
  ...('operands' in query ? query.operands.flatMap(listTraceConditions) : []),
];

/** Mixes in the kinds of conditions that `generateSpanCondition` lacks. */
function pickCondition(trial: Trial, depth = 2): SpanCondition {
  const { random, examples } = trial;
  const pickTest = (names: readonly string[]): StringTest =>
    random.pickSkewed<StringTest>([
      { kind: 'equals', text: random.pick(names) },
      { kind: 'prefix', text: random.pick(names).slice(0, 2) },
      { kind: 'pattern', pattern: 'a.*t$' },
    ]);
  const pickOperand = (): SpanCondition => pickCondition(trial, depth - 1);
  switch (random.below(depth > 0 ? 18 : 12)) {
    case 0:
      return { kind: 'tenant', test: pickTest(tenantNames) };
    case 1:
      return { kind: 'tenant-set', tenants: new Set(tenantNames.filter(() => random.below(3) > 0)) };
    case 2:
      return { kind: 'writer', test: pickTest(writerNames) };
    case 3: {
      const operands = random.pick<SpanCondition>([everySpan, { kind: 'root' }]);
      const projection = random.below(2) === 0 && { projection: { fieldTags: [kindTag] } };
      return { kind: 'predicate', operands, passes: (_, __, fields) => hasEvenKind(fields), ...projection };
    }
    case 4:
      return generateRelativeCondition(random, random.pick(examples));
    case 12:
      return everySpan;
    case 13:
    case 14:
      return { kind: 'not', operands: pickOperand() };
    case 15:
    case 16:
    case 17: {
      const both = { kind: random.pick(['and', 'or'] as const), operands: [pickOperand(), pickOperand()] } as const;
      // Like a search, a join tests the writer of a span's first copy, and the oracle does not know which that is.
      const isJoin = listConditions(both).some(({ kind }) => kind === 'relative');
      return isJoin && readsWriter(both) ? both.operands[0] : both;
    }
    default:
      return generateSpanCondition(random, random.pick(examples), random.below(2));
  }
}

/** Each bound is a whole minute, or at or next to the start of a span. */
function pickTimeRange({ random, examples }: Trial): TimeRangeNs {
  const whole = { fromNs: nowNs - BigInt(workloadMinutes + 1) * nsPerMinute, toNs: nowNs + nsPerMinute - 1n };
  const pickBound = (): bigint =>
    random.below(2) === 0
      ? nowNs - BigInt(random.below(workloadMinutes)) * nsPerMinute
      : getStartNs(random.pick(examples)) + BigInt(random.between(-1, 1));
  const [a, b] = [pickBound(), pickBound()];
  if (a === b || random.below(2) === 0) return whole;
  return a < b ? { fromNs: a, toNs: b - 1n } : { fromNs: b, toNs: a - 1n };
}

const describeRead = ({ description }: Trial, read: string, { fromNs, toNs }: TimeRangeNs): string =>
  `${description}: ${read}, from ${fromNs} to ${toNs}`;

export async function checkSearch(trial: Trial): Promise<void> {
  const { random, api, spans, examples, cover } = trial;
  const { traceId } = random.pick(examples);
  const example = examples.filter((span) => span.traceId === traceId);
  const traces: TraceCondition =
    random.below(2) === 0 ? generateTraceCondition(random, example, 2) : { kind: 'some', spans: pickCondition(trial) };
  const [query, time] = [{ traces, lastMs: null }, pickTimeRange(trial)];
  // A search tests the writer of a span's first copy, and the oracle does not know the order of the log.
  const ambiguousSpans = 'spans' in traces && readsWriter(traces.spans) ? spans.filter(hasSeveralWriters) : [];
  const isComparable = (trace: { traceId: string }): boolean =>
    ambiguousSpans.every(({ span }) => span.traceId !== trace.traceId);
  const limit = ambiguousSpans.length > 0 ? 100 : random.pick([7, 100]);
  const request = { query, time, limit, timeBudgetMs: Infinity };
  const expected = searchStoredSpans(spans, traces, time)
    .filter(isComparable)
    .map(({ traceId: id }) => {
      const traceSpans = spans.filter(({ span }) => span.traceId === id);
      return [id, traceSpans.length, traceSpans.filter(({ span }) => isError(span)).length];
    });
  const found: unknown[] = [];
  let after: string | null = null;
  for (let pageCount = 0; pageCount === 0 || (after !== null && pageCount < 2); pageCount += 1) {
    const page = await api.searches.readPage({ ...request, after }, 'stale');
    found.push(...page.traces.filter(isComparable).map((summary) => [summary.traceId, summary.spans, summary.errors]));
    after = page.end.next;
  }
  expect(found, describeRead(trial, `search ${formatQuery(query)}`, time)).toEqual(expected.slice(0, 2 * limit));
  if (found.length === 0) return;
  for (const { kind } of listTraceConditions(traces)) cover(`trace condition ${kind}`);
  cover('search');
}

interface Selection {
  readonly condition: SpanCondition;
  readonly query: TraceCondition;
  readonly steps: TimeSteps;
  readonly matches: readonly NaiveSpan[];
  readonly label: string;
}

function pickSelection(trial: Trial, read: string): Selection {
  const condition = pickCondition(trial);
  const query = { kind: 'some', spans: condition } as const;
  const steps = createStepsWithin(pickTimeRange(trial), trial.random.pick([1, 5, 60]) * minuteMs);
  const matches = listCounted(trial.spans)
    .filter((stored) => isWithin(stored.span, steps.time) && matchesStoredSpan(stored, condition))
    .map(({ span }) => span);
  const label = describeRead(trial, `${read} of ${formatQuery({ traces: query, lastMs: null })}`, steps.time);
  return { condition, query, steps, matches, label };
}

function splitByStep(spans: readonly NaiveSpan[], { fromMs, stepMs, count }: TimeSteps): NaiveSpan[][] {
  // The last step includes its end.
  const byStep = Map.groupBy(spans, (span) =>
    Math.min(count - 1, Math.floor((Number(getStartNs(span) / nsPerMs) - fromMs) / stepMs)),
  );
  return Array.from({ length: count }, (_, step) => byStep.get(step) ?? []);
}

/** Returns whether the result claims to be exact. */
function checkAccuracy({ cover }: Trial, counted: CountAccuracy, { condition, matches, label }: Selection): boolean {
  if (counted === 'all') {
    if (matches.length > 0) for (const { kind } of listConditions(condition)) cover(`span condition ${kind}`);
    return true;
  }
  expect(counted.atLeast, label).toBeLessThanOrEqual(matches.length);
  expect(counted.atMost, label).toBeGreaterThanOrEqual(matches.length);
  cover('bounds');
  return false;
}

export async function checkHistogram(trial: Trial): Promise<void> {
  const selection = pickSelection(trial, 'histogram');
  const { query, steps, matches, label } = selection;
  const { result } = await trial.api.statistics.computeHistogram('stale', steps, query);
  expect(result.searchedTo, label).toBeNull();
  if (!checkAccuracy(trial, result.counted, selection)) return;
  const toBuckets = (spans: readonly NaiveSpan[]): number[] => {
    const exponents = spans.map((span) => toExponent(getDurationNs(span)));
    const length = Math.max(-1, ...exponents) + 1;
    return Array.from({ length }, (_, bucket) => exponents.filter((exponent) => exponent === bucket).length);
  };
  const [all, failed] = [splitByStep(matches, steps), splitByStep(matches.filter(isError), steps)];
  expect(result, label).toMatchObject({
    counts: all.map(({ length }) => length),
    errors: failed.map(({ length }) => length),
    durations: all.map(toBuckets),
    errorDurations: failed.map(toBuckets),
  });
  if (matches.length > 0) trial.cover('histogram');
}

const kindNames = ['unspecified', 'internal', 'server', 'client', 'producer', 'consumer'];
const statusNames = ['unset', 'ok', 'error'];

const fieldReaders: Readonly<Record<GroupField, (span: NaiveSpan) => string>> = {
  service: getSpanService,
  operation: ({ name = '' }) => name,
  version: getSpanVersion,
  to: getCalledAddress,
  kind: ({ kind = 0 }) => kindNames[kind] as string,
  status: ({ status }) => statusNames[status?.code ?? 0] as string,
};

/** Returns the distinct values of an attribute, wherever in the span it occurs. */
const listValues = (span: NaiveSpan, attributeKey: string): string[] => [
  ...new Set(listSpanAttributes(span).flatMap(({ key, value = {} }) => (key === attributeKey ? listTexts(value) : []))),
];

/** Returns the values with their spans, most frequent first. */
function rankValues(spans: readonly NaiveSpan[], readValues: (span: NaiveSpan) => string[]): [string, NaiveSpan[]][] {
  const pairs = spans.flatMap((span) => readValues(span).map((value) => ({ value, span })));
  return [...Map.groupBy(pairs, ({ value }) => value)]
    .map(([value, group]): [string, NaiveSpan[]] => [value, group.map(({ span }) => span)])
    .toSorted(([a, spansA], [b, spansB]) => spansB.length - spansA.length || (a < b ? -1 : 1));
}

async function checkGroups(trial: Trial): Promise<void> {
  const { random, api, isSettled, cover } = trial;
  const key: Exclude<GroupKey, { provenance: unknown }> =
    random.below(2) === 0
      ? { field: random.pick(Object.keys(fieldReaders) as GroupField[]) }
      : { attribute: random.pick(attributeKeys) };
  const selection = pickSelection(trial, `groups by ${JSON.stringify(key)}`);
  const { condition, query, steps, matches, label } = selection;
  const limit = random.pick([2, 100]);
  const { result } = await groupSpans(api, 'stale', { key, steps, limit }, query);
  expect(result.summarisedFrom, label).toBeNull();
  // Grouping by an attribute is always a scan. A test of the writer can match several copies of one span.
  if (isSettled && 'attribute' in key && !readsWriter(condition)) expect(result.counted, label).toBe('all');
  if (!checkAccuracy(trial, result.counted, selection)) return;

  const readValues = (span: NaiveSpan): string[] =>
    'field' in key ? [fieldReaders[key.field](span)] : listKeyValues(span, key.attribute);
  const summarize = (spans: readonly NaiveSpan[]): object | null => {
    const durationsNs = spans.map(getDurationNs);
    if (spans.length === 0) return null;
    return {
      calls: splitByStep(spans, steps).map(({ length }) => length),
      errors: splitByStep(spans.filter(isError), steps).map(({ length }) => length),
      buckets: durationsNs.map(toFineBucket).toSorted((a, b) => a - b),
      longestUs: Math.ceil(Math.max(...durationsNs) / 1_000),
    };
  };
  const normalize = ({ calls, errors, fineDurations: { buckets, counts, longestNs } }: SpanSeries): object => ({
    calls,
    errors,
    buckets: Array.from(buckets).flatMap((bucket, i) => Array.from({ length: counts[i] as number }, () => bucket)),
    longestUs: Math.ceil(longestNs / 1_000),
  });
  const listed = rankValues(matches, readValues).slice(0, limit);
  const listedSpans = new Set(listed.flatMap(([, spans]) => spans));
  expect(
    {
      groups: result.groups.map((group) => [group.value, normalize(group)]),
      others: result.others && normalize(result.others),
      without: result.without && normalize(result.without),
    },
    label,
  ).toEqual({
    groups: listed.map(([value, spans]) => [value, summarize(spans)]),
    others: summarize(matches.filter((span) => readValues(span).length > 0 && !listedSpans.has(span))),
    without: summarize(matches.filter((span) => readValues(span).length === 0)),
  });
  if (listed.length > 0) cover('groups');
}

async function checkAttributeValues(trial: Trial): Promise<void> {
  const { random, api, spans, cover } = trial;
  const { fromNs, toNs } = pickTimeRange(trial);
  const timeMs = { fromMs: Number(fromNs / nsPerMs), toMs: Number(toNs / nsPerMs) };
  const time = toTimeRangeNs(timeMs);
  const request = {
    key: random.pick(attributeKeys),
    service: random.below(3) === 0 ? random.pick(serviceNames) : null,
    prefix: random.pick(['', '', 'a', '1']),
    limit: random.pick([3, 100]),
  };
  const { result } = await api.statistics.listAttributeValues('stale', timeMs, request);
  const matches = listCounted(spans)
    .map(({ span }) => span)
    .filter((span) => isWithin(span, time) && (request.service === null || getSpanService(span) === request.service));
  const expected = rankValues(matches, (span) => listValues(span, request.key))
    .filter(([value]) => value.startsWith(request.prefix))
    .slice(0, request.limit);
  const label = describeRead(trial, `values ${JSON.stringify(request)}`, time);
  expect(result.sample.blocks, label).toBe(result.sample.of);
  expect(
    result.values.map(({ value, count }) => [value, count]),
    label,
  ).toEqual(expected.map(([value, { length }]) => [value, length]));
  if (expected.length > 0) cover('attribute values');
}

function readAmount(span: NaiveSpan): number | undefined {
  const { intValue, doubleValue } = findValue(span, 'amount') ?? {};
  return intValue === undefined && doubleValue === undefined ? undefined : Number(intValue ?? doubleValue);
}

const hasException = (owners: NaiveSpan['events'] = []): boolean =>
  owners.some((owner) => findValue(owner, 'exception.type')?.stringValue === 'Timeout');

const traceqlFilters: readonly (readonly [string, (span: NaiveSpan) => boolean])[] = [
  ['true', () => true],
  ['status = error', isError],
  ['kind != client', ({ kind }) => kind !== 3],
  ['name = "charge"', ({ name }) => name === 'charge'],
  ['resource.service.name = "cart"', (span) => getSpanService(span) === 'cart'],
  ['duration >= 1ms', (span) => getDurationNs(span) >= 1e6],
  ['span.amount > 0.25', (span) => (readAmount(span) ?? 0) > 0.25],
  ['span.amount * 2 < 1', (span) => 2 * (readAmount(span) ?? 1) < 1],
  ['span.user != nil', (span) => findValue(span, 'user') !== undefined],
  ['span.request.id =~ "[0-7].*"', (span) => /^[0-7]/.test(findValue(span, 'request.id')?.stringValue ?? '')],
  ['resource.zone = "eu"', ({ resource }) => findValue(resource, 'zone') !== undefined],
  ['instrumentation:name = "http"', ({ scope }) => scope.name === 'http'],
  ['event.exception.type = "Timeout"', ({ events }) => hasException(events)],
  ['event:name = "db.exception"', ({ events = [] }) => events.some(({ name }) => name === 'db.exception')],
  ['link.exception.type = "Timeout"', ({ links }) => hasException(links)],
];

const traceqlFields: readonly (readonly [string, (span: NaiveSpan) => string | undefined])[] = [
  ['name', fieldReaders.operation],
  ['kind', fieldReaders.kind],
  ['status', fieldReaders.status],
  ['resource.service.name', getSpanService],
  ['span.server.address', (span) => findValue(span, 'server.address')?.stringValue],
  ['resource.zone', ({ resource }) => findValue(resource, 'zone')?.stringValue],
];

/** Tempo's estimate: a logarithmic interpolation between the bounds of the non-empty power-of-two buckets. */
function estimateQuantileNs(durationsNs: readonly number[], quantile: number): number {
  const exponents = durationsNs.map(toExponent).toSorted((a, b) => a - b);
  const rank = Math.ceil(quantile * exponents.length);
  const exponent = exponents[rank - 1] as number;
  const [first, last] = [exponents.indexOf(exponent), exponents.lastIndexOf(exponent)];
  const previous = exponents[first - 1] || exponent - 1;
  return exponent === 0 ? 0 : 2 ** (previous + ((exponent - previous) * (rank - first)) / (last + 1 - first));
}

type TraceqlFunction = readonly [string, (span: NaiveSpan) => number | undefined, (values: number[]) => number];
const countOverTime: TraceqlFunction = ['count_over_time()', () => 1, sum];

const traceqlFunctions: readonly TraceqlFunction[] = [
  ...[countOverTime, countOverTime, countOverTime],
  ['sum_over_time(duration)', getDurationNs, (values) => sum(values) / 1e9],
  ['min_over_time(duration)', getDurationNs, (values) => Math.min(...values) / 1e9],
  ['max_over_time(duration)', getDurationNs, (values) => Math.max(...values) / 1e9],
  ['quantile_over_time(duration, 0.5)', getDurationNs, (values) => estimateQuantileNs(values, 0.5) / 1e9],
  ['quantile_over_time(duration, 0.9)', getDurationNs, (values) => estimateQuantileNs(values, 0.9) / 1e9],
  ['sum_over_time(span.amount)', readAmount, sum],
  ['min_over_time(span.amount)', readAmount, (values) => Math.min(...values)],
  ['max_over_time(span.amount)', readAmount, (values) => Math.max(...values)],
];

async function checkMetric(trial: Trial): Promise<void> {
  const { random, api, spans, isSettled, cover } = trial;
  const filters = Array.from({ length: random.between(1, 2) }, () => random.pickSkewed(traceqlFilters));
  const [operator, combine] = random.pick([
    [' && ', 'every'],
    [' || ', 'some'],
  ] as const);
  const fields = [...new Set(Array.from({ length: random.below(3) }, () => random.pick(traceqlFields)))];
  const [call, measure, reduce] = random.pick(traceqlFunctions);
  const grouping = fields.length === 0 ? '' : ` by (${fields.map(([name]) => name).join(', ')})`;
  const text = `{ ${filters.map(([filter]) => filter).join(operator)} } | ${call}${grouping}`;
  // Steps of whole minutes are aligned, as the rollups require.
  const stepNs = BigInt(random.pick([250, 15_000, 45_000, minuteMs, minuteMs, 5 * minuteMs])) * nsPerMs;
  const { fromNs, toNs } = pickTimeRange(trial);
  const afterNs = stepNs < nsPerMinute ? fromNs : fromNs - (fromNs % nsPerMinute);
  const count = Math.min(100, Number((toNs - afterNs) / stepNs) + 1);
  const grid = { afterNs, firstNs: afterNs + stepNs, stepNs, count };
  // Only a time range above this size uses the rollups.
  const { countedBytesMax } = limits;
  Object.assign(limits, { countedBytesMax: random.pick([0, countedBytesMax]) });
  const result = await createSpanCounter(api)(listBaseMetrics(parseTraceql(text))[0] as BaseMetric, () => grid).finally(
    () => Object.assign(limits, { countedBytesMax }),
  );

  // A sample covers (t - step, t] in a scan, and [t - step, t) in the rollups.
  const firstNs = result.isByMinute ? afterNs : afterNs + 1n;
  const time = { fromNs: firstNs, toNs: firstNs + BigInt(count) * stepNs - 1n };
  const label = describeRead(trial, `${text} with a step of ${stepNs} ns`, time);
  const matches = listCounted(spans)
    .map(({ span }) => span)
    .filter((span) => isWithin(span, time) && measure(span) !== undefined)
    // All tests on events must hold for the same event.
    .filter((span) =>
      [[], ...(span.events ?? []).map((event) => [event])].some((events) =>
        filters[combine](([, passes]) => passes({ ...span, events })),
      ),
    );
  const points = result.series.toTimeSeries(null).flatMap(({ labels, samples }) => {
    const values = fields.map(([name]) => labels.find((other) => other.name === name)?.value);
    return samples.map(({ atNs, value }): [string, number] => [JSON.stringify([values, `${atNs}`]), value]);
  });
  expect(result.wholeFromNs, label).toBeNull();
  const { repeated = 0 } = result;
  if (isSettled) expect(repeated, label).toBe(0);
  if (repeated > 0) {
    if (call !== countOverTime[0]) return;
    const total = sum(points.map(([, value]) => value));
    expect(total - repeated, label).toBeLessThanOrEqual(matches.length);
    expect(total, label).toBeGreaterThanOrEqual(matches.length);
    return;
  }
  const spansByPoint = Map.groupBy(matches, (span) => {
    const atNs = grid.firstNs + ((getStartNs(span) - firstNs) / stepNs) * stepNs;
    return JSON.stringify([fields.map(([, read]) => read(span)), `${atNs}`]);
  });
  // Counts and quantiles report an empty step as 0.
  const actual = points.filter(([point, value]) => value !== 0 || spansByPoint.has(point));
  expect(Object.fromEntries(actual), label).toEqual(
    Object.fromEntries(
      Array.from(spansByPoint, ([point, group]) => [point, expect.closeTo(reduce(group.map(measure) as number[]), 11)]),
    ),
  );
  if (matches.length > 0) cover(result.isByMinute ? 'metrics from rollups' : 'metrics');
}

async function checkMeasures(trial: Trial): Promise<void> {
  const key = trial.random.pick(attributeKeys);
  const selection = pickSelection(trial, `measures of ${key}`);
  const { query, steps, matches, label } = selection;
  const measures = ['errors', 'traces', 'max', `distinct("${key}")`].map(parseMeasure);
  const { result } = await measureSpans(trial.api, 'stale', {
    traces: query,
    time: steps.time,
    measures,
    by: ['service'],
  });
  expect(
    result.notSearched.filter(({ reason }) => reason === 'timeout'),
    label,
  ).toEqual([]);
  if (!checkAccuracy(trial, result.counted, selection)) return;
  expect(result.total, label).toMatchObject({
    spans: matches.length,
    values: [
      matches.filter(isError).length,
      new Set(matches.map(({ traceId }) => traceId)).size,
      matches.length === 0 ? null : Math.max(...matches.map(getDurationNs)),
      new Set(matches.flatMap((span) => listKeyValues(span, key))).size,
    ],
  });
}

async function checkAmounts(trial: Trial): Promise<void> {
  const key = trial.random.pick(attributeKeys);
  const selection = pickSelection(trial, `amounts by ${key}`);
  const { condition, query, steps, label } = selection;
  const request = { traces: query, time: steps.time, measures: [parseMeasure('sum(amount)')], by: [key], limit: 1_000 };
  const result = (await measureSpans(trial.api, 'stale', request).catch(catchParallelLists))?.result;
  const isAccurate = result === undefined ? trial.isSettled : checkAccuracy(trial, result.counted, selection);
  // The oracle does not know which copy of a span a test of the writer selects.
  if (!isAccurate || readsWriter(condition)) return;
  const spans = listCounted(trial.spans).filter(({ span }) => isWithin(span, steps.time));
  const expected = sumHundredths(spans, { amount: 'amount', key, condition });
  if (result === undefined) return expect(expected, label).toBeNull();
  // Only spans that match bound the number of copies.
  if (result.total.spans > 0 || trial.isSettled) expect(toSumsByKey(result), label).toEqual(expected);
  if ((expected?.size ?? 0) > 0) trial.cover('amounts');
}

/**
 * Runs a long aggregation whose tables have room for only `maxKeys` keys. The keys are made larger instead of the budget
 * smaller, because the tallies of this small workload outweigh them. Resolves with null if the query is refused.
 */
async function measureWithinKeys({ api }: Trial, request: MeasureRequest, maxKeys: number) {
  const keyBytes = Math.floor(limits.queryMemoryBytes / 2 / maxKeys);
  const passes = vi.spyOn(StatisticsService.prototype, 'tabulateSpans');
  const rowSizes = vi.spyOn(MeasureTable.prototype, 'tallyBytes', 'get').mockImplementation(function (
    this: MeasureTable,
  ) {
    return this.plan.selectedGroups === null ? this.rows.rowCount * keyBytes : this.rows.rowBytes;
  });
  const valueSizes = vi.spyOn(MeasureTable.prototype, 'valueBytes', 'get').mockImplementation(function (
    this: MeasureTable,
  ) {
    const { kernel, address } = this.rows;
    const counts = this.plan.distincts.map(
      (_, position) => kernel.op.countKeys(kernel.op.getDistinctValues(address, position)) - 1,
    );
    return this.hasValues ? sumCounts(counts) * keyBytes : 0;
  });
  try {
    const { result } = await api.runLong({ timeoutMs: 60 * minuteMs }, (reads) =>
      measureSpans(reads, 'stale', request),
    );
    return { result, passes: passes.mock.calls.map(([, query]) => query) };
  } catch (error) {
    if (error instanceof QuorateError && error.limit === 'queryPartitionsMax') return null;
    throw error;
  } finally {
    for (const spy of [passes, rowSizes, valueSizes]) spy.mockRestore();
  }
}

export async function checkPartitions(trial: Trial): Promise<void> {
  const { random, cover } = trial;
  const [key, groupKey, sortPosition] = [random.pick(attributeKeys), random.pick(attributeKeys), random.below(4)];
  const selection = pickSelection(trial, `partitions of ${key} by ${groupKey}, sorted by measure ${sortPosition},`);
  const { query, steps, matches, label } = selection;
  const measures = ['count', 'traces', 'max', `distinct("${key}")`].map(parseMeasure);
  const request = { traces: query, time: steps.time, measures, by: ['operation', `"${groupKey}"`], sortPosition };
  const stepMs = 5 * minuteMs;
  const response = await measureWithinKeys(trial, { ...request, stepMs, limit: 2 }, 16 + matches.length / 8);
  if (response === null || !checkAccuracy(trial, response.result.counted, selection)) return;
  const { result, passes } = response;

  const measure = (spans: readonly NaiveSpan[]): (number | null)[] => [
    spans.length,
    new Set(spans.map(({ traceId }) => traceId)).size,
    spans.length === 0 ? null : Math.max(...spans.map(getDurationNs)),
    new Set(spans.flatMap((span) => listKeyValues(span, key))).size,
  ];
  const grid = { ...steps, fromMs: result.fromMs, stepMs, count: result.total.series?.[0]?.length ?? 0 };
  const summarize = (spans: readonly NaiveSpan[]) => {
    const byStep = splitByStep(spans, grid).map(measure);
    return { values: measure(spans), series: measures.map((_, position) => byStep.map((values) => values[position])) };
  };
  const groups = rankValues(matches, (span) => {
    const hasKey = listSpanAttributes(span).some((attribute) => attribute.key === groupKey);
    return (hasKey ? listKeyValues(span, groupKey) : [null]).map((value) => JSON.stringify([span.name ?? '', value]));
  });
  // Ties are in the order of the values: a prefix comes first, and a missing value last.
  const toSortKey = (id: string): string =>
    (JSON.parse(id) as (string | null)[]).map((value) => value ?? '\uffff').join('\0');
  const top = groups
    .map(([id, spans]) => ({ id, spans, value: Number(measure(spans)[sortPosition]) }))
    .toSorted((a, b) => b.value - a.value || (toSortKey(a.id) < toSortKey(b.id) ? -1 : 1))
    .slice(0, 2);
  const others = matches.filter((span) => top.every(({ spans }) => !spans.includes(span)));
  expect(result, label).toMatchObject({
    groups: top.map(({ id, spans }) => ({ key: JSON.parse(id) as unknown, ...summarize(spans) })),
    others: others.length === 0 ? null : summarize(others),
    total: summarize(matches),
    groupCount: groups.length,
  });
  if (passes.some(({ groupPartition }) => groupPartition?.index === 1)) cover('partitions of groups');
  if (passes.some(({ valuePartition }) => valuePartition?.index === 1)) cover('partitions of values');
}

export const readChecks = [
  checkSearch,
  checkHistogram,
  checkGroups,
  checkAttributeValues,
  checkMetric,
  checkMeasures,
  checkAmounts,
];
