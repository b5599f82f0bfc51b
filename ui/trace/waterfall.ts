/**
 * The rows of a trace. Names are elements, so that people can select them, have them read aloud, and find them in tests. All
 * bars are on one canvas, so that a zoom touches no element. The elements are made once and used again while scrolling.
 *
 * Preact does not take part here: the page gives a scene, and at most once a frame all of it is drawn.
 */
import { chartFont, prepareCanvas, oncePerFrame } from '../charts/canvas.ts';
import { rangeLength, computeTicks } from '../charts/range.ts';
import type { Palette } from '../colors.ts';
import { formatDuration, formatTick } from '../format.ts';
import { Minimap } from './minimap.ts';
import { RowElements } from './row-elements.ts';
import type { Rows } from './rows.ts';
import { rowHeight, type Scene } from './scene.ts';
import { endOf } from './trace.ts';

export interface Parts {
  /** It scrolls. */
  readonly scroller: HTMLElement;
  /** As high as all rows together. */
  readonly tall: HTMLElement;
  readonly names: HTMLElement;
  readonly bars: HTMLCanvasElement;
  readonly ruler: HTMLCanvasElement;
  readonly minimap: HTMLCanvasElement | null;
}

/** Browsers forget what is below some 17 million px. */
const heightMax = 15_000_000;
const barTop = 6;
const barHeight = 12;
/** From dot to dot, where nothing was traced. */
const dotPx = 6;

export class Waterfall {
  readonly #parts: Parts;
  readonly #elements: RowElements;
  readonly #minimap: Minimap | null;
  readonly #frame = oncePerFrame(() => this.#draw());
  readonly #resized = new ResizeObserver(() => this.#resize());
  #scene: Scene | null = null;
  /** Of what scrolls, px. */
  #height = 0;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#elements = new RowElements(parts.names);
    this.#minimap = parts.minimap === null ? null : new Minimap(parts.minimap);
    parts.scroller.addEventListener('scroll', this.#frame.request, { passive: true });
    this.#resized.observe(parts.scroller);
  }

  close(): void {
    this.#frame.cancel();
    this.#resized.disconnect();
    this.#parts.scroller.removeEventListener('scroll', this.#frame.request);
  }

  show(scene: Scene): void {
    const before = this.#scene;
    const top = this.#topPx();
    this.#scene = scene;
    if (before?.rows !== scene.rows) {
      const height = Math.min(heightMax, scene.rows.count * rowHeight + 12);
      this.#parts.tall.style.height = `${height}px`;
      if (before !== null && top > 0) this.#scrollTo(topAfter(before.rows, scene.rows, top));
    }
    this.#frame.request();
  }

  /** What a selected span says can take the place of its row, above all on phones. */
  #resize(): void {
    const { cursor = -1 } = this.#scene ?? {};
    const wasInSight = cursor >= 0 && isInSight(cursor, this.#topPx(), this.#height);
    this.#height = this.#parts.scroller.clientHeight;
    if (wasInSight) this.reveal(cursor);
    this.#frame.request();
  }

