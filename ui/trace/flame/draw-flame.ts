/** Draws a flame graph, and finds what is at a place in it. */
import { chartFont } from '../../charts/canvas.ts';
import { rangeLength } from '../../charts/range.ts';
import { formatDuration } from '../../format.ts';
import type { Scene } from '../scene.ts';
import { endOf, none, saidOf } from '../trace.ts';
import { boxHeight, type FlameLayout } from './flame-layout.ts';

/** px */
const textLeast = 36;

export interface FlameScene extends Scene {
  readonly layout: FlameLayout;
}

interface Screen {
  readonly width: number;
  readonly height: number;
  /** px of the drawing that are above the screen. */
  readonly top: number;
}

export function drawFlame(pen: CanvasRenderingContext2D, scene: FlameScene, { width, height, top }: Screen): void {
  const { trace, rows, range, layout, palette, colours, cursor, matches } = scene;
  const scale = width / rangeLength(range);
  const xOf = (ns: number): number => (ns - range.from) * scale;
  pen.font = chartFont;
  pen.textBaseline = 'middle';
  pen.fillStyle = palette.faint;
  for (const [row, from] of rows.from.entries()) {
    const stem = stemOf(scene, row);
    const left = xOf(trace.startNs[rows.members[from] as number] as number);
    if (stem === null || stem.from - top > height || stem.to < top || left < 0 || left > width) continue;
    pen.fillRect(left, stem.from - top, 1, stem.to - stem.from);
  }
  for (const [row, boxTop] of layout.top.entries()) {
    const y = boxTop - top;
    if (boxTop === none || y > height || y + boxHeight < 0) continue;
    const from = rows.from[row] as number;
    for (const span of rows.members.slice(from, from + (rows.size[row] as number))) {
      const left = Math.max(-2, xOf(trace.startNs[span] as number));
      const right = Math.min(width + 2, Math.max(left + 1, xOf(endOf(trace, span))));
      if (right < 0 || left > width) continue;
      const colour = colours[trace.service[span] as number] ?? palette.quiet;
      const box = [left, y, Math.max(1, right - left - 1), boxHeight - 1] as const;
      // It hides the stems behind it.
      pen.fillStyle = palette.ground;
      pen.fillRect(...box);
      // Text can be read on a light shade of each colour.
      pen.globalAlpha = 0.35;
      pen.fillStyle = colour;
      pen.fillRect(...box);
      pen.globalAlpha = 1;
      pen.fillRect(box[0], box[1], Math.min(2, box[2]), box[3]);
      if (trace.isError[span] === 1) {
        pen.fillStyle = palette.error;
        pen.fillRect(box[0], y + boxHeight - 4, box[2], 3);
      }
      if (row === cursor || matches?.[span] === 1) {
        pen.strokeStyle = row === cursor ? palette.accent : palette.text;
        pen.lineWidth = 2;
        pen.strokeRect(box[0] + 1, box[1] + 1, Math.max(1, box[2] - 2), box[3] - 2);
      }
      if (right - left < textLeast) continue;
      const text = `${saidOf(trace, span)}  ${formatDuration(trace.durationNs[span] as number)}`;
      pen.fillStyle = palette.text;
      pen.fillText(fitted(pen, text, right - Math.max(0, left) - 12), Math.max(0, left) + 6, y + boxHeight / 2);
    }
  }
}

/** The line from a caller down to a call that ran beside others, and so does not touch it. null: it needs none. */
export function stemOf(
  { rows, layout }: Pick<FlameScene, 'rows' | 'layout'>,
  row: number,
): { readonly from: number; readonly to: number } | null {
  const to = layout.top[row] as number;
  let caller = rows.parent[row] as number;
  while (caller !== none && layout.top[caller] === none) caller = rows.parent[caller] as number;
  if (to === none || caller === none) return null;
  const from = (layout.top[caller] as number) + boxHeight;
  return from === to ? null : { from, to };
}

/** As much of the text as has room. */
function fitted(pen: CanvasRenderingContext2D, text: string, width: number): string {
  const whole = pen.measureText(text).width;
  if (whole <= width) return text;
  const count = Math.floor((text.length * width) / whole) - 1;
  return count < 3 ? '' : `${text.slice(0, count).toWellFormed()}…`;
}

/** The row and span at a time and height; null: there is none. `nearNs`: boxes are at least so long. */
export function boxAt(
  { trace, rows, layout }: Pick<FlameScene, 'trace' | 'rows' | 'layout'>,
  { y, ns, nearNs }: { readonly y: number; readonly ns: number; readonly nearNs: number },
): { readonly row: number; readonly span: number } | null {
  for (const [row, top] of layout.top.entries()) {
    if (top === none || y < top || y >= top + boxHeight) continue;
    const from = rows.from[row] as number;
    for (const span of rows.members.slice(from, from + (rows.size[row] as number)))
      if (ns >= (trace.startNs[span] as number) - nearNs && ns <= endOf(trace, span) + nearNs) return { row, span };
  }
  return null;
}
