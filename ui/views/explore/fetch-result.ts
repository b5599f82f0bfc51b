/** Runs an Explore query, and then the same query over the comparison period. */
import type { AggregateResponse } from '../../../src/common/aggregate-response.ts';
import { parseCalendarStep } from '../../../src/common/calendar.ts';
import { fromWallMs, toWallMs } from '../../../src/common/time-zone.ts';
import { dayMs, hourMs, minuteMs } from '../../../src/common/units.ts';
import { buildRequestPath, getErrorMessage, type QueryParameters } from '../../api.ts';
import type { AxisRange } from '../../charts/range.ts';
import { formatInterval, toNs } from '../../format.ts';
import { type MarkedBody, type QueryControl, runLongQuery } from '../../long-query.ts';
import { settings } from '../../settings.ts';
import type { ViewPeriod } from '../../shared/period.ts';
import type { ExploreQuery } from './explore-query.ts';

export interface ExploreResult {
  readonly query: ExploreQuery;
  readonly period: ViewPeriod;
  readonly response: MarkedBody<AggregateResponse>;
  /** The requested time, in ms. The first and the last step can extend beyond it. */
  readonly range: AxisRange;
  readonly stepMs: number;
  readonly stepCount: number;
  /** `label` is, for example, `1 h earlier`. */
  readonly comparison?: { readonly label: string; readonly response: AggregateResponse };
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
  const { range, stepMs } = result;
  // The node aligns the first step to this unit, so any other offset would shift the steps against each other.
  const [comparedStep, timeZone] = [formatStep(result), settings.peek().zone];
  const calendarUnit = parseCalendarStep(comparedStep)?.unit;
  const unitMs =
    calendarUnit === 'w' ? 7 * dayMs : ([dayMs, hourMs, minuteMs].find((ms) => stepMs % ms === 0) ?? 1_000);
  // A change of clocks can add an hour to a range of days.
  const lengthMs = calendarUnit === undefined ? durationMs : Math.max(1, durationMs - hourMs);
  const offsetMs = query.compare === 'week' ? 7 * dayMs : Math.ceil(lengthMs / unitMs) * unitMs;
  const shift = (ms: number): string =>
    toNs(calendarUnit === undefined ? ms - offsetMs : fromWallMs(timeZone, toWallMs(timeZone, ms) - offsetMs));
  const limit = Math.max(Number(query.limit), minComparedGroups);
  const overrides = { from: shift(range.from), to: shift(range.to), step: comparedStep, limit, heatmap: null };
  try {
    const label = `${formatInterval(offsetMs)} earlier`;
    return { ...result, comparison: { label, response: await fetchAggregate(query, overrides, control) } };
  } catch (error) {
    return { ...result, comparisonError: getErrorMessage(error) };
  }
}
