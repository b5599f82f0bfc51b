/**
 * Heatmap of spans by time and duration. Clicking a cell opens its newest trace, and dragging selects an area. On the
 * keyboard, arrows move between cells, Shift with arrows selects an area, and Enter confirms.
 */
import './heatmap.css';
import type { ComponentChildren } from 'preact';
import { useMemo, useRef, useState } from 'preact/hooks';
import { pluralize, formatClock, formatCount, formatDuration, formatTime } from '../format.ts';
import { useShortcuts } from '../shortcuts.ts';
import { settings } from '../settings.ts';
import {
  type HeatmapCell,
  buildHeatmapGrid,
  getDurationLabels,
  type DurationRange,
  formatDurationRange,
  toRelativeHeight,
  type TraceHistogram,
  findNeighborCell,
  getRowStartNs,
  countIncompleteColumns,
  computeShadePercent,
} from './heatmap-grid.ts';
import { computeTimeTicks } from './time-ticks.ts';

/** A rectangle of the heatmap: a time range and a duration range. */
export interface HeatmapArea extends DurationRange {
  readonly fromMs: number;
  readonly toMs: number;
}

/** A trace that is plotted individually, because the histogram may not have counted it. */
export interface HeatmapDot {
  readonly traceId: string;
  readonly atMs: number;
  readonly durationNs: number;
}

export interface HeatmapProps {
  readonly histogram: TraceHistogram;
  readonly dots: readonly HeatmapDot[];
  /** Singular noun for the counted items, such as `trace`. */
  readonly unit: string;
  readonly label: string;
  /** The active duration filter. Cells outside this range are dimmed. */
  readonly selectedRange: DurationRange;
  readonly onOpen: (cell: HeatmapArea) => void;
  readonly onSelect: (area: HeatmapArea) => void;
  /** Overlays drawn on top of the cells. */
  readonly children?: ComponentChildren;
}

type CellPosition = Pick<HeatmapCell, 'column' | 'row'>;
interface Drag {
  readonly from: CellPosition;
  readonly to: CellPosition;
}

const arrowDirections: Readonly<Record<string, { readonly right: number; readonly up: number }>> = {
  ArrowLeft: { right: -1, up: 0 },
  ArrowRight: { right: 1, up: 0 },
  ArrowUp: { right: 0, up: 1 },
  ArrowDown: { right: 0, up: -1 },
};
const isSameCell = (a: CellPosition, b: CellPosition): boolean => a.column === b.column && a.row === b.row;

