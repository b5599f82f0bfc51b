/** One measure over time, with a line or a stacked bar for each group. */
import type { Signal } from '@preact/signals';
import { useState } from 'preact/hooks';
import type { MeasureSummary } from '../../../src/common/aggregate-response.ts';
import { drawLine } from '../../charts/draw-line.ts';
import type { AxisRange } from '../../charts/range.ts';
import { type ChartCursor, type PlotArea, TimeChart } from '../../charts/time-chart.tsx';
import { buildSignedAxis, type SignedAxis, toAxisHeight } from '../../charts/value-axis.ts';
import { formatInterval } from '../../format.ts';
import { describeSteps, getTimeChartProps, isPartialStep, openTraces } from './chart-actions.ts';
import { type ChartSeries, findNearestRow, layOutSeries, selectChartRows } from './chart-series.ts';
import {
  buildPresenceCondition,
  type ExploreRow,
  getPlottedValues,
  getSwatchColor,
  isStepUnsearched,
} from './explore-rows.ts';
import type { ExploreResult } from './fetch-result.ts';
import {
  describeMeasure,
  formatMeasureTick,
  formatMarkedValue,
  isAdditive,
  isCumulative,
  tryParseMeasure,
} from './measure-format.ts';

interface MeasureChartProps {
  readonly result: ExploreResult;
  readonly rows: readonly ExploreRow[];
  readonly measure: MeasureSummary;
  /** The position of the measure in the response. */
  readonly index: number;
  readonly prefersStack: boolean;
  readonly cursor: Signal<ChartCursor | null>;
  /** The highlighted row, which the charts share with the table. */
  readonly activeId: Signal<string | null>;
}

const maxTooltipRows = 8;

export function MeasureChart(props: MeasureChartProps) {
  const { result, rows, measure, index, prefersStack, cursor, activeId } = props;
  const { name, unit } = measure;
  const [hoveredStep, setHoveredStep] = useState<number | null>(null);
  const isStacked = prefersStack && isAdditive(name);
  const chartRows = selectChartRows(rows, isStacked, activeId.value);
  const activeRow = chartRows.find(({ id }) => id === activeId.value);
  const series = layOutSeries(result, chartRows, index, isStacked);
  const earlierSeries = (isStacked ? rows.slice(-1) : chartRows).flatMap((row) =>
    typeof row.previous === 'string' || result.comparison?.hasSameSteps !== true
      ? []
      : { row, ends: getPlottedValues(result.comparison.response, row.previous, index).slice(0, result.stepCount) },
  );
  const axis = buildSignedAxis(
    [...series, ...earlierSeries].flatMap(({ ends }) => ends),
    (value) => formatMeasureTick(value, unit),
    unit === 'count' ? 1 : 0,
  );
  const getOpacity = (row: ExploreRow): number => (activeRow === undefined || row === activeRow ? 1 : 0.25);
  const draw = (area: PlotArea): void => {
    for (const item of series.toReversed()) {
      const { row, ends } = item;
      const style = {
        color: row.color ?? area.colors[row.kind === 'unset' ? 'bar' : 'faint'],
        opacity: getOpacity(row),
      };
      if (isStacked) {
        drawStackLayer(area, item, axis, style);
        continue;
      }
      // A partial step has few spans. It is faded, so that it does not look like a drop in traffic or a recovery.
      const wholeSteps = ends.map((value, step) => (isPartialStep(result, step) ? null : value));
      drawLine(area, ends, axis, { ...style, opacity: 0.3 * style.opacity });
      drawLine(area, wholeSteps, axis, { ...style, markedStep: row === activeRow ? cursor.value?.head : undefined });
    }
    for (const { row, ends } of earlierSeries) {
      const color = isStacked ? area.colors.text : (row.color ?? area.colors.faint);
      drawLine(area, ends, axis, { color, opacity: 0.7 * getOpacity(row), isDashed: true });
    }
  };
  const describe = (steps: AxisRange | null): string => {
    if (steps === null) {
      const note = prefersStack && !isStacked ? ' (cannot be stacked)' : '';
      return `${isCumulative(name) ? 'Per' : 'In steps of'} ${formatInterval(result.stepMs)}${note}`;
    }
    const row = activeRow ?? rows.at(-1);
    if (row === undefined || steps.to - steps.from > 1) return `Zoom in: ${describeSteps(result, steps)}`;
    return `${describeSteps(result, steps)} · ${row.label}: ${formatStepValue(props, row, steps.from)}`;
  };
  return (
    <TimeChart
      {...getTimeChartProps(result)}
      title={describeMeasure(name)}
      label={`${describeMeasure(name)} over time`}
      axis={axis.labels}
      cursor={cursor}
      describe={describe}
      draw={draw}
      onHover={(point) => {
        setHoveredStep(point?.step ?? null);
        activeId.value = point === null ? null : (findNearestRow(series, axis, point)?.id ?? null);
      }}
      onPoint={(point) => {
        const row = findNearestRow(series, axis, point)?.current ?? result.response.total;
        const condition = getMeasuredCondition(measure, Number(row.series?.[index]?.[point.step]));
        openTraces(result, row, { steps: { from: point.step, to: point.step + 1 }, condition });
      }}
    >
      {hoveredStep === null ? null : <StepTooltip {...props} rows={chartRows} step={hoveredStep} />}
    </TimeChart>
  );
}

