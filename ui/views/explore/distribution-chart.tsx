/** A heatmap of the duration or of a numeric attribute, over all matching spans. */
import type { Signal } from '@preact/signals';
import { useState } from 'preact/hooks';
import type { AggregateHeatmap } from '../../../src/common/aggregate-response.ts';
import type { AxisRange } from '../../charts/range.ts';
import { type ChartCursor, type ChartPoint, type PlotArea, TimeChart } from '../../charts/time-chart.tsx';
import type { AxisLabel } from '../../charts/value-axis.ts';
import { formatInterval, pluralize } from '../../format.ts';
import { describeSteps, getTimeChartProps, openTraces } from './chart-actions.ts';
import type { ExploreResult } from './fetch-result.ts';
import { formatMeasureTick, formatMeasureValue } from './measure-format.ts';

interface DistributionChartProps {
  readonly result: ExploreResult;
  readonly heatmap: AggregateHeatmap;
  readonly cursor: Signal<ChartCursor | null>;
}

const maxAxisLabels = 8;

/** Labels round values on the logarithmic scale, or the bucket bounds if the range has too few of them. */
function buildAxis(bounds: readonly number[], unit: AggregateHeatmap['unit']): AxisLabel[] {
  const toLabel = (value: number, position: number): AxisLabel => ({
    text: formatMeasureTick(value, unit).replace(/\.0+ /, ' '),
    height: position / Math.max(1, bounds.length - 1),
  });
  const roundLabels = bounds.slice(1).flatMap((high, bucket) => {
    const low = bounds[bucket] ?? 0;
    const power = 10 ** Math.floor(Math.log10(high));
    const value = [power, 3 * power].find((candidate) => candidate > low && candidate <= high);
    return value === undefined ? [] : toLabel(value, bucket + (value - low) / (high - low));
  });
  const labels = roundLabels.length >= 3 && (bounds[0] ?? 0) >= 0 ? roundLabels : bounds.map(toLabel);
  return labels.filter((_, index) => index % Math.ceil(labels.length / maxAxisLabels) === 0);
}

export function DistributionChart({ result, heatmap: { bounds, counts, unit }, cursor }: DistributionChartProps) {
  const [hoveredBucket, setHoveredBucket] = useState<number | null>(null);
  const operand = result.query.heatmap ?? '';
  const bucketCount = Math.max(1, bounds.length - 1);
  const maxCount = Math.max(1, ...counts.map((column) => Math.max(0, ...column)));
  const toBucket = ({ height }: ChartPoint): number => Math.min(bucketCount - 1, Math.floor(height * bucketCount));
  const draw = ({ ctx, height, stepWidth, colors }: PlotArea): void => {
    const toTop = (bucket: number): number => Math.round(height * (1 - bucket / bucketCount));
    for (const [step, column] of counts.entries()) {
      const left = Math.round(step * stepWidth);
      const width = Math.max(1, Math.round((step + 1) * stepWidth) - left - (stepWidth > 4 ? 1 : 0));
      for (const [bucket, count] of column.entries()) {
        if (count === 0) continue;
        const isHovered = bucket === hoveredBucket && step === cursor.value?.head;
        ctx.fillStyle = isHovered ? colors.text : colors.accent;
        ctx.globalAlpha = isHovered ? 1 : 0.15 + 0.85 * Math.sqrt(count / maxCount);
        ctx.fillRect(left, toTop(bucket + 1), width, Math.max(1, toTop(bucket) - toTop(bucket + 1) - 1));
      }
    }
    ctx.globalAlpha = 1;
  };
  const describe = (steps: AxisRange | null): string => {
    if (steps === null) return `All groups together, in steps of ${formatInterval(result.stepMs)}`;
    if (hoveredBucket === null) return describeSteps(result, steps);
    const range = bounds.slice(hoveredBucket, hoveredBucket + 2).map((bound) => formatMeasureValue(bound, unit));
    const count = counts[steps.from]?.[hoveredBucket] ?? 0;
    return `${describeSteps(result, steps)} · ${range.join(' to ')}: ${pluralize(count, 'span')}`;
  };
  const buildCondition = (point: ChartPoint): string => {
    if (!counts[point.step]?.[toBucket(point)]) return '';
    const [low = 0, high = 0] = bounds.slice(toBucket(point));
    if (unit !== 'nanoseconds') return `${operand}>${low} ${operand}<=${high}`;
    const [lowMs, highMs] = [low, high].map((ns) => `${Math.floor(ns) / 1e6}ms`);
    return low < 0 ? `<=${highMs}` : `>${lowMs} <=${highMs}`;
  };
  return (
    <TimeChart
      {...getTimeChartProps(result)}
      title={`Distribution of ${operand}`}
      label={`Distribution of ${operand} over time`}
      axis={buildAxis(bounds, unit)}
      legend={[
        ...(maxCount > 1 ? [{ label: '1 span', color: 'color-mix(in srgb, var(--accent) 25%, transparent)' }] : []),
        { label: pluralize(maxCount, 'span'), color: 'var(--accent)' },
      ]}
      cursor={cursor}
      describe={describe}
      draw={draw}
      onHover={(point) => setHoveredBucket(point === null ? null : toBucket(point))}
      onPoint={(point) =>
        openTraces(result, result.response.total, {
          steps: { from: point.step, to: point.step + 1 },
          condition: buildCondition(point),
        })
      }
    />
  );
}
