/** Draws a series as a line on a linear axis. */
import type { PlotArea } from './time-chart.tsx';
import { type SignedAxis, toAxisHeight } from './value-axis.ts';

interface LineStyle {
  readonly color: string;
  readonly opacity?: number;
  readonly isDashed?: boolean;
  /** The step to mark with a dot. */
  readonly markedStep?: number | undefined;
}

/** The line breaks at each null. A value without neighbors becomes a dot, which would otherwise be invisible. */
export function drawLine(
  { ctx, height, stepWidth }: PlotArea,
  values: readonly (number | null)[],
  axis: SignedAxis,
  { color, opacity = 1, isDashed = false, markedStep }: LineStyle,
): void {
  const [line, dots] = [new Path2D(), new Path2D()];
  for (const [step, value] of values.entries()) {
    if (value === null) continue;
    const [x, y] = [(step + 0.5) * stepWidth, Math.max(1, height * (1 - toAxisHeight(axis, value)))];
    const isFirst = values[step - 1] == null;
    if (isFirst) line.moveTo(x, y);
    else line.lineTo(x, y);
    if (step !== markedStep && !(isFirst && values[step + 1] == null)) continue;
    dots.moveTo(x, y);
    dots.arc(x, y, step === markedStep ? 3.5 : 2, 0, 2 * Math.PI);
  }
  ctx.save();
  ctx.globalAlpha = opacity;
  ctx.strokeStyle = color;
  ctx.fillStyle = color;
  ctx.lineWidth = isDashed ? 1.25 : 1.75;
  ctx.lineJoin = 'round';
  ctx.setLineDash(isDashed ? [4, 4] : []);
  ctx.stroke(line);
  ctx.fill(dots);
  ctx.restore();
}