/** Returns the condition for the spans that contributed to a value. */
function getMeasuredCondition({ name, missing }: MeasureSummary, value: number): string {
  if (name.startsWith('error')) return value > 0 ? 'error' : '';
  const measure = tryParseMeasure(name);
  return missing > 0 && measure !== null && 'operand' in measure ? buildPresenceCondition(measure.operand) : '';
}

function drawStackLayer(
  { ctx, height, stepWidth }: PlotArea,
  { starts, ends }: ChartSeries,
  axis: SignedAxis,
  { color, opacity }: { readonly color: string; readonly opacity: number },
): void {
  const toTop = (value: number): number => Math.round(height * (1 - toAxisHeight(axis, value)));
  ctx.fillStyle = color;
  ctx.globalAlpha = 0.9 * opacity;
  for (const [step, end] of ends.entries()) {
    if (end === null) continue;
    const left = Math.round(step * stepWidth);
    const width = Math.max(1, Math.round((step + 1) * stepWidth) - left - (stepWidth > 4 ? 1 : 0));
    ctx.fillRect(left, toTop(end), width, toTop(starts[step] ?? 0) - toTop(end) || -1);
  }
  ctx.globalAlpha = 1;
}

function formatStepValue({ result, measure, index }: MeasureChartProps, row: ExploreRow, step: number): string {
  const { response, comparison } = result;
  const value = row.current.series?.[index]?.[step] ?? null;
  if (!value && isStepUnsearched(response, step)) return 'unknown';
  const text = formatMarkedValue(value, measure);
  if (
    comparison?.hasSameSteps !== true ||
    typeof row.previous === 'string' ||
    isStepUnsearched(comparison.response, step)
  )
    return text;
  const previous = row.previous.series?.[index]?.[step] ?? null;
  return previous === null
    ? text
    : `${text} (was ${formatMarkedValue(previous, comparison.response.measures[index] ?? measure)})`;
}

function StepTooltip(props: MeasureChartProps & { readonly step: number }) {
  const { result, rows, index, activeId, step } = props;
  const getValue = (row: ExploreRow): number => Number(row.current.series?.[index]?.[step] ?? -Number.MAX_VALUE);
  const listedRows = rows
    .toSorted((a, b) => getValue(b) - getValue(a))
    .filter(({ id }, rank) => rank < maxTooltipRows || id === activeId.value);
  const percent = (100 * (step + 0.5)) / result.stepCount;
  return (
    <div class="explore-tooltip" style={percent < 50 ? { left: `${percent}%` } : { right: `${100 - percent}%` }}>
      <p class="quiet">{describeSteps(result, { from: step, to: step + 1 })}</p>
      {listedRows.map((row) => (
        <p key={row.id} class={row.id === activeId.value ? 'nearest' : ''}>
          <i class="swatch" style={{ background: getSwatchColor(row) }} />
          <bdi class="truncate">{row.label}</bdi>
          {formatStepValue(props, row, step)}
        </p>
      ))}
    </div>
  );
}
