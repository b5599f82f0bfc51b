/**
 * Evaluates threshold rules with the code behind the aggregation and usage APIs. An uncertain measurement is an error,
 * and never changes an alert's state (rule AL3 in docs/protocol.md).
 */
import type { AlertTransition } from '../../common/alert-types.ts';
import { QuorateError } from '../../common/errors.ts';
import { formatCountAccuracy, formatDollars, formatDuration, pluralize } from '../../common/format.ts';
import { describeGaps, type Gap } from '../../common/gaps.ts';
import { getMeasureUnit, type SpanMeasure } from '../../common/measures.ts';
import { minuteMs } from '../../common/units.ts';
import { allCalls, toCallSelection } from '../../query/analysis/agent-usage.ts';
import type { CallCostEstimator } from '../../query/analysis/trace-calls.ts';
import { type TimeRangeMs, toTimeRangeNs } from '../../query/time-range.ts';
import { measureSpans } from '../measure-spans.ts';
import type { ReadViewFactory } from '../read-views.ts';
import type { SearchService } from '../searches.ts';
import type { Threshold, ThresholdRule } from './alert-rule.ts';
import { isOpen, type ThresholdRuleState } from './alert-state.ts';

/** The caller has waited for consistency, so these reads are stale reads. */
export interface ThresholdSource {
  readonly getReads: (tenant: string) => Parameters<typeof measureSpans>[0] & { readonly searches: SearchService };
  readonly estimateCost: CallCostEstimator;
  readonly views: ReadViewFactory;
}

interface Measurement extends Pick<AlertTransition, 'value' | 'unpricedCalls'> {
  readonly isExceeded: boolean;
}

const evaluationsPerWindow = 12;

export const getEvaluationIntervalMs = ({ windowMs }: ThresholdRule): number =>
  minuteMs * Math.max(1, Math.floor(windowMs / evaluationsPerWindow / minuteMs));

/** Returns the end of the latest window that is due. Windows are aligned, so a backtest evaluates the same ones. */
export function findWindowEndMs(rule: ThresholdRule, nowMs: number): number {
  const intervalMs = getEvaluationIntervalMs(rule);
  return Math.floor((nowMs - rule.afterMs) / intervalMs) * intervalMs;
}

/** Whether the measure is undefined for an empty window, and unreliable for a nearly empty one. */
export const needsMinCount = ({ kind }: Threshold['measure']): boolean =>
  ['error_rate', 'avg', 'min', 'max', 'percentile'].includes(kind);

/** Evaluates one window and updates `state`. Returns the transition, if any. Rejects without changing anything. */
export async function evaluateThreshold(
  rule: ThresholdRule,
  state: ThresholdRuleState,
  windowEndMs: number,
  source: ThresholdSource & { readonly caveats?: Pick<AlertTransition, 'unreplicated'> },
): Promise<AlertTransition | null> {
  const { alert, tenant, measure } = rule;
  const window = { fromMs: Math.max(0, windowEndMs - rule.windowMs), toMs: windowEndMs };
  const { isExceeded, ...details } = await (measure.kind === 'cost'
    ? measureCost(rule, window, source)
    : measureWindow(rule, measure, window, source));
  const timeMs = windowEndMs + rule.afterMs;
  state.windowEndMs = windowEndMs;
  state.details = { ...details, ...source.caveats };
  state.exceededSinceMs = isExceeded ? (state.exceededSinceMs ?? timeMs) : null;
  if (state.alert !== null && isOpen(state.alert)) {
    if (isExceeded) return null;
    state.alert.closedAtMs = Math.max(timeMs, state.alert.firedAtMs);
  } else if (timeMs - (state.exceededSinceMs ?? Infinity) >= rule.forMs) state.alert = { firedAtMs: timeMs };
  else return null;
  return { alert, tenant, state: isExceeded ? 'firing' : 'resolved', timeMs, ...state.details };
}

const exceeds = (value: number | bigint, { operator, bound }: Threshold): boolean =>
  ({ '<': value < bound, '<=': value <= bound, '>': value > bound, '>=': value >= bound })[operator];

const createIncompleteError = (reasons: readonly string[]): QuorateError =>
  new QuorateError('unavailable', `the window could not be measured exactly. ${reasons.join(' ')}`);

async function measureWindow(
  rule: ThresholdRule,
  measure: SpanMeasure,
  window: TimeRangeMs,
  { getReads }: ThresholdSource,
): Promise<Measurement> {
  const request = { traces: rule.traces, time: toTimeRangeNs(window), measures: [measure] };
  const { result } = await measureSpans(getReads(rule.tenant), 'stale', request);
  if (!result.isComplete) throw createIncompleteError(result.warnings);
  const { total, counted } = result;
  const [rawValue = null] = total.values;
  const value = typeof rawValue === 'string' ? BigInt(rawValue) : (rawValue ?? 0);
  if (counted !== 'all') {
    // Some spans may be duplicates. Only a count has known bounds then.
    const divisor = measure.kind === 'rate' ? rule.windowMs / 1_000 : 1;
    const isDecided =
      (measure.kind === 'count' || measure.kind === 'rate') &&
      'atLeast' in counted &&
      exceeds(counted.atLeast / divisor, rule) === exceeds(counted.atMost / divisor, rule);
    if (!isDecided) throw createIncompleteError([`The count is ${formatCountAccuracy(counted)}.`]);
  }
  const measuredCount = total.spans - (result.measures[0]?.missing ?? 0);
  if (needsMinCount(measure) && measuredCount < rule.minCount) return { isExceeded: false };
  return { value: Number(value), isExceeded: exceeds(value, rule) };
}

async function measureCost(
  rule: ThresholdRule,
  window: TimeRangeMs,
  { getReads, estimateCost, views }: ThresholdSource,
): Promise<Measurement> {
  const steps = { fromMs: window.fromMs, stepMs: rule.windowMs, count: 1, time: toTimeRangeNs(window) };
  const request = { calls: toCallSelection(rule.traces) ?? allCalls, steps, by: 'model', estimateCost } as const;
  const { usage, overTime, searchedToNs, gaps } = await getReads(rule.tenant).searches.aggregateUsage(request, 'stale');
  const allGaps: Gap[] = [...gaps];
  if (searchedToNs !== null) allGaps.push({ kind: 'not-searched', reason: 'time' });
  if ((views.node.context.log.base?.timeMs ?? 0) > window.fromMs) allGaps.push({ kind: 'expired' });
  if (allGaps.length > 0) throw createIncompleteError(describeGaps(allGaps, 'time range'));
  const unpricedCalls = usage.reduce((sum, { unpriced }) => sum + unpriced.calls, 0);
  if (unpricedCalls > 0 && usage.every(({ cost }) => cost === null))
    throw createIncompleteError([
      `It has ${pluralize(unpricedCalls, 'model call')}, and none has a price: check --prices.`,
    ]);
  const [value = 0] = overTime.cost;
  return { value, unpricedCalls, isExceeded: exceeds(value, rule) };
}

export function formatMeasuredValue({ measure }: Threshold, value: number): string {
  if (measure.kind === 'cost') return formatDollars(value);
  const unit = getMeasureUnit(measure);
  if (unit === 'nanoseconds') return formatDuration(BigInt(Math.round(value)));
  if (unit === 'ratio') return `${Number((100 * value).toPrecision(3))}%`;
  return `${Number.isInteger(value) ? value : Number(value.toPrecision(6))}${unit === 'per-second' ? '/s' : ''}`;
}