  /** How many rows fit on the screen. */
  get page(): number {
    return Math.max(1, Math.floor(this.#parts.scroller.clientHeight / rowHeight) - 1);
  }

  /** The row at a height on the screen, or -1. */
  rowAt(clientY: number): number {
    const { top } = this.#parts.scroller.getBoundingClientRect();
    const row = Math.floor((clientY - top + this.#topPx()) / rowHeight);
    return this.#scene !== null && row >= 0 && row < this.#scene.rows.count ? row : -1;
  }

  /** Scrolls until the row is on the screen, with some rows around it if it was far away. */
  reveal(row: number): void {
    const { scroller } = this.#parts;
    const height = scroller.clientHeight;
    const top = this.#topPx();
    if (isInSight(row, top, height)) return;
    const at = row * rowHeight;
    const isNear = at > top - 2 * rowHeight && at < top + height + 2 * rowHeight;
    const wanted = isNear ? (at < top ? at : at + rowHeight - height) : at - height / 3;
    this.#scrollTo(wanted);
  }

  #scrollTo(topPx: number): void {
    this.#parts.scroller.scrollTop = Math.max(0, topPx) * this.#scale();
  }

  /** px of the page for each px of the rows. It is less than 1 only for more rows than a browser can scroll. */
  #scale(): number {
    const { scroller, tall } = this.#parts;
    const height = (this.#scene?.rows.count ?? 0) * rowHeight + 12;
    const visible = scroller.clientHeight;
    return height <= heightMax || height <= visible ? 1 : (tall.clientHeight - visible) / (height - visible);
  }

  #topPx(): number {
    return this.#parts.scroller.scrollTop / this.#scale();
  }

  #draw(): void {
    const scene = this.#scene;
    if (scene === null) return;
    const { ruler, bars } = this.#parts;
    const top = this.#topPx();
    const { rows } = scene;
    const first = Math.max(0, Math.floor(top / rowHeight));
    const last = Math.min(rows.count, Math.ceil((top + this.#parts.scroller.clientHeight) / rowHeight) + 1);
    this.#elements.show(scene, first, last, top);
    this.#minimap?.draw(scene.trace, scene.range, scene);
    drawRuler(ruler, scene);
    const { ctx, width, height } = prepareCanvas(bars);
    const scale = width / rangeLength(scene.range);
    drawGrid(ctx, { width, height }, scene);
    ctx.font = chartFont;
    ctx.textBaseline = 'middle';
    for (let row = first; row < last; row += 1) drawRow(ctx, scene, row, { top: row * rowHeight - top, width, scale });
  }
}

const isInSight = (row: number, topPx: number, heightPx: number): boolean =>
  row * rowHeight >= topPx && (row + 1) * rowHeight <= topPx + heightPx;

/** Where the first row on the screen that is still there stays in its place, after rows came or went. */
export function topAfter(before: Rows, rows: Rows, topPx: number): number {
  const placeOf = new Map(rows.span.map((span, row) => [`${span} ${rows.size[row]}`, row]));
  for (let row = Math.floor(topPx / rowHeight); row < before.count; row += 1) {
    const now = placeOf.get(`${before.span[row]} ${before.size[row]}`);
    if (now !== undefined) return topPx + (now - row) * rowHeight;
  }
  return 0;
}

interface Place {
  readonly top: number;
  readonly width: number;
  /** px for each ns */
  readonly scale: number;
}

function drawRow(pen: CanvasRenderingContext2D, scene: Scene, row: number, { top, width, scale }: Place): void {
  const { trace, rows, range, palette, colours, path } = scene;
  const { startNs, durationNs, isError, service } = trace;
  const size = rows.size[row] as number;
  const from = rows.from[row] as number;
  if (row === scene.cursor) {
    pen.fillStyle = palette.chosen;
    pen.fillRect(0, top, width, rowHeight);
  }
  const gap = rows.gaps.get(row);
  if (gap !== undefined) {
    pen.fillStyle = palette.quiet;
    const [begin, until] = [gap.fromNs, gap.untilNs].map((ns) => (ns - range.from) * scale) as [number, number];
    const first = begin + Math.max(0, Math.ceil(-begin / dotPx)) * dotPx;
    for (let at = first; at < Math.min(until, width); at += dotPx) pen.fillRect(at, top + barTop + barHeight / 2, 2, 2);
    return;
  }
  const colour = colours[service[rows.span[row] as number] as number] ?? palette.quiet;
  const xOf = (ns: number): number => (ns - range.from) * scale;
  let sumNs = 0;
  let failed = 0;
  /** The last part of the row that is painted. */
  let doneFrom = 0;
  let doneTo = -1;
  let rightmost = -Infinity;
  let leftmost = Infinity;
  pen.fillStyle = colour;
  for (let at = from; at < from + size; at += 1) {
    const span = rows.members[at] as number;
    sumNs += durationNs[span] as number;
    failed += isError[span] as number;
    const left = xOf(startNs[span] as number);
    const right = Math.max(left + 2, xOf(endOf(trace, span)));
    leftmost = Math.min(leftmost, left);
    rightmost = Math.max(rightmost, right);
    // Of a thousand calls, many end on a pixel that is painted already.
    const isBeside = left >= doneFrom && left <= doneTo;
    if ((isBeside && right <= doneTo) || right < 0 || left > width) continue;
    const start = Math.max(isBeside ? doneTo : left, -2);
    const end = Math.min(right, width + 2);
    pen.fillRect(start, top + barTop, end - start - (size > 1 && end - start > 3 ? 1 : 0), barHeight);
    doneFrom = isBeside ? doneFrom : left;
    doneTo = end;
  }
  for (let at = from, done = -4; failed > 0 && at < from + size; at += 1) {
    const span = rows.members[at] as number;
    const left = xOf(startNs[span] as number);
    if (isError[span] === 0 || left < done + 3 || left > width) continue;
    pen.fillStyle = palette.error;
    pen.fillRect(left, top + barTop - 2, 3, barHeight + 4);
    done = left;
  }
  if (size === 1) {
    const span = rows.span[row] as number;
    const [begin, until] = [xOf(path.fromNs[span] as number), xOf(path.untilNs[span] as number)];
    if (until > begin && until > 0 && begin < width) {
      pen.fillStyle = palette.text;
      pen.fillRect(
        Math.max(0, begin),
        top + barTop + barHeight + 1,
        Math.max(1, Math.min(width, until) - Math.max(0, begin)),
        1,
      );
    }
  }
  const text = `${formatDuration(sumNs)}${size > 1 ? ' in all' : ''}`;
  drawLabel(pen, text, { left: leftmost, right: rightmost, width, top, palette });
}

/** The duration stands beside the bar, because no text can be read on all of its colours. */
function drawLabel(
  pen: CanvasRenderingContext2D,
  text: string,
  { left, right, width, top, palette }: { left: number; right: number; width: number; top: number; palette: Palette },
): void {
  const middle = top + barTop + barHeight / 2 + 0.5;
  pen.fillStyle = palette.quiet;
  if (right < 0) pen.fillText(`◂ ${text}`, 4, middle);
  else if (left > width) {
    const whole = `${text} ▸`;
    pen.fillText(whole, width - 4 - pen.measureText(whole).width, middle);
  } else {
    const size = pen.measureText(text).width;
    if (right + 6 + size < width) pen.fillText(text, right + 6, middle);
    else if (left - 6 - size > 0) pen.fillText(text, left - 6 - size, middle);
    else {
      const at = Math.max(left, 0) + 4;
      pen.fillStyle = palette.ground;
      // The bar is seen on all sides, so that it does not look like two.
      pen.beginPath();
      pen.roundRect(at, top + barTop + 1, size + 8, barHeight - 2, 3);
      pen.fill();
      pen.fillStyle = palette.text;
      pen.fillText(text, at + 4, middle);
    }
  }
}

const pxForTick = 110;
/** On a phone, too, the first time alone would say nothing. */
const ticksWanted = (width: number): number => Math.max(2, width / pxForTick);

function drawGrid(
  pen: CanvasRenderingContext2D,
  size: { width: number; height: number },
  { range, palette }: Scene,
): void {
  pen.fillStyle = palette.line;
  for (const tick of computeTicks(range, ticksWanted(size.width)).ticks)
    pen.fillRect(Math.round(((tick - range.from) / rangeLength(range)) * size.width), 0, 1, size.height);
}

export function drawRuler(canvas: HTMLCanvasElement, { range, palette }: Scene): void {
  const { ctx, width, height } = prepareCanvas(canvas);
  ctx.font = chartFont;
  ctx.textBaseline = 'middle';
  const { step, ticks } = computeTicks(range, ticksWanted(width));
  /** Where the text before ends. */
  let doneTo = 0;
  for (const tick of ticks) {
    const at = Math.round(((tick - range.from) / rangeLength(range)) * width);
    ctx.fillStyle = palette.faint;
    ctx.fillRect(at, 0, 1, height);
    ctx.fillStyle = palette.quiet;
    const text = formatTick(tick, step);
    const size = ctx.measureText(text).width;
    const left = at + 5 + size <= width ? at + 5 : at - 5 - size;
    if (left > doneTo) ctx.fillText(text, left, height / 2 + 0.5);
    doneTo = left + size + 5;
  }
}
