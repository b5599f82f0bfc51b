/**
 * Measures one window of a threshold rule with the code behind the aggregation API, and decides for each group whether
 * it exceeds the threshold. An uncertain value decides only if all its possible values agree (rule AL3 in
 * docs/protocol.md).
 */
import type { AggregateResponse, AggregateRow, MeasureValue } from '../../common/aggregate-response.ts';
import type { AlertGroup, AlertTransition } from '../../common/alert-types.ts';
import { formatCount, formatCountAccuracy, formatDollars, formatDuration, pluralize } from '../../common/format.ts';
import { limits } from '../../common/limits.ts';
import { formatMeasure, getMeasureUnit, isAmount, type SpanMeasure } from '../../common/measures.ts';
import { allCalls, toCallSelection } from '../../query/agents/agent-usage.ts';
import type { CallCostEstimator } from '../../query/agents/trace-calls.ts';
import { parseGroupKey } from '../../query/language/group-key.ts';
import { hasOnlySpanConditions, narrowQuery } from '../../query/language/query-rewrites.ts';
import { matchAttribute } from '../../query/language/query.ts';
import { toTimeRangeNs } from '../../query/time/time-range.ts';
import type { MeasureReads } from '../measure-passes.ts';
import { measureSpans } from '../measure-spans.ts';
import type { SearchService } from '../searches.ts';
import type { Threshold, ThresholdRule } from './alert-rule.ts';
import { includeLongSpans, type MeasuredWindow } from './long-spans.ts';

/** The caller has waited for consistency, so these reads are stale reads. */
export type ThresholdReads = MeasureReads & { readonly searches: SearchService };

export interface WindowRequest extends MeasuredWindow {
  readonly reads: ThresholdReads;
  readonly estimateCost: CallCostEstimator;
}

export interface Reading {
  readonly details: Pick<AlertTransition, 'value' | 'formattedValue' | 'unpricedCalls'>;
  /** `no-data`: too few spans have a value. */
  readonly outcome: 'exceeded' | 'within' | 'no-data' | 'unknown';
}

export interface WindowMeasurement {
  /** Without `by`, there is one reading, whose group is empty. */
  readonly readings: readonly (Reading & { readonly group: AlertGroup })[];
  /** The reading of a group that has no spans. */
  readonly absent: Reading;
  /** `unknown` if spans that are in no reading could exceed the threshold. */
  readonly omitted: 'within' | 'unknown';
  /** Whether there are spans, but no group has `min_count` of them. */
  readonly hasTooFew: boolean;
  readonly examined: number;
  readonly unreadable: number;
  /** Why an outcome may be `unknown`. */
  readonly doubts: readonly string[];
}

type Value = number | bigint;

/** Whether the measure is undefined for an empty window, and unreliable for a nearly empty one. */
export const needsMinCount = ({ kind }: Threshold['measure']): boolean =>
  ['error_rate', 'avg', 'min', 'max', 'percentile'].includes(kind);

/** Whether further spans can only raise the measure. */
const isIncreasing = ({ kind }: SpanMeasure): boolean =>
  ['count', 'errors', 'rate', 'traces', 'distinct', 'max', 'cost'].includes(kind);

const exceeds = (value: Value, { operator, bound }: Threshold): boolean =>
  ({ '<': value < bound, '<=': value <= bound, '>': value > bound, '>=': value >= bound })[operator];

const toValue = (value: MeasureValue = null): Value => (typeof value === 'string' ? BigInt(value) : (value ?? 0));

export async function measureWindow(rule: ThresholdRule, request: WindowRequest): Promise<WindowMeasurement> {
  const { measure, by, minCount } = rule;
  const measurement = await measureGroups(rule, request);
  const { examined, unreadable } = measurement;
  if (by.length === 0 || minCount === 1 || unreadable === 0 || !needsMinCount(measure) || !('operand' in measure))
    return measurement;
  // An aggregation does not tell which groups have the spans without a value, and those do not count for `min_count`.
  const hasNumber = matchAttribute(measure.operand, { kind: 'compare', operator: '>=', value: -Number.MAX_VALUE });
  const narrowed = await measureGroups({ ...rule, traces: narrowQuery(rule.traces, hasNumber) }, request);
  return { ...narrowed, examined, unreadable };
}

