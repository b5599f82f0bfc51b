/**
 * The minimap: an overview of the trace, with time on the x-axis and span depth on the y-axis, colored by service, with
 * error markers below. Drag to zoom.
 */
import { prepareCanvas } from '../charts/canvas.ts';
import type { Scene } from './scene.ts';
import { getEndNs, type Trace } from './trace.ts';

const emptyCell = 0;

export interface MinimapCells {
  readonly width: number;
  readonly levelCount: number;
  /** For each cell, level by level: the service's string ID plus 1, or 0 if the cell is empty. */
  readonly service: Uint32Array;
  /** 1 for each column in which a failed span starts. */
  readonly errors: Uint8Array;
}

/**
 * Assigns each cell to the first span that covers it. Filled cells are skipped, so the cost is independent of span
 * duration.
 */
export function rasterizeTrace(trace: Trace, width: number, maxLevels: number): MinimapCells {
  const { order, depth, startNs, service, isError, extentNs } = trace;
  let maxDepth = 0;
  for (const spanDepth of depth) maxDepth = Math.max(maxDepth, spanDepth);
  const levelCount = Math.min(maxLevels, maxDepth + 1);
  const cells = new Uint32Array(width * levelCount);
  const errors = new Uint8Array(width);
  /** Union-find pointers to the next free cell of the same level. Each level ends with a sentinel cell. */
  const nextFreeCell = Uint32Array.from({ length: (width + 1) * levelCount }, (_, index) => index);
  const findNextFreeCell = (startIndex: number): number => {
    let index = startIndex;
    while (nextFreeCell[index] !== index) {
      nextFreeCell[index] = nextFreeCell[nextFreeCell[index] as number] as number;
      index = nextFreeCell[index] as number;
    }
    return index;
  };
  const columnsPerNs = extentNs === 0 ? 0 : width / extentNs;
  for (const span of order) {
    if (trace.isPlaceholder[span] === 1) continue;
    const firstColumn = Math.min(width - 1, Math.floor((startNs[span] as number) * columnsPerNs));
    if (isError[span] === 1) errors[firstColumn] = 1;
    const level = depth[span] as number;
    if (level >= levelCount) continue;
    const lastColumn = Math.max(firstColumn, Math.min(width - 1, Math.ceil(getEndNs(trace, span) * columnsPerNs) - 1));
    const levelOffset = level * (width + 1);
    for (
      let index = findNextFreeCell(levelOffset + firstColumn);
      index <= levelOffset + lastColumn;
      index = findNextFreeCell(index)
    ) {
      // `cells` has no sentinels, so subtract one for each preceding level.
      cells[index - level] = (service[span] as number) + 1;
      nextFreeCell[index] = index + 1;
    }
  }
  return { width, levelCount, service: cells, errors };
}

/** Returns the height in px that shows all levels, up to a maximum. */
export function getMinimapHeight(trace: Pick<Trace, 'depth'> | undefined): number {
  const maxDepth = trace?.depth.reduce((max, depth) => Math.max(max, depth), 0) ?? 0;
  return Math.min(62, 18 + 6 * maxDepth);
}

const errorMarkerHeightPx = 4;

export class Minimap {
  readonly #canvas: HTMLCanvasElement;
  /** Caches the rendered trace without the range overlay, so that scrolling and zooming redraw only the overlay. */
  readonly #offscreen = document.createElement('canvas');
  /** The inputs with which each canvas was last drawn. A canvas is redrawn only if they change. */
  #offscreenInputs: readonly unknown[] = [];
  #drawnInputs: readonly unknown[] = [];

  constructor(canvas: HTMLCanvasElement) {
    this.#canvas = canvas;
  }

  draw(scene: Scene): void {
    const { trace, range, palette } = scene;
    const { clientWidth: width, clientHeight: height } = this.#canvas;
    const offscreenInputs = [trace, palette, width, height, devicePixelRatio];
    const drawnInputs = [...offscreenInputs, range];
    if (width === 0 || isEqual(drawnInputs, this.#drawnInputs)) return;
    this.#drawnInputs = drawnInputs;
    const { ctx } = prepareCanvas(this.#canvas);
    if (!isEqual(offscreenInputs, this.#offscreenInputs)) {
      this.#offscreenInputs = offscreenInputs;
      this.#offscreen.width = this.#canvas.width;
      this.#offscreen.height = this.#canvas.height;
      const offscreenCtx = this.#offscreen.getContext('2d');
      offscreenCtx?.scale(devicePixelRatio, devicePixelRatio);
      const maxLevels = Math.floor((height - errorMarkerHeightPx - 6) / 2);
      if (offscreenCtx !== null) drawCells(offscreenCtx, rasterizeTrace(trace, width, maxLevels), height, scene);
    }
    ctx.drawImage(this.#offscreen, 0, 0, width, height);
    this.#drawRange(ctx, width, height, scene);
  }

  /** Dims everything outside the zoomed range. */
  #drawRange(ctx: CanvasRenderingContext2D, width: number, height: number, { range, trace, palette }: Scene): void {
    if (range.from <= 0 && range.to >= trace.extentNs) return;
    const left = (range.from / trace.extentNs) * width;
    const right = Math.max(left + 2, (range.to / trace.extentNs) * width);
    ctx.globalAlpha = 0.72;
    ctx.fillStyle = palette.raised;
    ctx.fillRect(0, 0, left, height);
    ctx.fillRect(right, 0, width - right, height);
    ctx.globalAlpha = 1;
    ctx.fillStyle = palette.accent;
    ctx.fillRect(left - 1, 0, 1, height);
    ctx.fillRect(right, 0, 1, height);
  }
}

const isEqual = (a: readonly unknown[], b: readonly unknown[]): boolean =>
  a.length === b.length && a.every((value, index) => value === b[index]);

function drawCells(
  ctx: CanvasRenderingContext2D,
  cells: MinimapCells,
  height: number,
  { colors, palette }: Scene,
): void {
  const { width, levelCount, service, errors } = cells;
  const levelHeight = Math.min(6, (height - errorMarkerHeightPx - 6) / levelCount);
  for (let level = 0; level < levelCount; level += 1)
    for (let startColumn = 0; startColumn < width;) {
      const cell = service[level * width + startColumn] as number;
      let endColumn = startColumn + 1;
      while (endColumn < width && service[level * width + endColumn] === cell) endColumn += 1;
      if (cell !== emptyCell) {
        ctx.fillStyle = colors[cell - 1] ?? palette.quiet;
        ctx.fillRect(
          startColumn,
          3 + level * levelHeight,
          endColumn - startColumn,
          levelHeight - (levelHeight > 3 ? 1 : 0),
        );
      }
      startColumn = endColumn;
    }
  ctx.fillStyle = palette.error;
  for (let column = 0; column < width; column += 1)
    if (errors[column] === 1) ctx.fillRect(column - 0.5, height - errorMarkerHeightPx, 2, errorMarkerHeightPx);
}
