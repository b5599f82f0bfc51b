/** Canvas drawing for time charts: bars, duration heatmaps and percentile lines. */
import { type HeatmapGrid, toRelativeHeight } from './heatmap-grid.ts';
import type { PlotArea } from './time-chart.tsx';

/** Draws one bar per step, scaled so that `maxValue` fills the chart. */
export function drawBars(
  { ctx, height, stepWidth }: PlotArea,
  values: readonly number[],
  maxValue: number,
  color: string,
): void {
  ctx.fillStyle = color;
  for (const [step, value] of values.entries()) {
    if (value === 0) continue;
    const left = Math.round(step * stepWidth);
    const right = Math.max(left + 1, Math.round((step + 1) * stepWidth) - (stepWidth > 4 ? 1 : 0));
    // Keep small nonzero values visible.
    const barHeight = Math.max(2, (value / maxValue) * height);
    ctx.fillRect(left, height - barHeight, right - left, barHeight);
  }
}

/** Draws a heatmap: the more calls in a cell, the stronger its color. */
export function drawHeatmapCells(
  { ctx, height, stepWidth, colors }: PlotArea,
  { cells, rowCount, maxCount }: HeatmapGrid,
): void {
  const rowHeight = height / rowCount;
  ctx.fillStyle = colors.bar;
  for (const { column, row, count } of cells) {
    ctx.globalAlpha = 0.15 + 0.6 * (Math.log1p(count) / Math.log1p(maxCount));
    const left = Math.round(column * stepWidth);
    const right = Math.max(left + 1, Math.round((column + 1) * stepWidth) - (stepWidth > 4 ? 1 : 0));
    const top = Math.round(height - (row + 1) * rowHeight);
    ctx.fillRect(left, top, right - left, Math.round(height - row * rowHeight) - top - 1);
  }
  ctx.globalAlpha = 1;
}

/** Draws a line through one duration per step, with a break at each null value. */
export function drawDurationLine(
  { ctx, height, stepWidth }: PlotArea,
  durationsNs: readonly (number | null)[],
  grid: HeatmapGrid,
  color: string,
): void {
  ctx.strokeStyle = color;
  ctx.lineWidth = 1.5;
  ctx.beginPath();
  let isDrawing = false;
  for (const [step, durationNs] of durationsNs.entries()) {
    if (durationNs === null) {
      isDrawing = false;
      continue;
    }
    const top = height * (1 - toRelativeHeight(grid, Math.max(1, durationNs)));
    if (!isDrawing) ctx.moveTo(step * stepWidth, top);
    ctx.lineTo((step + 0.15) * stepWidth, top);
    ctx.lineTo((step + 0.85) * stepWidth, top);
    isDrawing = true;
  }
  ctx.stroke();
}