async function measureGroups(rule: ThresholdRule, request: WindowRequest): Promise<WindowMeasurement> {
  const { measure, by } = rule;
  const reads = includeLongSpans(request.reads, rule, request);
  const query = { traces: rule.traces, time: toTimeRangeNs(request), estimateCost: request.estimateCost, by };
  const run = async (measures: readonly SpanMeasure[]): Promise<AggregateResponse> => {
    const order = rule.operator.startsWith('<') ? 'asc' : 'desc';
    return (await measureSpans(reads, 'stale', { ...query, measures, order, limit: limits.alertGroupsMax })).result;
  };
  let result = await run([measure]);
  // The extremes bound what a duplicate can add, and the percentiles how far duplicates can shift one.
  if (result.counted !== 'all' && ['sum', 'avg', 'percentile'].includes(measure.kind) && 'operand' in measure)
    result = await run([measure, ...listBoundingMeasures(measure, result)]);
  const { counted, warnings, isComplete, groupCount, total } = result;
  const unpricedCalls = measure.kind === 'cost' ? await countUnpricedCalls(rule, request, result) : undefined;
  const unreadable = unpricedCalls ?? result.measures[0]?.missing ?? 0;
  const hasDoubtfulValues = isComplete && warnings.length > Number(Boolean(unpricedCalls));
  const hasAllGroups = groupCount <= limits.alertGroupsMax;
  const read = (row: AggregateRow): Reading => {
    const [value, isNull] = [toValue(row.values[0]), (row.values[0] ?? null) === null];
    const details = { value: Number(value), formattedValue: formatMeasuredValue(rule, value) };
    if (measure.kind === 'cost' && isNull && Boolean(unpricedCalls) && row.spans > 0)
      return { details: {}, outcome: 'unknown' };
    const measuredCount = isNull && 'operand' in measure ? 0 : row.spans - (by.length === 0 ? unreadable : 0);
    const hasTooFew = needsMinCount(measure) && measuredCount < rule.minCount;
    if (hasTooFew) return { details: {}, outcome: isComplete ? 'no-data' : 'unknown' };
    const [low, high] = findBounds(rule, result, row).map((bound) => exceeds(bound, rule));
    // A changed hash key can only have inflated an increasing measure.
    const mayHideAlert = hasDoubtfulValues && !(isIncreasing(measure) && rule.operator.startsWith('>'));
    const isUnread = 'operand' in measure && row.spans > 0 && (measuredCount === 0 || unreadable === total.spans);
    const outcome =
      low !== high || (!low && mayHideAlert) ? 'unknown' : low ? 'exceeded' : isUnread ? 'no-data' : 'within';
    return { details: { ...details, ...(unpricedCalls !== undefined && { unpricedCalls }) }, outcome };
  };
  // A field is empty if its spans lack it. An attribute can be empty or absent, and those are two groups.
  const toGroup = (key: readonly (string | null)[]): AlertGroup =>
    Object.fromEntries(
      by.flatMap((name, position) => {
        const value = key[position] ?? null;
        return value === null || (value === '' && 'field' in parseGroupKey(name)) ? [] : [[name, value]];
      }),
    );
  const isUnpriced = Boolean(unpricedCalls) && [total, ...result.groups].some(({ values }) => values[0] === null);
  const rows = by.length === 0 ? [{ ...total, key: [] }] : result.groups;
  const readings = rows.map((row) => ({ group: toGroup(row.key), ...read(row) }));
  const empty = read({ spans: 0, values: [], query: null });
  // The groups are sorted, so the omitted ones are no closer to the threshold than the last.
  const isRestWithin = readings.at(-1)?.outcome === 'within' && counted === 'all';
  const ungroupedCount = hasAllGroups && by.length > 0 ? (result.others?.spans ?? 0) : 0;
  const isAbsenceHarmless = isRestWithin && empty.outcome !== 'exceeded' && empty.outcome !== 'unknown';
  return {
    readings,
    absent: hasAllGroups ? empty : { details: {}, outcome: isAbsenceHarmless ? 'within' : 'unknown' },
    omitted: ungroupedCount > 0 ? 'unknown' : 'within',
    examined: total.spans,
    unreadable,
    hasTooFew: total.spans > unreadable && rule.minCount > 1 && readings.every(({ outcome }) => outcome === 'no-data'),
    doubts: [
      ...(isUnpriced ? [`It has ${pluralize(unreadable, 'model call')} without a price: check --prices.`] : warnings),
      ...(counted === 'all' ? [] : [`The count is ${formatCountAccuracy(counted)}.`]),
      ...(ungroupedCount > 0 ? [`The group of ${pluralize(ungroupedCount, 'span')} has a name that is too long.`] : []),
      ...(hasAllGroups
        ? []
        : [`Only ${formatCount(result.groups.length)} groups were evaluated: narrow the query, or use fewer keys.`]),
    ],
  };
}

