/** Drawing and hit testing for the flame graph. */
import { chartFont } from '../../charts/canvas.ts';
import { getRangeLength } from '../../charts/range.ts';
import { formatDuration } from '../../format.ts';
import { getRowSpans } from '../rows.ts';
import type { Scene } from '../scene.ts';
import { getEndNs, noIndex, formatSpanLabel } from '../trace.ts';
import { boxHeightPx, type FlameLayout } from './flame-layout.ts';

const minLabelWidthPx = 36;

export interface FlameScene extends Scene {
  readonly layout: FlameLayout;
}

interface VisibleArea {
  readonly width: number;
  readonly height: number;
  /** Vertical scroll offset, in px. */
  readonly top: number;
}

export function drawFlame(ctx: CanvasRenderingContext2D, scene: FlameScene, { width, height, top }: VisibleArea): void {
  const { trace, rows, range, layout, palette, colors, cursor, matches } = scene;
  const pxPerNs = width / getRangeLength(range);
  const toX = (ns: number): number => (ns - range.from) * pxPerNs;
  ctx.font = chartFont;
  ctx.textBaseline = 'middle';
  ctx.fillStyle = palette.faint;
  for (const [row, firstMember] of rows.firstMember.entries()) {
    const connector = getConnector(scene, row);
    const left = toX(trace.startNs[rows.members[firstMember] as number] as number);
    if (connector === null || connector.from - top > height || connector.to < top || left < 0 || left > width) continue;
    ctx.fillRect(left, connector.from - top, 1, connector.to - connector.from);
  }
  for (const [row, boxTop] of layout.top.entries()) {
    const y = boxTop - top;
    if (boxTop === noIndex || y > height || y + boxHeightPx < 0) continue;
    for (const span of getPaintOrder(scene, row)) {
      const left = Math.max(-2, toX(trace.startNs[span] as number));
      const right = Math.min(width + 2, Math.max(left + 1, toX(getEndNs(trace, span))));
      if (right < 0 || left > width) continue;
      const color = colors[trace.service[span] as number] ?? palette.quiet;
      const box = [left, y, Math.max(1, right - left - 1), boxHeightPx - 1] as const;
      // An opaque background hides the connector lines behind the box.
      ctx.fillStyle = palette.raised;
      ctx.fillRect(...box);
      // A light tint keeps the label readable on every color.
      ctx.globalAlpha = 0.35;
      ctx.fillStyle = color;
      ctx.fillRect(...box);
      ctx.globalAlpha = 1;
      ctx.fillRect(box[0], box[1], Math.min(2, box[2]), box[3]);
      if (trace.isError[span] === 1) {
        ctx.fillStyle = palette.error;
        ctx.fillRect(box[0], y + boxHeightPx - 4, box[2], 3);
      }
      if (row === cursor || matches?.[span] === 1) {
        ctx.strokeStyle = row === cursor ? palette.accent : palette.text;
        ctx.lineWidth = 2;
        ctx.strokeRect(box[0] + 1, box[1] + 1, Math.max(1, box[2] - 2), box[3] - 2);
      }
      if (right - left < minLabelWidthPx) continue;
      const text = `${formatSpanLabel(trace, span)}  ${formatDuration(trace.durationNs[span] as number)}`;
      ctx.fillStyle = palette.text;
      ctx.fillText(
        truncateToWidth(ctx, text, right - Math.max(0, left) - 12),
        Math.max(0, left) + 6,
        y + boxHeightPx / 2,
      );
    }
  }
}

/** Returns a row's spans from back to front. Grouped calls can overlap, so failed calls come last. */
const getPaintOrder = ({ trace, rows }: Pick<Scene, 'trace' | 'rows'>, row: number): number[] =>
  getRowSpans(rows, row).sort((a, b) => (trace.isError[a] as number) - (trace.isError[b] as number));

/** Returns the vertical line that connects a concurrent call to its caller, or null if their boxes already touch. */
export function getConnector(
  { rows, layout }: Pick<FlameScene, 'rows' | 'layout'>,
  row: number,
): { readonly from: number; readonly to: number } | null {
  const calleeTopPx = layout.top[row] as number;
  let caller = rows.parent[row] as number;
  while (caller !== noIndex && layout.top[caller] === noIndex) caller = rows.parent[caller] as number;
  if (calleeTopPx === noIndex || caller === noIndex) return null;
  const callerBottomPx = (layout.top[caller] as number) + boxHeightPx;
  return callerBottomPx === calleeTopPx ? null : { from: callerBottomPx, to: calleeTopPx };
}

function truncateToWidth(ctx: CanvasRenderingContext2D, text: string, width: number): string {
  const fullWidth = ctx.measureText(text).width;
  if (fullWidth <= width) return text;
  const charCount = Math.floor((text.length * width) / fullWidth) - 1;
  return charCount < 3 ? '' : `${text.slice(0, charCount).toWellFormed()}…`;
}

/** Returns the row and span at a time and height, or null. Boxes are widened by `toleranceNs` on each side. */
export function hitTest(
  { trace, rows, layout }: Pick<FlameScene, 'trace' | 'rows' | 'layout'>,
  { y, ns, toleranceNs }: { readonly y: number; readonly ns: number; readonly toleranceNs: number },
): { readonly row: number; readonly span: number } | null {
  for (const [row, top] of layout.top.entries()) {
    if (top === noIndex || y < top || y >= top + boxHeightPx) continue;
    for (const span of getPaintOrder({ trace, rows }, row).toReversed())
      if (ns >= (trace.startNs[span] as number) - toleranceNs && ns <= getEndNs(trace, span) + toleranceNs)
        return { row, span };
  }
  return null;
}
