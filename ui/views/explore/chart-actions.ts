/** The behavior that all Explore charts share: their time axis, zooming, and opening traces. */
import type { AggregateRow } from '../../../src/common/aggregate-response.ts';
import { dayMs } from '../../../src/common/units.ts';
import { type AxisRange, getRangeLength } from '../../charts/range.ts';
import { formatTime } from '../../format.ts';
import { navigate, pushParameters } from '../../router.ts';
import { settings } from '../../settings.ts';
import { showToast } from '../../shell/clipboard.ts';
import {
  buildRowLink,
  getStepBoundMs,
  isStepUnsearched,
  toTimeParameters,
  toTimeRange,
  type TraceSelection,
} from './explore-rows.ts';
import type { ExploreResult } from './fetch-result.ts';
import { getServerTimeMs } from '../../server-clock.ts';

const zoomTo = (range: AxisRange): void =>
  pushParameters({ ...toTimeParameters(range), last: null, range: null, step: null });

export const zoomIn = (result: ExploreResult, steps: AxisRange): void => zoomTo(toTimeRange(result, steps));

/** Triples the time range, without extending it into the future. */
export function zoomOut({ range }: ExploreResult): void {
  const lengthMs = getRangeLength(range);
  const to = Math.max(range.to, Math.min(getServerTimeMs(), range.to + lengthMs));
  zoomTo({ from: to - 3 * lengthMs, to });
}

export function openTraces(result: ExploreResult, row: AggregateRow, selection: TraceSelection): void {
  const link = buildRowLink(result, row, selection);
  if (link === null) showToast('The query for these traces would be too long.');
  else navigate(link);
}

export const getTimeChartProps = (result: ExploreResult) => ({
  fromMs: result.response.fromMs,
  // Calendar steps vary in length, so the axis uses their mean.
  stepMs: (getStepBoundMs(result, result.stepCount) - result.response.fromMs) / result.stepCount,
  steps: result.stepCount,
  unsearched: result.response.notSearched,
  onSelect: (steps: AxisRange) => zoomIn(result, steps),
});

/** Whether the time range starts or ends within the step. */
export const isPartialStep = (result: ExploreResult, step: number): boolean =>
  getStepBoundMs(result, step) < result.range.from || getStepBoundMs(result, step + 1) > result.range.to;

export function describeSteps(result: ExploreResult, steps: AxisRange): string {
  const { from, to } = toTimeRange(result, steps);
  const format = (ms: number): string =>
    formatTime(ms, settings.value.zone, {
      date: getServerTimeMs() - from > dayMs || result.stepMs >= dayMs,
      fraction: false,
    }).replace(/:00$/, '');
  const text = `${format(from)} to ${format(to)}`;
  if (isStepUnsearched(result.response, steps.from)) return `${text} (not fully searched)`;
  return isPartialStep(result, steps.from) ? `${text} (partial step)` : text;
}
