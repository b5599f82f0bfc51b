/** Rate, error and duration (RED) charts with a shared cursor. Dragging over a chart opens the matching traces. */
import type { Signal } from '@preact/signals';
import { mergeDurations, computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { navigate } from '../../router.ts';
import { drawBars, drawHeatmapCells, drawDurationLine } from '../../charts/draw-series.ts';
import {
  buildHeatmapGrid,
  type DurationRange,
  getDurationLabels,
  getRowStartNs,
  type HeatmapGrid,
  toRelativeHeight,
} from '../../charts/heatmap-grid.ts';
import type { AxisRange } from '../../charts/range.ts';
import { type ChartCursor, TimeChart } from '../../charts/time-chart.tsx';
import type { ChartMark } from '../../charts/time-ticks.ts';
import { type AxisLabel, buildValueAxis } from '../../charts/value-axis.ts';
import { formatClock, formatCount, formatDuration, pluralize } from '../../format.ts';
import { settings } from '../../settings.ts';
import {
  toRatesPerSecond,
  formatCalls,
  formatQuantile,
  isLowRate,
  type TrimmedRates,
  type RateSeries,
  formatPercent,
  sumValues,
} from './rates.ts';
import { type CallFilter, buildStepTracesLink } from './call-query.ts';

export interface RateChartsProps {
  readonly series: RateSeries;
  readonly rates: TrimmedRates;
  readonly marks: readonly ChartMark[];
  readonly cursor: Signal<ChartCursor | null>;
  readonly callFilter: CallFilter;
}

/** The error axis extends to at least this percentage, so that the bars stay low if only a few calls fail. */
const minErrorAxisPercent = 10;

const incompleteCaption = 'Not fully counted';

const latencyLines = [
  { label: 'p50', quantile: 0.5, color: 'text' },
  { label: 'p95', quantile: 0.95, color: 'accent' },
] as const;
const latencyLegend = [
  ...latencyLines.map(({ label, color }) => ({ label, color: `var(--${color})`, isLine: true })),
  { label: 'Distribution', color: 'var(--bar)' },
];

export function RateCharts({ series, rates, marks, cursor, callFilter }: RateChartsProps) {
  const { fromMs, stepMs } = rates;
  const { zone } = settings.value;
  const countedFromMs = Math.max(rates.summarisedFrom ?? fromMs, rates.expiredToMs ?? 0);
  const isCounted = (step: number): boolean => fromMs + step * stepMs >= countedFromMs;
  const stepCount = series.calls.length;
  const callRates = toRatesPerSecond(series.calls, rates);
  const peakCallRate = Math.max(0, ...callRates);
  const callAxis = buildValueAxis(peakCallRate, String, 0.001);
  const errorPercents = series.errors.map((count, step) => (100 * count) / Math.max(1, series.calls[step] ?? 0));
  const errorAxis = buildValueAxis(Math.max(minErrorAxisPercent, ...errorPercents), (percent) => `${percent}%`);
  const grid = buildHeatmapGrid({ durations: series.durations, errorDurations: [] });
  const formatStep = (step: number): string => formatClock(fromMs + step * stepMs, zone);
  /** Formats the time range, with any deployment in it. */
  const describeRange = ({ from, to }: AxisRange): string => {
    const mark = marks.find(({ atMs }) => atMs >= fromMs + from * stepMs && atMs < fromMs + to * stepMs);
    const time = to - from === 1 ? formatStep(from) : `${formatStep(from)} to ${formatStep(to)}`;
    return mark === undefined ? time : `${time}, ${mark.text}`;
  };
  /**
   * Returns a function that formats the caption for a range of steps. `describeSeries` describes that slice of the
   * series.
   */
  const createCaptionFormatter =
    (describeSeries: (slicedSeries: RateSeries, isComplete: boolean) => string) =>
    (range: AxisRange | null): string =>
      range === null
        ? describeSeries(series, isCounted(0))
        : `${describeRange(range)}: ${describeSeries(sliceSeries(series, range), isCounted(range.from))}`;
  const describeCalls = ({ from, to }: AxisRange): string => {
    const callCount = sumValues(series.calls.slice(from, to));
    if (!isCounted(from)) return incompleteCaption;
    const elapsedMs = Math.min(to * stepMs, rates.durationMs) - from * stepMs;
    return describeCallCount(callCount, (1_000 * callCount) / Math.max(1_000, elapsedMs));
  };
  const sharedProps = {
    fromMs,
    stepMs,
    steps: stepCount,
    marks,
    cursor,
    unsearched: [{ fromMs, toMs: countedFromMs }],
  };
  const openTraces = (overrides: Partial<CallFilter>, selectedSteps: AxisRange, durations?: DurationRange): void =>
    navigate(buildStepTracesLink({ ...callFilter, ...overrides }, { fromMs, stepMs }, selectedSteps, durations));
  return (
    <div class="card-grid">
      <TimeChart
        {...sharedProps}
        title="Calls per second"
        label="Calls over time"
        axis={callAxis.labels}
        describe={(range) =>
          range === null
            ? describeCallCount(sumValues(series.calls), peakCallRate, 'peak ')
            : `${describeRange(range)}: ${describeCalls(range)}`
        }
        draw={(area) => drawBars(area, callRates, callAxis.max, area.colors.bar)}
        onSelect={(selectedSteps) => openTraces({}, selectedSteps)}
      />
      <TimeChart
        {...sharedProps}
        title="Error rate"
        label="Errors over time"
        axis={errorAxis.labels}
        describe={createCaptionFormatter(describeErrors)}
        draw={(area) => drawBars(area, errorPercents, errorAxis.max, area.colors.error)}
        onSelect={(selectedSteps) => openTraces({ isFailed: true }, selectedSteps)}
      />
      <TimeChart
        {...sharedProps}
        canSelectHeight
        title="Latency"
        label="Latency over time"
        axis={getLatencyLabels(grid)}
        legend={latencyLegend}
        describe={createCaptionFormatter(describeDurations)}
        draw={(area) => {
          drawHeatmapCells(area, grid);
          for (const { quantile, color } of latencyLines)
            drawDurationLine(
              area,
              series.fineDurations.map((step) => step && computeQuantileNs(step, quantile)),
              grid,
              area.colors[color],
            );
        }}
        onSelect={(selectedSteps, heights) => {
          const [firstRow, endRow] = [Math.floor(heights.from * grid.rowCount), Math.ceil(heights.to * grid.rowCount)];
          openTraces({}, selectedSteps, {
            over: firstRow === 0 ? null : getRowStartNs(grid, firstRow),
            upTo: endRow === grid.rowCount ? null : getRowStartNs(grid, endRow),
          });
        }}
      />
    </div>
  );
}

/** Labels the powers of ten and, if the grid spans too few of them to show its scale, the values halfway between. */
function getLatencyLabels(grid: HeatmapGrid): readonly AxisLabel[] {
  const labels = getDurationLabels(grid);
  if (labels.length >= 2) return labels;
  const halfwayLabels = Array.from({ length: 11 }, (_, exponent) => 3 * 10 ** exponent)
    .map((ns) => ({ text: formatDuration(ns).replace(/\.0+ /, ' '), height: toRelativeHeight(grid, ns) }))
    .filter(({ height }) => height >= 0 && height <= 1);
  return [...labels, ...halfwayLabels];
}

const sliceSeries = (
  { name, calls, errors, durations, fineDurations }: RateSeries,
  { from, to }: AxisRange,
): RateSeries => ({
  name,
  calls: calls.slice(from, to),
  errors: errors.slice(from, to),
  durations: durations.slice(from, to),
  fineDurations: fineDurations.slice(from, to),
});

/** Returns `120 calls, 2.00/s`, without the rate if it is low. */
const describeCallCount = (callCount: number, perSecond: number, ratePrefix = ''): string =>
  pluralize(callCount, 'call') +
  (isLowRate(callCount, perSecond) ? '' : `, ${ratePrefix}${formatCalls(callCount, perSecond)}`);

function describeErrors({ calls, errors }: RateSeries, isComplete: boolean): string {
  const errorCount = sumValues(errors);
  return errorCount === 0
    ? isComplete
      ? 'No errors'
      : incompleteCaption
    : `${formatCount(errorCount)} of ${pluralize(sumValues(calls), 'call')} failed (${formatPercent(errorCount, sumValues(calls))})`;
}

function describeDurations({ fineDurations }: RateSeries, isComplete: boolean): string {
  const mergedDurations = mergeDurations(fineDurations);
  const [p50Ns, p95Ns] = [computeQuantileNs(mergedDurations, 0.5), computeQuantileNs(mergedDurations, 0.95)];
  return p50Ns === null || p95Ns === null
    ? isComplete
      ? 'No calls'
      : incompleteCaption
    : `p50 ${formatQuantile(p50Ns)}, p95 ${formatQuantile(p95Ns)}`;
}