export function Heatmap({ histogram, dots, unit, label, selectedRange, onOpen, onSelect, children }: HeatmapProps) {
  const { fromMs, stepMs } = histogram;
  const dotDurationsNs = dots.map(({ durationNs }) => durationNs);
  const grid = useMemo(() => buildHeatmapGrid(histogram, dotDurationsNs), [histogram, dots]);
  const { cells, columnCount, rowCount, maxCount } = grid;
  const incompleteColumnCount = countIncompleteColumns(histogram);
  const { zone } = settings.value;
  const gridRef = useRef<HTMLDivElement>(null);
  /** The cell that last had keyboard focus. */
  const [focusedPosition, setFocusedPosition] = useState<CellPosition | null>(null);
  const [drag, setDrag] = useState<Drag | null>(null);
  const [hoveredPosition, setHoveredPosition] = useState<CellPosition | null>(null);
  // Defaults to the slowest cell in the newest column.
  const currentCell =
    cells.find((cell) => focusedPosition !== null && isSameCell(cell, focusedPosition)) ??
    cells.reduce<HeatmapCell | undefined>(
      (newest, cell) => (cell.column > (newest?.column ?? -1) ? cell : newest),
      undefined,
    );

  const toArea = ({ from, to }: Drag): HeatmapArea => {
    const [top, bottom] = [Math.max(from.row, to.row), Math.min(from.row, to.row)];
    const [left, right] = [Math.min(from.column, to.column), Math.max(from.column, to.column)];
    return {
      over: bottom === 0 ? null : getRowStartNs(grid, bottom),
      upTo: top === rowCount - 1 ? null : getRowStartNs(grid, top + 1),
      fromMs: fromMs + left * stepMs,
      toMs: fromMs + (right + 1) * stepMs,
    };
  };
  const formatMinute = (ms: number): string => formatClock(ms, zone);
  const describeArea = (selection: HeatmapArea): string =>
    [`${formatMinute(selection.fromMs)} to ${formatMinute(selection.toMs)}`, formatDurationRange(selection)]
      .filter(Boolean)
      .join(', ');
  const describeCell = ({ column, row, count, errors }: HeatmapCell): string => {
    const durationRange = { over: row === 0 ? null : getRowStartNs(grid, row), upTo: getRowStartNs(grid, row + 1) };
    const errorSuffix = errors === 0 ? '' : `, ${formatCount(errors)} failed`;
    return `${formatMinute(fromMs + column * stepMs)}, ${formatDurationRange(durationRange)}: ${pluralize(count, unit)}${errorSuffix}`;
  };
  const locatePointer = (event: PointerEvent): CellPosition => {
    const box = gridRef.current?.getBoundingClientRect() ?? new DOMRect(0, 0, 1, 1);
    const toIndex = (fraction: number, length: number): number =>
      Math.min(length - 1, Math.max(0, Math.floor(fraction * length)));
    return {
      column: toIndex((event.clientX - box.left) / box.width, columnCount),
      row: toIndex((box.bottom - event.clientY) / box.height, rowCount),
    };
  };
  const finishDrag = (gesture: Drag): void => {
    setDrag(null);
    if (!isSameCell(gesture.from, gesture.to)) onSelect(toArea(gesture));
    else if (cells.some((cell) => isSameCell(cell, gesture.to))) onOpen(toArea(gesture));
  };
  const focusCell = ({ row, column }: CellPosition): void =>
    gridRef.current?.querySelector<HTMLElement>(`[data-cell="${row} ${column}"]`)?.focus();
  useShortcuts(currentCell === undefined ? {} : { chart: () => focusCell(currentCell) });
  const handleKeyDown = (event: KeyboardEvent): void => {
    const direction = arrowDirections[event.key];
    if (currentCell === undefined || event.ctrlKey || event.metaKey || event.altKey) return;
    if (direction !== undefined && event.shiftKey) {
      const { from, to } = drag ?? { from: currentCell, to: currentCell };
      const column = Math.min(columnCount - 1, Math.max(0, to.column + direction.right));
      const row = Math.min(rowCount - 1, Math.max(0, to.row + direction.up));
      setDrag({ from, to: { column, row } });
    } else if (direction !== undefined) {
      setDrag(null);
      focusCell(findNeighborCell(cells, currentCell, direction) ?? currentCell);
    } else if (event.key === 'Enter') finishDrag(drag ?? { from: currentCell, to: currentCell });
    else if (event.key === 'Escape' && drag !== null) setDrag(null);
    else if (event.key === 'Escape' && event.target instanceof HTMLElement) event.target.blur();
    else return;
    event.preventDefault();
  };

  const isOutsideSelection = ({ row }: HeatmapCell): boolean =>
    (selectedRange.over !== null && getRowStartNs(grid, row) < selectedRange.over) ||
    (selectedRange.upTo !== null && getRowStartNs(grid, row + 1) > selectedRange.upTo);
  const hoveredCell = cells.find((cell) => hoveredPosition !== null && isSameCell(cell, hoveredPosition));
  const rowsWithCells = [...new Set(cells.map(({ row }) => row))];
  const selectionDrag = drag === null || isSameCell(drag.from, drag.to) ? null : drag;
  return (
    <figure class="cells" style={{ '--rows': rowCount, '--columns': columnCount }}>
      {getDurationLabels(grid).map(({ text, height }) => (
        <span key={text} class="decade" aria-hidden="true" style={{ '--up': height }}>
          {text}
        </span>
      ))}
      <div
        ref={gridRef}
        class="field"
        role="grid"
        tabIndex={-1}
        aria-label={label}
        onKeyDown={handleKeyDown}
        onPointerDown={(event) => {
          if (event.button !== 0) return;
          event.currentTarget.setPointerCapture(event.pointerId);
          const from = locatePointer(event);
          setDrag({ from, to: from });
        }}
        onPointerMove={(event) => {
          const to = locatePointer(event);
          if (hoveredPosition === null || !isSameCell(to, hoveredPosition)) setHoveredPosition(to);
          if (drag !== null && event.currentTarget.hasPointerCapture(event.pointerId) && !isSameCell(to, drag.to))
            setDrag({ ...drag, to });
        }}
        onPointerUp={() => drag !== null && finishDrag(drag)}
        onPointerCancel={() => setDrag(null)}
        onPointerLeave={() => setHoveredPosition(null)}
      >
        {incompleteColumnCount === 0 ? null : (
          <div
            class="uncounted"
            title="Not fully searched"
            style={{ 'grid-row': '1 / -1', 'grid-column': `1 / ${incompleteColumnCount + 1}` }}
          />
        )}
        {rowsWithCells.map((row) => (
          <div key={row} role="row">
            {cells
              .filter((cell) => cell.row === row)
              .map((cell) => (
                <div
                  key={cell.column}
                  role="gridcell"
                  class={`${cell.errors > 0 ? 'failed' : ''} ${isOutsideSelection(cell) ? 'off' : ''}`}
                  aria-label={describeCell(cell)}
                  tabIndex={cell === currentCell ? 0 : -1}
                  data-cell={`${cell.row} ${cell.column}`}
                  onFocus={() => {
                    setFocusedPosition(cell);
                    setHoveredPosition(cell);
                  }}
                  onBlur={() => setHoveredPosition(null)}
                  style={{
                    'grid-row': rowCount - cell.row,
                    'grid-column': cell.column + 1,
                    '--more': `${computeShadePercent(cell.count, maxCount)}%`,
                    '--failed': cell.errors / cell.count,
                  }}
                />
              ))}
          </div>
        ))}
        {dots.map(({ traceId, atMs, durationNs }) => (
          // The dot is hidden from assistive technology, because the trace list has the same link.
          <a
            key={traceId}
            class="dot"
            href={`/ui/trace/${traceId}`}
            tabIndex={-1}
            aria-hidden="true"
            title={`${formatTime(atMs, zone, { fraction: false })}, ${formatDuration(durationNs)}`}
            onPointerDown={(event) => event.stopPropagation()}
            style={{
              left: `${(100 * (atMs - fromMs)) / (columnCount * stepMs)}%`,
              bottom: `${100 * Math.max(0, toRelativeHeight(grid, durationNs))}%`,
            }}
          />
        ))}
        {selectionDrag === null ? null : (
          <div
            class="area"
            style={{
              'grid-row': `${rowCount - Math.max(selectionDrag.from.row, selectionDrag.to.row)} / ${rowCount - Math.min(selectionDrag.from.row, selectionDrag.to.row) + 1}`,
              'grid-column': `${Math.min(selectionDrag.from.column, selectionDrag.to.column) + 1} / ${Math.max(selectionDrag.from.column, selectionDrag.to.column) + 2}`,
            }}
          />
        )}
      </div>
      {children}
      <div class="times" aria-hidden="true">
        {computeTimeTicks({ from: fromMs, to: fromMs + columnCount * stepMs }, 8, zone).map((tick) => {
          const fraction = (tick.atMs - fromMs) / (columnCount * stepMs);
          // Keep the first and last labels inside the chart.
          const shiftPercent = fraction < 0.03 ? 0 : fraction > 0.97 ? 100 : 50;
          return (
            <span key={tick.atMs} style={{ left: `${100 * fraction}%`, translate: `-${shiftPercent}%` }}>
              {tick.text}
            </span>
          );
        })}
      </div>
      <figcaption aria-hidden="true">
        <span class="readout truncate">
          {selectionDrag !== null
            ? describeArea(toArea(selectionDrag))
            : hoveredCell === undefined
              ? null
              : describeCell(hoveredCell)}
        </span>
        <span class="legend">
          <span>
            1 <i class="ramp" /> {pluralize(Math.max(2, maxCount), unit)}
          </span>
          <span>
            <i class="swatch line" style={{ background: 'var(--error)' }} />
            Failed
          </span>
          {dots.length === 0 ? null : (
            <span>
              <i class="swatch listed-trace" />
              Listed
            </span>
          )}
        </span>
      </figcaption>
    </figure>
  );
}
