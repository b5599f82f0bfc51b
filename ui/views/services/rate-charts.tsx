/** Rate, errors and durations over time, side by side, with one cursor. Dragging leads to the traces. */
import type { Signal } from '@preact/signals';
import { joinedDurations, withinNs } from '../../../src/common/duration-quantile.ts';
import { navigate } from '../../router.ts';
import { drawBars, drawCells, drawDecades, drawDurations } from '../../charts/draw-series.ts';
import { buildHeatmapGrid, type DurationRange, getRowStartNs } from '../../charts/heatmap-grid.ts';
import type { Range } from '../../charts/range.ts';
import { type ChartCursor, TimeChart } from '../../charts/time-chart.tsx';
import type { ChartMark } from '../../charts/time-ticks.ts';
import { formatClock, formatCount, formatDuration } from '../../format.ts';
import { settings } from '../../settings.ts';
import { perSecond, perSecondText, type Rates, type Series, shareText, sumOf } from './rates.ts';
import { type Behind, tracesBetween } from './traces-of.ts';

export interface RateChartsProps {
  readonly series: Series;
  readonly rates: Rates;
  readonly marks: readonly ChartMark[];
  readonly cursor: Signal<ChartCursor | null>;
  readonly behind: Behind;
}

/** If fewer calls fail, they do not fill the chart. */
const fullShare = 0.1;

export function RateCharts({ series, rates, marks, cursor, behind }: RateChartsProps) {
  const { fromMs, stepMs } = rates;
  const { zone } = settings.value;
  const steps = series.calls.length;
  const calls = perSecond(series.calls, rates);
  const errors = perSecond(series.errors, rates);
  const mostCalls = Math.max(...calls, 1e-9);
  // A few failures stay low.
  const mostErrors = Math.max(...errors, fullShare * mostCalls);
  const grid = buildHeatmapGrid({ durations: series.durations, errorDurations: [] });
  const clock = (step: number): string => formatClock(fromMs + step * stepMs, zone);
  /** When, and what happened then. */
  const when = ({ from, to }: Range): string => {
    const mark = marks.find(({ atMs }) => atMs >= fromMs + from * stepMs && atMs < fromMs + to * stepMs);
    const time = to - from === 1 ? clock(from) : `${clock(from)} to ${clock(to)}`;
    return mark === undefined ? time : `${time}, ${mark.text}`;
  };
  /** `words` says what there is in some steps. */
  const say =
    (words: (part: Series) => string) =>
    (range: Range | null): string =>
      range === null ? words(series) : `${when(range)}: ${words(partOf(series, range))}`;
  const common = { fromMs, stepMs, steps, marks, cursor };
  const open = (more: Partial<Behind>, chosen: Range, durations?: DurationRange): void =>
    navigate(tracesBetween({ ...behind, ...more }, { fromMs, stepMs }, chosen, durations));
  return (
    <div class="charts">
      <TimeChart
        {...common}
        title="Calls"
        label="Calls over time"
        describe={(range) =>
          range === null
            ? `up to ${perSecondText(mostCalls)}/s`
            : `${when(range)}: ${perSecondText(meanOf(calls.slice(range.from, range.to)))}/s`
        }
        draw={(area) => drawBars(area, calls, mostCalls, area.colors.bar)}
        onSelect={(chosen) => open({}, chosen)}
      />
      <TimeChart
        {...common}
        title="Errors"
        label="Errors over time"
        describe={say(errorWords)}
        draw={(area) => drawBars(area, errors, mostErrors, area.colors.error)}
        onSelect={(chosen) => open({ isFailed: true }, chosen)}
      />
      <TimeChart
        {...common}
        selectsHeight
        title="Duration"
        label="Durations over time"
        describe={say(durationWords)}
        draw={(area) => {
          drawCells(area, grid);
          const lines = [
            [0.5, area.colors.text],
            [0.95, area.colors.accent],
          ] as const;
          for (const [share, colour] of lines)
            drawDurations(
              area,
              series.fineDurations.map((step) => step && withinNs(step, share)),
              grid,
              colour,
            );
          drawDecades(area, grid);
        }}
        onSelect={(chosen, heights) => {
          const [first, end] = [Math.floor(heights.from * grid.rows), Math.ceil(heights.to * grid.rows)];
          open({}, chosen, {
            over: first === 0 ? null : getRowStartNs(grid, first),
            upTo: end === grid.rows ? null : getRowStartNs(grid, end),
          });
        }}
      />
    </div>
  );
}

const partOf = ({ name, calls, errors, durations, fineDurations }: Series, { from, to }: Range): Series => ({
  name,
  calls: calls.slice(from, to),
  errors: errors.slice(from, to),
  durations: durations.slice(from, to),
  fineDurations: fineDurations.slice(from, to),
});

const meanOf = (values: readonly number[]): number => sumOf(values) / Math.max(1, values.length);

function errorWords({ calls, errors }: Series): string {
  const failed = sumOf(errors);
  return failed === 0 ? 'none' : `${formatCount(failed)}, ${shareText(failed, sumOf(calls))} of the calls`;
}

function durationWords({ fineDurations }: Series): string {
  const all = joinedDurations(fineDurations);
  const [p50, p95] = [withinNs(all, 0.5), withinNs(all, 0.95)];
  return p50 === null || p95 === null
    ? 'no call'
    : `half up to ${formatDuration(p50)}, 95 % up to ${formatDuration(p95)}`;
}
