/**
 * A chart over equal steps of time. Charts that get the same `cursor` show the same moment. Dragging chooses a part of the
 * time, and on request also a part of the height.
 */
import './charts.css';
import type { Signal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { palette, type Palette } from '../colours.ts';
import { settings } from '../settings.ts';
import { chartFont, cleared } from './canvas.ts';
import { lengthOf, type Range } from './range.ts';
import type { Zone } from '../format.ts';
import { type ChartMark, timeTicks } from './time-ticks.ts';

/** Where a chart draws: `height` is above the axis, and `stepWidth` is for each step. */
export interface Area {
  readonly pen: CanvasRenderingContext2D;
  readonly width: number;
  readonly height: number;
  readonly stepWidth: number;
  readonly colours: Palette;
}

/** The steps from `at` to `to`, or the other way round, that the reader points at. */
export interface Pointed {
  readonly at: number;
  readonly to: number;
}

/** Half open. */
export const stepsOf = ({ at, to }: Pointed): Range => ({ from: Math.min(at, to), to: Math.max(at, to) + 1 });

export interface TimeChartProps {
  readonly title: string;
  /** The whole chart in words, for those who do not see it. */
  readonly label: string;
  readonly fromMs: number;
  readonly stepMs: number;
  readonly steps: number;
  /** What happened. */
  readonly marks?: readonly ChartMark[];
  readonly cursor: Signal<Pointed | null>;
  /** What there is in these steps; null: in all. */
  readonly say: (steps: Range | null) => string;
  readonly draw: (area: Area) => void;
  /** `steps` is half open. `heights`: shares of the height from below, if `isBox`. */
  readonly onChoose: (steps: Range, heights: Range) => void;
  readonly isBox?: boolean;
}

/** px */
const labelHeight = 14;
/** Labels that are close to one another stand below one another. */
const labelLines = 3;

interface Drag {
  readonly x: number;
  readonly y: number;
  toX: number;
  toY: number;
}

export function TimeChart(props: TimeChartProps) {
  const { title, label, fromMs, stepMs, steps, marks = [], cursor, say, isBox = false } = props;
  const canvas = useRef<HTMLCanvasElement>(null);
  const drag = useRef<Drag | null>(null);
  const colours = palette.value;
  const { zone } = settings.value;
  const pointed = cursor.value === null ? null : stepsOf(cursor.value);
  const draw = (): void => {
    if (canvas.current === null) return;
    const { pen, width, height: all } = cleared(canvas.current);
    const height = all - axisHeight;
    const stepWidth = width / steps;
    props.draw({ pen, width, height, stepWidth, colours });
    const range = { from: fromMs, to: fromMs + steps * stepMs };
    drawTimeAxis(pen, { width, base: height, range, zone, colours });
    pen.font = chartFont;
    pen.textBaseline = 'middle';
    const ends = Array<number>(labelLines).fill(0);
    for (const { at, label: name } of marks) {
      const left = Math.round(((at - fromMs) / (steps * stepMs)) * width);
      pen.fillStyle = colours.accent;
      pen.fillRect(left, 0, 1, height);
      pen.beginPath();
      pen.moveTo(left - 4, height + 7);
      pen.lineTo(left + 5, height + 7);
      pen.lineTo(left + 0.5, height);
      pen.fill();
      const size = pen.measureText(name).width + 8;
      const from = left + size > width ? left - size : left + 1;
      const line = ends.findIndex((end) => end <= from);
      // The chart also says it when people point there.
      if (line === -1) continue;
      ends[line] = from + size;
      const top = line * labelHeight;
      pen.globalAlpha = 0.85;
      pen.fillStyle = colours.ground;
      pen.fillRect(from, top, size, labelHeight);
      pen.globalAlpha = 1;
      pen.fillStyle = colours.accent;
      pen.fillText(name, from + 4, top + labelHeight / 2);
    }
    pen.fillStyle = colours.accent;
    if (pointed !== null) {
      pen.globalAlpha = 0.25;
      pen.fillRect(pointed.from * stepWidth, 0, Math.max(1, lengthOf(pointed) * stepWidth), height);
    }
    if (drag.current !== null && isBox) {
      const { x, y, toX, toY } = drag.current;
      pen.fillRect(Math.min(x, toX), Math.min(y, toY), Math.abs(toX - x), Math.abs(toY - y));
    }
    pen.globalAlpha = 1;
  };
  useEffect(draw);
  const latest = useRef(draw);
  latest.current = draw;
  useEffect(() => {
    if (canvas.current === null) return undefined;
    const resized = new ResizeObserver(() => latest.current());
    resized.observe(canvas.current);
    return () => resized.disconnect();
  }, []);

  const stepAt = (x: number): number =>
    Math.min(steps - 1, Math.max(0, Math.floor((x / (canvas.current?.clientWidth ?? 1)) * steps)));
  const choose = ({ x, y, toX, toY }: Drag): void => {
    const height = (canvas.current?.clientHeight ?? 1) - axisHeight;
    const shareAt = (top: number): number => Math.min(1, Math.max(0, 1 - top / height));
    const isClick = Math.abs(toX - x) + Math.abs(toY - y) < 4;
    props.onChoose(
      { from: stepAt(Math.min(x, toX)), to: stepAt(Math.max(x, toX)) + 1 },
      isClick || !isBox ? { from: 0, to: 1 } : { from: shareAt(Math.max(y, toY)), to: shareAt(Math.min(y, toY)) },
    );
  };
  return (
    <figure class="time-chart" aria-label={label}>
      <figcaption>
        <b>{title}</b> <span>{say(pointed)}</span>
      </figcaption>
      <canvas
        ref={canvas}
        onPointerDown={(event) => {
          event.currentTarget.setPointerCapture(event.pointerId);
          const { offsetX: x, offsetY: y } = event;
          drag.current = { x, y, toX: x, toY: y };
        }}
        onPointerMove={({ offsetX, offsetY }) => {
          const to = stepAt(offsetX);
          const at = drag.current === null ? to : stepAt(drag.current.x);
          if (cursor.value?.at !== at || cursor.value.to !== to) cursor.value = { at, to };
          if (drag.current === null) return;
          drag.current.toX = offsetX;
          drag.current.toY = offsetY;
          draw();
        }}
        onPointerLeave={() => (cursor.value = null)}
        onPointerUp={() => {
          if (drag.current === null) return;
          const dragged = drag.current;
          drag.current = null;
          choose(dragged);
        }}
        onPointerCancel={() => (drag.current = null)}
      />
    </figure>
  );
}

// The axis at the foot of a chart over time.

const axisHeight = 17;

/** Draws below `base`. `range` is ms since 1970. */
function drawTimeAxis(
  pen: CanvasRenderingContext2D,
  { width, base, range, zone, colours }: { width: number; base: number; range: Range; zone: Zone; colours: Palette },
): void {
  pen.fillStyle = colours.line;
  pen.fillRect(0, base, width, 1);
  pen.font = chartFont;
  pen.textBaseline = 'middle';
  for (const { at, text } of timeTicks(range, width / 90, zone)) {
    const left = ((at - range.from) / lengthOf(range)) * width;
    pen.fillStyle = colours.line;
    pen.fillRect(Math.round(left), base, 1, 5);
    pen.fillStyle = colours.quiet;
    const size = pen.measureText(text).width;
    pen.fillText(text, Math.min(Math.max(0, left - size / 2), width - size), base + 11);
  }
}
