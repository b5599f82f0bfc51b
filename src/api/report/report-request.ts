/**
 * Resolves the parameters of a report: an aggregation or an export. Each parameter is used as written, or rejected, and
 * each report states the scope that results.
 */
import { type CalendarStep, formatCalendarStep, getNominalStepMs } from '../../common/calendar.ts';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { formatMeasure, parseMeasure, type SpanMeasure } from '../../common/measures.ts';
import type { ReportScope } from '../../common/report-scope.ts';
import { fromWallMs, listTimeZoneWarnings } from '../../common/time-zone.ts';
import { hourMs, minuteMs, nsPerMs } from '../../common/units.ts';
import { computeMaxSeries } from '../../query/counts.ts';
import { buildDurationCondition, narrowQuery } from '../../query/language/query-rewrites.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import type { MeasureRequest } from '../../query/measure/report/group-ranking.ts';
import { maxTimestampNs, type TimeRangeNs } from '../../query/time/time-range.ts';
import {
  chartStepBounds,
  type RequestedStep,
  resolveMeasureSteps,
  type StepBounds,
} from '../parameters/measure-steps.ts';
import type { RawParameters } from '../parameters/parameters.ts';
import { expandNamedRange, resolveAggregationRange } from '../parameters/time-range.ts';
import type { QueryParameters } from '../v1/route.ts';
import type { routes } from '../v1/routes.ts';
import type { SourceRequest } from '../../service/read-sources.ts';

export interface Report<Request> {
  readonly request: Request;
  readonly scope: ReportScope;
  readonly warnings: readonly string[];
}

interface RequestInput<Query> {
  readonly query: Query;
  /** The parameters before parsing. */
  readonly raw: RawParameters;
  readonly nowMs: number;
}

type SelectionParameters = Pick<
  QueryParameters<typeof routes.exportSpans>,
  'q' | 'from' | 'to' | 'range' | 'timeZone' | 'over' | 'upTo'
> & { readonly toInclusive?: boolean };

type MeasureParameters = Omit<QueryParameters<typeof routes.exportGroups>, 'format'> &
  Partial<Pick<QueryParameters<typeof routes.aggregateSpans>, 'heatmap' | 'limit' | 'toInclusive'>>;

/** A date or a time of day without `Z` or an offset. */
const localTimePattern = /^\d{4}-\d\d-\d\d(?:[T ]\d\d:\d\d(?::\d\d)?(?:[.,]\d+)?)?$/i;

const toMs = (ns: bigint): number => Number(ns / nsPerMs);

/** `ns` is `text` as parsed in UTC. If the text has no offset, returns the same wall time in `timeZone`. */
function moveToZone(ns: bigint | null, text: unknown, timeZone: string): bigint | null {
  if (ns === null || typeof text !== 'string' || !localTimePattern.test(text.trim())) return ns;
  const zonedNs = ns + BigInt(fromWallMs(timeZone, toMs(ns)) - toMs(ns)) * nsPerMs;
  return zonedNs < 0n ? 0n : zonedNs;
}

/** `defaults` are the bounds of a request without any. Throws `bad-request`. */
export function resolveSelection(
  { query, raw, nowMs }: RequestInput<SelectionParameters>,
  defaults: { readonly from: bigint | null; readonly to: bigint },
): Report<{ readonly traces: TraceCondition; readonly time: TimeRangeNs }> {
  const { q, toInclusive = false } = query;
  const timeZone = query.timeZone ?? 'UTC';
  const from = moveToZone(query.from, raw['from'], timeZone);
  const to = moveToZone(query.to, raw['to'], timeZone);
  const bounds = expandNamedRange({ range: query.range, timeZone, from, to }, nowMs);
  const range = { from: bounds.from ?? defaults.from, to: bounds.to ?? defaults.to, toInclusive };
  const time = resolveAggregationRange(range, nowMs, q.lastMs);
  const durations = buildDurationCondition({ exclusiveMinNs: query.over, inclusiveMaxNs: query.upTo });
  const warnings = listTimeZoneWarnings(timeZone);
  // The web UI adds a start that it has rounded down.
  const isNarrowed = q.lastMs !== null && bounds.from !== null && time.fromNs > bounds.from;
  if (isNarrowed && !String(raw['from']).startsWith('now-'))
    warnings.push('The condition `last:` in the query shortens the requested time range: use only one of them.');
  return {
    request: { traces: durations === null ? q.traces : narrowQuery(q.traces, durations), time },
    scope: {
      fromMs: time.fromNs === 0n ? null : toMs(time.fromNs),
      toMs: time.toNs >= maxTimestampNs ? null : toMs(time.toNs + nsPerMs),
      step: null,
      timeZone,
    },
    warnings,
  };
}

