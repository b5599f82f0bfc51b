/** Runs an Explore query, and then the same query over the comparison period. */
import type { AggregateResponse } from '../../../src/common/aggregate-response.ts';
import { parseCalendarStep } from '../../../src/common/calendar.ts';
import { dayMs, hourMs, minuteMs } from '../../../src/common/units.ts';
import { buildRequestPath, getErrorMessage, type QueryParameters } from '../../api.ts';
import type { AxisRange } from '../../charts/range.ts';
import { toNs } from '../../format.ts';
import { type MarkedBody, type QueryControl, runLongQuery } from '../../long-query.ts';
import { settings } from '../../settings.ts';
import type { ViewPeriod } from '../../shared/period.ts';
import { countDays, findPreviousShift, shiftRange, type TimeShift } from './comparison-period.ts';
import type { ExploreQuery } from './explore-query.ts';

export interface Comparison {
  readonly shift: TimeShift;
  readonly range: AxisRange;
  readonly response: AggregateResponse;
  /** False if only the totals are comparable, as with the weeks of two months that start on different weekdays. */
  readonly hasSameSteps: boolean;
}

export interface ExploreResult {
  readonly query: ExploreQuery;
  readonly period: ViewPeriod;
  readonly response: MarkedBody<AggregateResponse>;
  /** The requested time, in ms. The first and the last step can extend beyond it. */
  readonly range: AxisRange;
  readonly stepMs: number;
  readonly stepCount: number;
  readonly comparison?: Comparison;
  readonly comparisonError?: string;
}

/** The top groups may have ranked lower in the comparison period, so more are requested. */
const minComparedGroups = 100;

export const formatListParameters = ({ by, measures }: ExploreQuery): string =>
  new URLSearchParams([...by.map((key) => ['by', key]), ...measures.map((name) => ['measure', name])]).toString();

/** Returns the `step` parameter that gives the steps of a result, also if the node has chosen them. */
export function formatStep({ query, stepMs }: ExploreResult): string {
  if (query.step === 'auto' && stepMs % dayMs === 0) return `${stepMs / dayMs}d`;
  return parseCalendarStep(query.step) === null ? `${stepMs / 1_000}s` : query.step;
}

async function fetchAggregate(
  query: ExploreQuery,
  overrides: QueryParameters,
  control: QueryControl,
  onPartial?: (response: AggregateResponse) => void,
): Promise<AggregateResponse> {
  const { q, over, upTo, sort, order, limit, step, heatmap, estimate, archive } = query;
  const parameters = {
    q,
    over,
    upTo,
    sort,
    order,
    limit,
    step,
    heatmap,
    estimate,
    archive,
    timeZone: settings.peek().zone,
    ...overrides,
  };
  const path = `${buildRequestPath('/api/v1/aggregate', parameters)}&${formatListParameters(query)}`;
  return (await runLongQuery<AggregateResponse>(path, control, { onPartial })).body;
}

/** A preset is resolved by the node's clock, and starts on a whole minute or hour (see `toAlignedRelativeTime`). */
function getRange({ endMs, durationMs }: ViewPeriod, { fromMs, toMs }: AggregateResponse): AxisRange {
  if (endMs !== null) return { from: endMs - durationMs, to: endMs };
  const unitMs = durationMs >= dayMs ? hourMs : minuteMs;
  return { from: Math.max(fromMs, Math.floor((toMs - durationMs) / unitMs) * unitMs), to: toMs };
}

export async function fetchExploreResult(
  query: ExploreQuery,
  period: ViewPeriod,
  control: QueryControl,
  onPartial: (result: ExploreResult) => void,
): Promise<ExploreResult> {
  const { endMs, durationMs } = period;
  const time = endMs === null ? period.getParameters() : { from: toNs(endMs - durationMs), to: toNs(endMs) };
  // The node's default for 15 minutes leaves too few spans in each step for stable rates and percentiles.
  const step = query.step === 'auto' && period.last === '15m' ? '30s' : query.step;
  const toResult = (response: AggregateResponse): ExploreResult => ({
    query,
    period,
    response,
    range: getRange(period, response),
    stepMs: response.stepMs ?? durationMs,
    stepCount: response.total.series?.[0]?.length ?? 1,
  });
  const result = toResult(
    await fetchAggregate(query, { ...time, step }, control, (partial) =>
      onPartial(toResult({ ...partial, isComplete: false })),
    ),
  );
  if (query.compare === null) return result;
  onPartial(result);
  try {
    return { ...result, comparison: await fetchComparison(result, query.compare, control) };
  } catch (error) {
    return { ...result, comparisonError: getErrorMessage(error) };
  }
}

async function fetchComparison(
  result: ExploreResult,
  compare: 'previous' | TimeShift,
  control: QueryControl,
): Promise<Comparison> {
  const { query, period, stepMs } = result;
  const { zone } = settings.peek();
  const step = formatStep(result);
  const shift =
    compare === 'previous'
      ? findPreviousShift(period, parseCalendarStep(step) ?? { unit: 's', count: stepMs / 1_000 }, zone)
      : compare;
  const range = shiftRange(result.range, shift, zone);
  if (range.from >= range.to) throw new Error('The earlier month has none of these days.');
  const limit = Math.max(Number(query.limit), minComparedGroups);
  const overrides = { from: toNs(range.from), to: toNs(range.to), step, limit, heatmap: null };
  const response = await fetchAggregate(query, overrides, control);
  const hasSameSteps =
    countDays({ from: response.fromMs, to: range.from }, zone) ===
    countDays({ from: result.response.fromMs, to: result.range.from }, zone);
  return { shift, range, response, hasSameSteps };
}
