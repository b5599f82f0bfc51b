/** Rate, error and duration (RED) charts with a shared cursor. Dragging over a chart opens the matching traces. */
import type { Signal } from '@preact/signals';
import { mergeDurations, computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { navigate } from '../../router.ts';
import { drawBars, drawHeatmapCells, drawDurationLabels, drawDurationLine } from '../../charts/draw-series.ts';
import { buildHeatmapGrid, type DurationRange, getRowStartNs } from '../../charts/heatmap-grid.ts';
import type { AxisRange } from '../../charts/range.ts';
import { type ChartCursor, TimeChart } from '../../charts/time-chart.tsx';
import type { ChartMark } from '../../charts/time-ticks.ts';
import { formatClock, formatCount, formatDuration } from '../../format.ts';
import { settings } from '../../settings.ts';
import { toRatesPerSecond, formatRate, type TrimmedRates, type RateSeries, formatPercent, sumValues } from './rates.ts';
import { type CallFilter, buildStepTracesLink } from './call-query.ts';

export interface RateChartsProps {
  readonly series: RateSeries;
  readonly rates: TrimmedRates;
  readonly marks: readonly ChartMark[];
  readonly cursor: Signal<ChartCursor | null>;
  readonly callFilter: CallFilter;
}

/** The error axis extends to at least this fraction of the peak call rate. */
const minErrorAxisFraction = 0.1;

export function RateCharts({ series, rates, marks, cursor, callFilter }: RateChartsProps) {
  const { fromMs, stepMs } = rates;
  const { zone } = settings.value;
  const stepCount = series.calls.length;
  const calls = toRatesPerSecond(series.calls, rates);
  const errors = toRatesPerSecond(series.errors, rates);
  const maxCallRate = Math.max(...calls, 1e-9);
  // Keep the bars low if only a few calls fail.
  const maxErrorAxisRate = Math.max(...errors, minErrorAxisFraction * maxCallRate);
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
    (describeSeries: (slicedSeries: RateSeries) => string) =>
    (range: AxisRange | null): string =>
      range === null
        ? describeSeries(series)
        : `${describeRange(range)}: ${describeSeries(sliceSeries(series, range))}`;
  const sharedProps = { fromMs, stepMs, steps: stepCount, marks, cursor };
  const openTraces = (overrides: Partial<CallFilter>, selectedSteps: AxisRange, durations?: DurationRange): void =>
    navigate(buildStepTracesLink({ ...callFilter, ...overrides }, { fromMs, stepMs }, selectedSteps, durations));
  return (
    <div class="charts">
      <TimeChart
        {...sharedProps}
        title="Calls"
        label="Calls over time"
        describe={(range) =>
          range === null
            ? `up to ${formatRate(maxCallRate)}/s`
            : `${describeRange(range)}: ${formatRate(mean(calls.slice(range.from, range.to)))}/s`
        }
        draw={(area) => drawBars(area, calls, maxCallRate, area.colors.bar)}
        onSelect={(selectedSteps) => openTraces({}, selectedSteps)}
      />
      <TimeChart
        {...sharedProps}
        title="Errors"
        label="Errors over time"
        describe={createCaptionFormatter(describeErrors)}
        draw={(area) => drawBars(area, errors, maxErrorAxisRate, area.colors.error)}
        onSelect={(selectedSteps) => openTraces({ isFailed: true }, selectedSteps)}
      />
      <TimeChart
        {...sharedProps}
        canSelectHeight
        title="Duration"
        label="Durations over time"
        describe={createCaptionFormatter(describeDurations)}
        draw={(area) => {
          drawHeatmapCells(area, grid);
          const lines = [
            [0.5, area.colors.text],
            [0.95, area.colors.accent],
          ] as const;
          for (const [quantile, color] of lines)
            drawDurationLine(
              area,
              series.fineDurations.map((step) => step && computeQuantileNs(step, quantile)),
              grid,
              color,
            );
          drawDurationLabels(area, grid);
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

const mean = (values: readonly number[]): number => sumValues(values) / Math.max(1, values.length);

function describeErrors({ calls, errors }: RateSeries): string {
  const errorCount = sumValues(errors);
  return errorCount === 0
    ? 'none'
    : `${formatCount(errorCount)}, ${formatPercent(errorCount, sumValues(calls))} of the calls`;
}

function describeDurations({ fineDurations }: RateSeries): string {
  const mergedDurations = mergeDurations(fineDurations);
  const [p50Ns, p95Ns] = [computeQuantileNs(mergedDurations, 0.5), computeQuantileNs(mergedDurations, 0.95)];
  return p50Ns === null || p95Ns === null
    ? 'no call'
    : `half up to ${formatDuration(p50Ns)}, 95 % up to ${formatDuration(p95Ns)}`;
}
