/**
 * A chart over equal time steps. Charts that share a `cursor` highlight the same steps. Dragging selects a time range
 * and, optionally, a vertical range.
 */
import './charts.css';
import type { Signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { palette, type Palette } from '../colors.ts';
import { settings } from '../settings.ts';
import { Legend, type LegendItem } from '../shared/legend.tsx';
import { chartFont, prepareCanvas } from './canvas.ts';
import { getRangeLength, type AxisRange } from './range.ts';
import type { TimeZone } from '../format.ts';
import { type ChartMark, computeTimeTicks } from './time-ticks.ts';
import type { AxisLabel } from './value-axis.ts';

/** The drawing surface of a chart. `height` excludes the time axis. */
export interface PlotArea {
  readonly ctx: CanvasRenderingContext2D;
  readonly width: number;
  readonly height: number;
  readonly stepWidth: number;
  readonly colors: Palette;
}

/**
 * The highlighted steps, from `anchor` to `head` inclusive. As in a text selection, `head` is the end that moves, and
 * can precede `anchor`.
 */
export interface ChartCursor {
  readonly anchor: number;
  readonly head: number;
}

/** Returns the highlighted steps as a half-open range. */
export const toStepRange = ({ anchor, head }: ChartCursor): AxisRange => ({
  from: Math.min(anchor, head),
  to: Math.max(anchor, head) + 1,
});

export interface TimeChartProps {
  readonly title: string;
  /** Accessible description of the chart. */
  readonly label: string;
  readonly fromMs: number;
  readonly stepMs: number;
  /** Number of time steps. */
  readonly steps: number;
  /** The labels of the value axis, from `buildValueAxis` or `getDurationLabels`. Each gets a grid line. */
  readonly axis?: readonly AxisLabel[];
  /** Needed if the chart has more than one series. */
  readonly legend?: readonly LegendItem[];
  /** Events to annotate, such as deployments. */
  readonly marks?: readonly ChartMark[];
  readonly cursor: Signal<ChartCursor | null>;
  /** Returns the caption for a range of steps, or for the whole chart if `range` is null. */
  readonly describe: (range: AxisRange | null) => string;
  readonly draw: (area: PlotArea) => void;
  /**
   * Called after a click or drag. `steps` is a half-open range. If `canSelectHeight` is set, `heights` is the selected
   * vertical range, from 0 at the bottom to 1 at the top.
   */
  readonly onSelect?: (steps: AxisRange, heights: AxisRange) => void;
  readonly canSelectHeight?: boolean;
  /** Handles a click in place of `onSelect`. */
  readonly onPoint?: (point: ChartPoint) => void;
  /** Called with null when the pointer leaves the chart or starts to drag. */
  readonly onHover?: (point: ChartPoint | null) => void;
  /** Time that was not searched completely. It is hatched, so that it does not look like time without spans. */
  readonly unsearched?: readonly { readonly fromMs: number; readonly toMs: number }[];
  /** An overlay, such as a tooltip. */
  readonly children?: ComponentChildren;
}

export interface ChartPoint {
  readonly step: number;
  /** From 0 at the bottom of the chart to 1 at the top. */
  readonly height: number;
}

const labelHeightPx = 14;
/** Overlapping mark labels are stacked on up to this many lines. */
const maxLabelLines = 3;

interface Drag {
  readonly x: number;
  readonly y: number;
  toX: number;
  toY: number;
}

export function TimeChart(props: TimeChartProps) {
  const { title, label, fromMs, stepMs, steps, marks = [], cursor, describe, canSelectHeight = false } = props;
  const { axis = [], legend, unsearched = [] } = props;
  const canvas = useRef<HTMLCanvasElement>(null);
  const drag = useRef<Drag | null>(null);
  const colors = palette.value;
  const { zone } = settings.value;
  const cursorSteps = cursor.value === null ? null : toStepRange(cursor.value);
  const draw = (): void => {
    if (canvas.current === null) return;
    const { ctx, width, height: canvasHeight } = prepareCanvas(canvas.current);
    const height = canvasHeight - axisHeightPx;
    const stepWidth = width / steps;
    ctx.fillStyle = colors.line;
    for (const tick of axis) ctx.fillRect(0, Math.round((1 - tick.height) * height), width, 1);
    const area = { ctx, width, height, stepWidth, colors };
    const toLeft = (ms: number): number => Math.min(width, Math.max(0, ((ms - fromMs) / stepMs) * stepWidth));
    for (const range of unsearched) drawUnsearched(area, toLeft(range.fromMs), toLeft(range.toMs));
    props.draw(area);
    drawTimeAxis(area, { from: fromMs, to: fromMs + steps * stepMs }, zone);
    ctx.font = chartFont;
    ctx.textBaseline = 'middle';
    const labelEndsPx = Array<number>(maxLabelLines).fill(0);
    for (const { atMs, label: name } of marks) {
      const left = Math.round(((atMs - fromMs) / (steps * stepMs)) * width);
      ctx.fillStyle = colors.accent;
      ctx.fillRect(left, 0, 1, height);
      ctx.beginPath();
      ctx.moveTo(left - 4, height + 7);
      ctx.lineTo(left + 5, height + 7);
      ctx.lineTo(left + 0.5, height);
      ctx.fill();
      const textWidth = ctx.measureText(name).width + 8;
      const labelLeft = left + textWidth > width ? left - textWidth : left + 1;
      const line = labelEndsPx.findIndex((end) => end <= labelLeft);
      // Skip a label that does not fit. The caption still shows the event on hover.
      if (line === -1) continue;
      labelEndsPx[line] = labelLeft + textWidth;
      const top = line * labelHeightPx;
      ctx.globalAlpha = 0.85;
      ctx.fillStyle = colors.raised;
      ctx.fillRect(labelLeft, top, textWidth, labelHeightPx);
      ctx.globalAlpha = 1;
      ctx.fillStyle = colors.accent;
      ctx.fillText(name, labelLeft + 4, top + labelHeightPx / 2);
    }
    ctx.fillStyle = colors.accent;
    if (cursorSteps !== null) {
      ctx.globalAlpha = 0.25;
      ctx.fillRect(cursorSteps.from * stepWidth, 0, Math.max(1, getRangeLength(cursorSteps) * stepWidth), height);
    }
    if (drag.current !== null && canSelectHeight) {
      const { x, y, toX, toY } = drag.current;
      ctx.fillRect(Math.min(x, toX), Math.min(y, toY), Math.abs(toX - x), Math.abs(toY - y));
    }
    ctx.globalAlpha = 1;
  };
  useEffect(draw);
  const latestDraw = useRef(draw);
  latestDraw.current = draw;
  useEffect(() => {
    if (canvas.current === null) return undefined;
    const observer = new ResizeObserver(() => latestDraw.current());
    observer.observe(canvas.current);
    return () => observer.disconnect();
  }, []);

  const toStep = (x: number): number =>
    Math.min(steps - 1, Math.max(0, Math.floor((x / (canvas.current?.clientWidth ?? 1)) * steps)));
  const toRelativeY = (top: number): number =>
    Math.min(1, Math.max(0, 1 - top / ((canvas.current?.clientHeight ?? 1) - axisHeightPx)));
  const finishDrag = ({ x, y, toX, toY }: Drag): void => {
    const isClick = Math.abs(toX - x) + Math.abs(toY - y) < 4;
    if (isClick && props.onPoint !== undefined) {
      props.onPoint({ step: toStep(x), height: toRelativeY(y) });
      return;
    }
    props.onSelect?.(
      { from: toStep(Math.min(x, toX)), to: toStep(Math.max(x, toX)) + 1 },
      isClick || !canSelectHeight
        ? { from: 0, to: 1 }
        : { from: toRelativeY(Math.max(y, toY)), to: toRelativeY(Math.min(y, toY)) },
    );
  };
  return (
    <figure class="card time-chart" aria-label={label}>
      <figcaption>
        <b>{title}</b> {legend === undefined ? null : <Legend items={legend} />}
        <span class="quiet truncate">{describe(cursorSteps)}</span>
      </figcaption>
      <div class="value-axis" aria-hidden="true" style={{ 'margin-bottom': `${axisHeightPx}px` }}>
        {axis.map(({ text, height }) => (
          <span key={height} style={{ '--height': height }}>
            {text}
          </span>
        ))}
      </div>
      <canvas
        ref={canvas}
        onPointerDown={(event) => {
          if (event.button !== 0) return;
          event.currentTarget.setPointerCapture(event.pointerId);
          const { offsetX: x, offsetY: y } = event;
          drag.current = { x, y, toX: x, toY: y };
        }}
        onPointerMove={({ offsetX, offsetY }) => {
          const pointerStep = toStep(offsetX);
          const anchor = drag.current === null ? pointerStep : toStep(drag.current.x);
          if (cursor.value?.anchor !== anchor || cursor.value.head !== pointerStep)
            cursor.value = { anchor, head: pointerStep };
          props.onHover?.(drag.current === null ? { step: pointerStep, height: toRelativeY(offsetY) } : null);
          if (drag.current === null) return;
          drag.current.toX = offsetX;
          drag.current.toY = offsetY;
          draw();
        }}
        onPointerLeave={() => {
          cursor.value = null;
          props.onHover?.(null);
        }}
        onPointerUp={() => {
          if (drag.current === null) return;
          const finishedDrag = drag.current;
          drag.current = null;
          finishDrag(finishedDrag);
        }}
        onPointerCancel={() => (drag.current = null)}
      />
      {props.children}
    </figure>
  );
}

const axisHeightPx = 17;

function drawUnsearched({ ctx, height, colors }: PlotArea, left: number, right: number): void {
  ctx.save();
  ctx.beginPath();
  ctx.rect(left, 0, right - left, height);
  ctx.clip();
  ctx.beginPath();
  for (let x = left - height; x < right; x += 8) {
    ctx.moveTo(x, height);
    ctx.lineTo(x + height, 0);
  }
  ctx.strokeStyle = colors.bar;
  ctx.lineWidth = 1;
  ctx.stroke();
  ctx.restore();
}

/** Draws the time axis below the plot area. `range` is in ms since the epoch. */
function drawTimeAxis({ ctx, width, height: top, colors }: PlotArea, range: AxisRange, zone: TimeZone): void {
  ctx.fillStyle = colors.line;
  ctx.fillRect(0, top, width, 1);
  ctx.font = chartFont;
  ctx.textBaseline = 'middle';
  for (const { atMs, text } of computeTimeTicks(range, width / 90, zone)) {
    const left = ((atMs - range.from) / getRangeLength(range)) * width;
    ctx.fillStyle = colors.line;
    ctx.fillRect(Math.round(left), top, 1, 5);
    ctx.fillStyle = colors.quiet;
    const textWidth = ctx.measureText(text).width;
    ctx.fillText(text, Math.min(Math.max(0, left - textWidth / 2), width - textWidth), top + 11);
  }
}