/** An export computes each step separately, so it allows far more of them. Throws `bad-request`. */
export function resolveMeasureReport(
  input: RequestInput<MeasureParameters>,
  purpose: 'chart' | 'export',
): Report<MeasureRequest & SourceRequest> {
  const { query, nowMs } = input;
  const { by, measure, order, step, timeZone, limit = Infinity } = query;
  // Other routes end a minute from now by default, which would lower the rates.
  const selection = resolveSelection(input, { from: null, to: BigInt(Math.floor(nowMs)) * nsPerMs });
  const { time } = selection.request;
  const rangeMs = Math.max(1, toMs(time.toNs + 1n - time.fromNs));
  const measures: readonly SpanMeasure[] = measure.length === 0 ? [{ kind: 'count' }] : measure;
  const bounds = purpose === 'chart' ? chartStepBounds : { maxSteps: limits.exportStepsMax, unitMs: 1 };
  const { stepMs = null, zonedSteps } = step === null ? {} : resolveMeasureSteps(step, time, timeZone, bounds);
  const isMonthly = typeof step === 'object' && step?.unit === 'mo';
  const request = {
    ...selection.request,
    archive: query.archive,
    measures,
    by,
    stepMs,
    ...(zonedSteps && { zonedSteps }),
    timeZone: timeZone ?? (isMonthly ? 'UTC' : undefined),
    heatmap: query.heatmap || null,
    sortPosition: query.sort ? findSortPosition(query.sort, measures) : 0,
    order,
    isEstimate: query.estimate,
    limit: Math.min(limit, computeMaxSeries(measures.length * Math.ceil(rangeMs / (stepMs ?? rangeMs)))),
  };
  if (step === null) return { ...selection, request };
  const usedStep = formatUsedStep(step, request);
  if (step !== 'auto' && stepMs !== (typeof step === 'object' ? getNominalStepMs(step) : step))
    throw createStepError(step, usedStep, rangeMs, bounds);
  return { ...selection, request, scope: { ...selection.scope, step: usedStep } };
}

function findSortPosition(sort: string, measures: readonly SpanMeasure[]): number {
  const names = measures.map(formatMeasure);
  const position = names.indexOf(formatMeasure(parseMeasure(sort)));
  if (position >= 0) return position;
  throw badRequest(`sort must be one of the requested measures: ${names.join(', ')}`);
}

/** Never uses days, which stand for those of the calendar. */
function formatFixedStep(stepMs: number): string {
  const units = Object.entries({ h: hourMs, m: minuteMs, s: 1_000 });
  const [unit, unitMs] = units.find(([, ms]) => stepMs % ms === 0) ?? ['ms', 1];
  return `${stepMs / unitMs}${unit}`;
}

function formatUsedStep(step: RequestedStep, { stepMs, zonedSteps, timeZone }: MeasureRequest): string {
  if (typeof step === 'object' && timeZone !== undefined)
    return formatCalendarStep({ ...step, count: (stepMs ?? 0) / getNominalStepMs({ ...step, count: 1 }) });
  return zonedSteps !== undefined && /\D$/.test(zonedSteps.step) ? zonedSteps.step : formatFixedStep(stepMs ?? 0);
}

function createStepError(step: number | CalendarStep, nearestStep: string, rangeMs: number, bounds: StepBounds): Error {
  const isCalendar = typeof step === 'object';
  const isChart = bounds === chartStepBounds;
  const isFractional = !isCalendar && step % bounds.unitMs !== 0 && step * bounds.maxSteps >= rangeMs;
  const reason = isFractional ? 'steps are whole seconds' : 'the time range has too many steps';
  const alternative = isChart ? 'export the groups with --all, or from /api/v1/export/groups' : 'narrow the time range';
  return badRequest(
    `cannot use a step of ${isCalendar ? formatCalendarStep(step) : formatFixedStep(step)}, because ${reason}: use a step of ${nearestStep}, or ${alternative}`,
  );
}
