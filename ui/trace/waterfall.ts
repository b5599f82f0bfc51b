/**
 * Renders the waterfall. Names are DOM elements, so that they can be selected, read by screen readers and found by
 * tests. All bars are on one canvas, so that zooming touches no element. The elements are reused while scrolling.
 *
 * This bypasses Preact: the page supplies a scene, which is drawn at most once per frame.
 */
import { chartFont, prepareCanvas, createFrameScheduler } from '../charts/canvas.ts';
import { getRangeLength, computeTicks } from '../charts/range.ts';
import type { Palette } from '../colors.ts';
import { formatTick } from '../format.ts';
import { RowElementPool } from './row-elements.ts';
import { getRowSpans, type TraceRows } from './rows.ts';
import { rowHeightPx, type Scene } from './scene.ts';
import { formatSpanDuration, getEndNs } from './trace.ts';
import { eventLevels } from './events/event-columns.ts';

export interface WaterfallElements {
  readonly scroller: HTMLElement;
  /** Provides the scroll height of all rows. */
  readonly spacer: HTMLElement;
  readonly names: HTMLElement;
  readonly bars: HTMLCanvasElement;
  readonly ruler: HTMLCanvasElement;
}

/** Browsers cap the height of an element at about 17 million px. */
const maxScrollHeightPx = 15_000_000;
const barTopPx = 4;
const barHeightPx = 15;
/** Keeps event markers from being cut off at the edges. */
const markerMarginPx = 7;
/** Spacing of the dotted line that marks an untraced gap. */
const dotSpacingPx = 6;

export class WaterfallRenderer {
  readonly #dom: WaterfallElements;
  readonly #rowElements: RowElementPool;
  readonly #frameScheduler = createFrameScheduler(() => this.#draw());
  readonly #resizeObserver = new ResizeObserver(() => this.#resize());
  #scene: Scene | null = null;
  /** Height of the scroller, in px. */
  #height = 0;

