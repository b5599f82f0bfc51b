/** The whole trace in a strip: time by depth, in the colours of the services, with errors below. Dragging zooms. */
import { prepareCanvas } from '../charts/canvas.ts';
import type { Range } from '../charts/range.ts';
import type { Palette } from '../colors.ts';
import { endOf, type Trace } from './trace.ts';

const empty = 0;

export interface Cells {
  readonly width: number;
  readonly levels: number;
  /** For each cell, level by level: the number of a service + 1, or 0. */
  readonly service: Uint32Array;
  /** 1: a span that began in this column has failed. */
  readonly errors: Uint8Array;
}

/** The first span that gets to a cell has it. The cost does not grow with the length of the spans. */
export function cellsOf(trace: Trace, width: number, levelsMax: number): Cells {
  const { order, depth, startNs, service, isError, lengthNs } = trace;
  let deepest = 0;
  for (const of of depth) deepest = Math.max(deepest, of);
  const levels = Math.min(levelsMax, deepest + 1);
  const cells = new Uint32Array(width * levels);
  const errors = new Uint8Array(width);
  /** From each cell to the next one of its level that may be free; one more cell stands at the end. */
  const free = Uint32Array.from({ length: (width + 1) * levels }, (_, at) => at);
  const nextFree = (from: number): number => {
    let at = from;
    while (free[at] !== at) {
      free[at] = free[free[at] as number] as number;
      at = free[at] as number;
    }
    return at;
  };
  const scale = lengthNs === 0 ? 0 : width / lengthNs;
  for (const span of order) {
    const first = Math.min(width - 1, Math.floor((startNs[span] as number) * scale));
    if (isError[span] === 1) errors[first] = 1;
    const level = depth[span] as number;
    if (level >= levels) continue;
    const last = Math.max(first, Math.min(width - 1, Math.ceil(endOf(trace, span) * scale) - 1));
    const line = level * (width + 1);
    for (let at = nextFree(line + first); at <= line + last; at = nextFree(at)) {
      cells[at - level] = (service[span] as number) + 1;
      free[at] = at + 1;
    }
  }
  return { width, levels, service: cells, errors };
}

/** px for a strip that shows all levels, or as many as there is room for. */
export function minimapHeight(trace: Pick<Trace, 'depth'> | undefined): number {
  const deepest = trace?.depth.reduce((most, depth) => Math.max(most, depth), 0) ?? 0;
  return Math.min(62, 18 + 6 * deepest);
}

interface Look {
  readonly colours: readonly string[];
  readonly palette: Palette;
}

const errorHeight = 4;

export class Minimap {
  readonly #canvas: HTMLCanvasElement;
  /** The trace without the range. It stays while people scroll and zoom. */
  readonly #picture = document.createElement('canvas');
  #pictured: readonly unknown[] = [];
  #shown: readonly unknown[] = [];

  constructor(canvas: HTMLCanvasElement) {
    this.#canvas = canvas;
  }

  draw(trace: Trace, range: Range, look: Look): void {
    const { clientWidth: width, clientHeight: height } = this.#canvas;
    const pictured = [trace, look.palette, width, height, devicePixelRatio];
    const shown = [...pictured, range];
    if (width === 0 || isEqual(shown, this.#shown)) return;
    this.#shown = shown;
    const { ctx } = prepareCanvas(this.#canvas);
    if (!isEqual(pictured, this.#pictured)) {
      this.#pictured = pictured;
      this.#picture.width = this.#canvas.width;
      this.#picture.height = this.#canvas.height;
      const brush = this.#picture.getContext('2d');
      brush?.scale(devicePixelRatio, devicePixelRatio);
      if (brush !== null)
        drawCells(brush, cellsOf(trace, width, Math.floor((height - errorHeight - 6) / 2)), height, look);
    }
    ctx.drawImage(this.#picture, 0, 0, width, height);
    this.#drawRange(ctx, { width, height, range, trace, palette: look.palette });
  }

  #drawRange(
    pen: CanvasRenderingContext2D,
    {
      width,
      height,
      range,
      trace,
      palette,
    }: { width: number; height: number; range: Range; trace: Trace; palette: Palette },
  ): void {
    if (range.from <= 0 && range.to >= trace.lengthNs) return;
    const left = (range.from / trace.lengthNs) * width;
    const right = Math.max(left + 2, (range.to / trace.lengthNs) * width);
    pen.globalAlpha = 0.72;
    pen.fillStyle = palette.ground;
    pen.fillRect(0, 0, left, height);
    pen.fillRect(right, 0, width - right, height);
    pen.globalAlpha = 1;
    pen.fillStyle = palette.accent;
    pen.fillRect(left - 1, 0, 1, height);
    pen.fillRect(right, 0, 1, height);
  }
}

const isEqual = (a: readonly unknown[], b: readonly unknown[]): boolean =>
  a.length === b.length && a.every((value, index) => value === b[index]);

function drawCells(pen: CanvasRenderingContext2D, cells: Cells, height: number, { colours, palette }: Look): void {
  const { width, levels, service, errors } = cells;
  const levelHeight = Math.min(6, (height - errorHeight - 6) / levels);
  for (let level = 0; level < levels; level += 1)
    for (let from = 0; from < width;) {
      const of = service[level * width + from] as number;
      let to = from + 1;
      while (to < width && service[level * width + to] === of) to += 1;
      if (of !== empty) {
        pen.fillStyle = colours[of - 1] ?? palette.quiet;
        pen.fillRect(from, 3 + level * levelHeight, to - from, levelHeight - (levelHeight > 3 ? 1 : 0));
      }
      from = to;
    }
  pen.fillStyle = palette.error;
  for (let at = 0; at < width; at += 1)
    if (errors[at] === 1) pen.fillRect(at - 0.5, height - errorHeight, 2, errorHeight);
}