function countDuplicates({ counted }: AggregateResponse): number {
  if (counted === 'all') return 0;
  return 'atLeast' in counted ? counted.atMost - counted.atLeast : Infinity;
}

function listBoundingMeasures(measure: SpanMeasure & { operand: string }, result: AggregateResponse): SpanMeasure[] {
  const { operand } = measure;
  const [min, max] = [{ kind: 'min', operand } as const, { kind: 'max', operand } as const];
  if (measure.kind !== 'percentile') return [min, max];
  const smallestCount = Math.min(...[result.total, ...result.groups].map(({ spans }) => spans));
  const measuredCount = Math.max(1, smallestCount - (result.measures[0]?.missing ?? 0));
  const shift = (100 * countDuplicates(result)) / measuredCount;
  const [low, high] = [measure.percent - shift, measure.percent + shift];
  return [low <= 0 ? min : { ...measure, percent: low }, high >= 100 ? max : { ...measure, percent: high }];
}

/** Returns the lowest and highest value that the measure can have without duplicates, and with the unread spans. */
function findBounds(rule: ThresholdRule, result: AggregateResponse, { spans, values }: AggregateRow): [Value, Value] {
  const [{ measure }, exact] = [rule, toValue(values[0])];
  const [value, copies] = [Number(exact), Math.min(spans, countDuplicates(result))];
  const [lowest = -Infinity, highest = Infinity] = values.slice(1).map((bound) => Number(toValue(bound)));
  const withoutCopies = (): [Value, Value] => {
    if (copies === 0) return [exact, exact];
    const rest = Math.max(1, spans - copies - (result.measures[0]?.missing ?? 0));
    switch (measure.kind) {
      case 'count':
      case 'errors':
        return [Math.max(0, value - copies), value];
      case 'rate':
        return [(value * (spans - copies)) / spans, value];
      case 'error_rate':
        return [Math.max(0, (value * spans - copies) / rest), Math.min(1, (value * spans) / rest)];
      case 'sum':
        return [value - copies * Math.max(0, highest), value - copies * Math.min(0, lowest)];
      case 'avg':
        return [
          Math.max(lowest, value - (copies * (highest - value)) / rest),
          Math.min(highest, value + (copies * (value - lowest)) / rest),
        ];
      case 'percentile':
        return [lowest, highest];
      // Copies change no extreme and no distinct count, and a cost is computed from deduplicated traces.
      default:
        return [exact, exact];
    }
  };
  const [low, high] = withoutCopies();
  if (result.isComplete) return [low, high];
  // With other groups in the query, an unread span could also remove a trace from the result.
  if (!hasOnlySpanConditions(rule.traces)) return [-Infinity, Infinity];
  return [isIncreasing(measure) ? low : -Infinity, measure.kind === 'min' ? high : Infinity];
}

async function countUnpricedCalls(
  rule: ThresholdRule,
  { reads, estimateCost, ...window }: WindowRequest,
  { warnings }: AggregateResponse,
): Promise<number> {
  if (warnings.length === 0) return 0;
  const steps = { fromMs: window.fromMs, stepMs: rule.windowMs, count: 1, time: toTimeRangeNs(window) };
  const request = { calls: toCallSelection(rule.traces) ?? allCalls, steps, by: 'model', estimateCost } as const;
  const { usage } = await reads.searches.aggregateUsage(request, 'stale');
  return usage.reduce((sum, { unpriced }) => sum + unpriced.calls, 0);
}

export function formatMeasuredValue({ measure }: Threshold, value: Value): string {
  const [unit, number] = [getMeasureUnit(measure), Number(value)];
  if (measure.kind === 'cost') return formatDollars(number);
  if (unit === 'nanoseconds') return formatDuration(BigInt(Math.round(number)));
  if (unit === 'ratio') return `${Number((100 * number).toPrecision(3))}%`;
  if (Number.isInteger(number) || isAmount(formatMeasure(measure)))
    return `${value}${unit === 'per-second' ? '/s' : ''}`;
  const rounded = Number(Math.abs(number) >= 10_000 ? number.toFixed(2) : number.toPrecision(6));
  return `${rounded}${unit === 'per-second' ? '/s' : ''}`;
}