  constructor(dom: WaterfallElements) {
    this.#dom = dom;
    this.#rowElements = new RowElementPool(dom.names);
    dom.scroller.addEventListener('scroll', this.#frameScheduler.request, { passive: true });
    this.#resizeObserver.observe(dom.scroller);
  }

  close(): void {
    this.#frameScheduler.cancel();
    this.#resizeObserver.disconnect();
    this.#dom.scroller.removeEventListener('scroll', this.#frameScheduler.request);
  }

  show(scene: Scene): void {
    const previousScene = this.#scene;
    const top = this.#getScrollTopPx();
    this.#scene = scene;
    if (previousScene?.rows !== scene.rows) {
      const height = Math.min(maxScrollHeightPx, scene.rows.count * rowHeightPx + 12);
      this.#dom.spacer.style.height = `${height}px`;
      if (previousScene !== null && top > 0)
        this.#scrollTo(computeAnchoredScrollTop(previousScene.rows, scene.rows, top));
    }
    this.#frameScheduler.request();
  }

  /**
   * Handles a resize. Keeps the selected row visible if the details panel would cover it, which happens mostly on
   * phones.
   */
  #resize(): void {
    const { cursor = -1 } = this.#scene ?? {};
    const wasVisible = cursor >= 0 && isRowVisible(cursor, this.#getScrollTopPx(), this.#height);
    this.#height = this.#dom.scroller.clientHeight;
    if (wasVisible) this.revealRow(cursor);
    this.#frameScheduler.request();
  }

  get rowsPerPage(): number {
    return Math.max(1, Math.floor(this.#dom.scroller.clientHeight / rowHeightPx) - 1);
  }

  /** Returns the row at a viewport y coordinate, or -1. */
  findRow(clientY: number): number {
    const { top } = this.#dom.scroller.getBoundingClientRect();
    const row = Math.floor((clientY - top + this.#getScrollTopPx()) / rowHeightPx);
    return this.#scene !== null && row >= 0 && row < this.#scene.rows.count ? row : -1;
  }

  /** Scrolls the row into view, with some context around it if it was far away. */
  revealRow(row: number): void {
    const { scroller } = this.#dom;
    const height = scroller.clientHeight;
    const top = this.#getScrollTopPx();
    if (isRowVisible(row, top, height)) return;
    const rowTop = row * rowHeightPx;
    const isNear = rowTop > top - 2 * rowHeightPx && rowTop < top + height + 2 * rowHeightPx;
    const targetTop = isNear ? (rowTop < top ? rowTop : rowTop + rowHeightPx - height) : rowTop - height / 3;
    this.#scrollTo(targetTop);
  }

  #scrollTo(topPx: number): void {
    this.#dom.scroller.scrollTop = Math.max(0, topPx) * this.#getScrollScale();
  }

  /**
   * Returns the ratio of scroll distance to row distance. It is below 1 only if the rows exceed `maxScrollHeightPx`.
   */
  #getScrollScale(): number {
    const { scroller, spacer } = this.#dom;
    const height = (this.#scene?.rows.count ?? 0) * rowHeightPx + 12;
    const viewportHeight = scroller.clientHeight;
    return height <= maxScrollHeightPx || height <= viewportHeight
      ? 1
      : (spacer.clientHeight - viewportHeight) / (height - viewportHeight);
  }

  #getScrollTopPx(): number {
    return this.#dom.scroller.scrollTop / this.#getScrollScale();
  }

  #draw(): void {
    const scene = this.#scene;
    if (scene === null) return;
    const { ruler, bars } = this.#dom;
    const top = this.#getScrollTopPx();
    const { rows } = scene;
    const firstRow = Math.max(0, Math.floor(top / rowHeightPx));
    const endRow = Math.min(rows.count, Math.ceil((top + this.#dom.scroller.clientHeight) / rowHeightPx) + 1);
    this.#rowElements.show(scene, firstRow, endRow, top);
    drawRuler(ruler, scene);
    const { ctx, width, height } = prepareCanvas(bars);
    const scale = width / getRangeLength(scene.range);
    drawGrid(ctx, { width, height }, scene);
    ctx.font = chartFont;
    ctx.textBaseline = 'middle';
    for (let row = firstRow; row < endRow; row += 1)
      drawRow(ctx, scene, row, { top: row * rowHeightPx - top, width, scale });
  }
}

const isRowVisible = (row: number, topPx: number, heightPx: number): boolean =>
  row * rowHeightPx >= topPx && (row + 1) * rowHeightPx <= topPx + heightPx;

/**
 * Scroll anchoring: returns the offset that keeps the first surviving visible row in place after rows are added or
 * removed.
 */
export function computeAnchoredScrollTop(previousRows: TraceRows, rows: TraceRows, topPx: number): number {
  const rowByKey = new Map(rows.span.map((span, row) => [`${span} ${rows.size[row]}`, row]));
  for (let row = Math.floor(topPx / rowHeightPx); row < previousRows.count; row += 1) {
    const newRow = rowByKey.get(`${previousRows.span[row]} ${previousRows.size[row]}`);
    if (newRow !== undefined) return topPx + (newRow - row) * rowHeightPx;
  }
  return 0;
}

interface RowGeometry {
  readonly top: number;
  readonly width: number;
  /** Pixels per nanosecond. */
  readonly scale: number;
}

function drawRow(ctx: CanvasRenderingContext2D, scene: Scene, row: number, { top, width, scale }: RowGeometry): void {
  const { trace, rows, range, palette, colors, path } = scene;
  const { startNs, durationNs, isError, service } = trace;
  const groupSize = rows.size[row] as number;
  const firstMember = rows.firstMember[row] as number;
  if (row === scene.cursor) {
    ctx.fillStyle = palette.chosen;
    ctx.fillRect(0, top, width, rowHeightPx);
  }
  const gap = rows.gaps.get(row);
  if (gap !== undefined) {
    ctx.fillStyle = palette.quiet;
    const [startX, endX] = [gap.fromNs, gap.untilNs].map((ns) => (ns - range.from) * scale) as [number, number];
    const firstDotX = startX + Math.max(0, Math.ceil(-startX / dotSpacingPx)) * dotSpacingPx;
    for (let position = firstDotX; position < Math.min(endX, width); position += dotSpacingPx)
      ctx.fillRect(position, top + barTopPx + barHeightPx / 2, 2, 2);
    return;
  }
  const color = colors[service[rows.span[row] as number] as number] ?? palette.quiet;
  const toX = (ns: number): number => (ns - range.from) * scale;
  let sumNs = 0;
  let errorCount = 0;
  /** The most recently painted interval of the row. */
  let paintedStartX = 0;
  let paintedEndX = -1;
  let rightmostX = -Infinity;
  let leftmostX = Infinity;
  /** The interval in which the row's spans are on the critical path. */
  let pathStartX = Infinity;
  let pathEndX = -Infinity;
  ctx.fillStyle = color;
  for (let position = firstMember; position < firstMember + groupSize; position += 1) {
    const span = rows.members[position] as number;
    sumNs += durationNs[span] as number;
    errorCount += isError[span] as number;
    const left = toX(startNs[span] as number);
    const right = Math.max(left + 2, toX(getEndNs(trace, span)));
    leftmostX = Math.min(leftmostX, left);
    rightmostX = Math.max(rightmostX, right);
    if ((path.untilNs[span] as number) > (path.fromNs[span] as number)) {
      pathStartX = Math.min(pathStartX, toX(path.fromNs[span] as number));
      pathEndX = Math.max(pathEndX, toX(path.untilNs[span] as number));
    }
    // In a large group, many calls fall on pixels that are already painted.
    const startsInPainted = left >= paintedStartX && left <= paintedEndX;
    if ((startsInPainted && right <= paintedEndX) || right < 0 || left > width) continue;
    const start = Math.max(startsInPainted ? paintedEndX : left, -2);
    const end = Math.min(right, width + 2);
    ctx.fillRect(start, top + barTopPx, end - start - (groupSize > 1 && end - start > 3 ? 1 : 0), barHeightPx);
    paintedStartX = startsInPainted ? paintedStartX : left;
    paintedEndX = end;
  }
  for (
    let position = firstMember, lastMarkerX = -4;
    errorCount > 0 && position < firstMember + groupSize;
    position += 1
  ) {
    const span = rows.members[position] as number;
    const left = toX(startNs[span] as number);
    if (isError[span] === 0 || left < lastMarkerX + 3 || left > width) continue;
    ctx.fillStyle = palette.error;
    ctx.fillRect(left, top + barTopPx - 2, 3, barHeightPx + 4);
    lastMarkerX = left;
  }
  if (pathEndX > 0 && pathStartX < width) {
    const startX = Math.max(0, pathStartX);
    ctx.fillStyle = palette.quiet;
    ctx.fillRect(startX, top + barTopPx + barHeightPx + 1, Math.max(1, Math.min(width, pathEndX) - startX), 1);
  }
  const text = `${formatSpanDuration(trace, rows.span[row] as number, sumNs)}${groupSize > 1 ? ' total' : ''}`;
  const hasMarkers = trace.eventLevel.length > 0;
  // The marker of an event at the end of a span reaches 7 px beyond its bar.
  drawLabel(ctx, text, { left: leftmostX, right: rightmostX, width, top, palette }, hasMarkers ? 12 : 6);
  if (hasMarkers) drawEventMarkers(ctx, scene, row, { top, width, scale });
}

/** Returns the markers to draw. Of two that would overlap, the more important one remains. */
export function selectMarkers(levelByX: ReadonlyMap<number, number>): [x: number, level: number][] {
  const markers: [number, number][] = [];
  for (const marker of [...levelByX].sort((a, b) => b[1] - a[1]))
    if (markers.every(([x]) => Math.abs(x - marker[0]) > 2 * markerMarginPx)) markers.push(marker);
  return markers;
}

/** Draws a diamond for each event, and a larger triangle for each exception. */
function drawEventMarkers(
  ctx: CanvasRenderingContext2D,
  { trace, rows, range, palette }: Scene,
  row: number,
  { top, width, scale }: RowGeometry,
): void {
  const levelByX = new Map<number, number>();
  for (const span of getRowSpans(rows, row))
    for (let event = trace.firstEvent[span] as number; event < (trace.firstEvent[span + 1] as number); event += 1) {
      // A log record can lie outside the trace. Its marker then appears at the edge.
      const ns = Math.min(
        trace.extentNs,
        Math.max(0, (trace.startNs[span] as number) + (trace.eventOffsetNs[event] as number)),
      );
      if (ns < range.from || ns > range.to) continue;
      const x = Math.round(Math.min(width - markerMarginPx, Math.max(markerMarginPx, (ns - range.from) * scale)));
      levelByX.set(x, Math.max(levelByX.get(x) ?? 0, trace.eventLevel[event] as number));
    }
  // The outline separates a marker from any service color.
  ctx.strokeStyle = palette.raised;
  ctx.lineWidth = 3;
  ctx.lineJoin = 'round';
  for (const [x, level] of selectMarkers(levelByX)) {
    const shape = level === eventLevels.exception ? 'l7 13h-14z' : 'l4 4-4 4-4-4z';
    const marker = new Path2D(`M${x} ${top + 1}${shape}`);
    ctx.fillStyle = [palette.text, palette.warn][level] ?? palette.error;
    ctx.stroke(marker);
    // oxlint-disable-next-line unicorn/no-array-fill-with-reference-type -- This fills a canvas, not an array.
    ctx.fill(marker);
  }
}

/** Draws the duration next to the bar, because no text color is readable on every service color. */
function drawLabel(
  ctx: CanvasRenderingContext2D,
  text: string,
  { left, right, width, top, palette }: { left: number; right: number; width: number; top: number; palette: Palette },
  gapPx: number,
): void {
  const centerY = top + barTopPx + barHeightPx / 2 + 0.5;
  ctx.fillStyle = palette.quiet;
  if (right < 0) ctx.fillText(`◂ ${text}`, 4, centerY);
  else if (left > width) {
    const labelWithArrow = `${text} ▸`;
    ctx.fillText(labelWithArrow, width - 4 - ctx.measureText(labelWithArrow).width, centerY);
  } else {
    const textWidth = ctx.measureText(text).width;
    if (right + gapPx + textWidth < width) ctx.fillText(text, right + gapPx, centerY);
    else if (left - gapPx - textWidth > 0) ctx.fillText(text, left - gapPx - textWidth, centerY);
    else {
      const x = Math.max(left, 0) + 4;
      ctx.fillStyle = palette.raised;
      // Leave a border of the bar around the label, so that the bar does not appear split in two.
      ctx.beginPath();
      ctx.roundRect(x, top + barTopPx + 1, textWidth + 8, barHeightPx - 2, 3);
      ctx.fill();
      ctx.fillStyle = palette.text;
      ctx.fillText(text, x + 4, centerY);
    }
  }
}

const tickSpacingPx = 110;
/** At least two ticks even on a phone, because a single tick gives no scale. */
const getTickCount = (width: number): number => Math.max(2, width / tickSpacingPx);

function drawGrid(
  ctx: CanvasRenderingContext2D,
  size: { width: number; height: number },
  { range, palette }: Scene,
): void {
  ctx.fillStyle = palette.line;
  for (const tick of computeTicks(range, getTickCount(size.width)).ticks)
    ctx.fillRect(Math.round(((tick - range.from) / getRangeLength(range)) * size.width), 0, 1, size.height);
}

export function drawRuler(canvas: HTMLCanvasElement, { range, palette }: Scene): void {
  const { ctx, width, height } = prepareCanvas(canvas);
  ctx.font = chartFont;
  ctx.textBaseline = 'middle';
  const { step, ticks } = computeTicks(range, getTickCount(width));
  let lastLabelEndX = 0;
  for (const tick of ticks) {
    const x = Math.round(((tick - range.from) / getRangeLength(range)) * width);
    ctx.fillStyle = palette.faint;
    ctx.fillRect(x, 0, 1, height);
    ctx.fillStyle = palette.quiet;
    const text = formatTick(tick, step);
    const textWidth = ctx.measureText(text).width;
    const left = x + 5 + textWidth <= width ? x + 5 : x - 5 - textWidth;
    if (left > lastLabelEndX) ctx.fillText(text, left, height / 2 + 0.5);
    lastLabelEndX = left + textWidth + 5;
  }
}
