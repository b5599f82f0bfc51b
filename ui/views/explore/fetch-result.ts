/** Runs an Explore query, and then the same query over the comparison period. */
import type { AggregateResponse } from '../../../src/common/aggregate-response.ts';
import { dayMs, hourMs, minuteMs } from '../../../src/common/units.ts';
import { buildRequestPath, getErrorMessage, type QueryParameters, sendRequest } from '../../api.ts';
import type { AxisRange } from '../../charts/range.ts';
import { formatInterval, toNs } from '../../format.ts';
import type { ViewPeriod } from '../../shared/period.ts';
import { toInclusiveEnd } from '../traces/search-period.ts';
import type { ExploreQuery } from './explore-query.ts';

export interface ExploreResult {
  readonly query: ExploreQuery;
  readonly period: ViewPeriod;
  readonly response: AggregateResponse;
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

async function fetchAggregate(
  { q, over, upTo, by, measures, sort, order, limit, step, heatmap }: ExploreQuery,
  overrides: QueryParameters,
  signal: AbortSignal,
): Promise<AggregateResponse> {
  const parameters = { q, over, upTo, sort, order, limit, step, heatmap, ...overrides };
  const lists = new URLSearchParams([...by.map((key) => ['by', key]), ...measures.map((name) => ['measure', name])]);
  const path = `${buildRequestPath('/api/v1/aggregate', parameters)}&${lists.toString()}`;
  return (await (await sendRequest(path, { signal })).json()) as AggregateResponse;
}

/** A preset is resolved by the node's clock, and starts on a whole minute or hour (see `toAlignedRelativeTime`). */
function getRange({ endMs, durationMs }: ViewPeriod, { fromMs, toMs }: AggregateResponse): AxisRange {
  if (endMs !== null) return { from: endMs - durationMs, to: endMs };
  const unitMs = durationMs >= dayMs ? hourMs : minuteMs;
  return { from: Math.max(fromMs, Math.floor((toMs - durationMs) / unitMs) * unitMs), to: toMs };
}

const toRangeParameters = ({ from, to }: AxisRange, offsetMs = 0): QueryParameters => ({
  from: toNs(from - offsetMs),
  to: toInclusiveEnd(toNs(to - offsetMs)),
});

export async function fetchExploreResult(
  query: ExploreQuery,
  period: ViewPeriod,
  signal: AbortSignal,
  onPartial: (result: ExploreResult) => void,
): Promise<ExploreResult> {
  const { endMs, durationMs } = period;
  const time = endMs === null ? period.getParameters() : toRangeParameters({ from: endMs - durationMs, to: endMs });
  // The node's default for 15 minutes leaves too few spans in each step for stable rates and percentiles.
  const step = query.step === 'auto' && period.last === '15m' ? '30s' : query.step;
  const response = await fetchAggregate(query, { ...time, step }, signal);
  const [range, stepMs] = [getRange(period, response), response.stepMs ?? durationMs];
  const result = { query, period, response, range, stepMs, stepCount: response.total.series?.[0]?.length ?? 1 };
  if (query.compare === null) return result;
  onPartial(result);
  // The node aligns the first step to this unit, so any other offset would shift the steps against each other.
  const unitMs = [hourMs, minuteMs].find((ms) => stepMs % ms === 0) ?? 1_000;
  const offsetMs = query.compare === 'week' ? 7 * dayMs : Math.ceil(durationMs / unitMs) * unitMs;
  const limit = Math.max(Number(query.limit), minComparedGroups);
  const overrides = { ...toRangeParameters(range, offsetMs), step: `${stepMs / 1_000}s`, limit, heatmap: null };
  try {
    const label = `${formatInterval(offsetMs)} earlier`;
    return { ...result, comparison: { label, response: await fetchAggregate(query, overrides, signal) } };
  } catch (error) {
    return { ...result, comparisonError: getErrorMessage(error) };
  }
}
