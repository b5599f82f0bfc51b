/**
 * Vertical layout of the flame graph. A call sits directly below its caller. Concurrent calls are stacked, each with
 * its whole subtree, separated by a gap.
 *
 * Invariant: boxes that overlap vertically never overlap in time.
 */
import type { AxisRange } from '../../charts/range.ts';
import { getRowSpans, type TraceRows } from '../rows.ts';
import { getEndNs, noIndex, type Trace } from '../trace.ts';

export interface FlameLayout {
  /** The top of each row in px, or `noIndex` for rows without a box: expanded groups and untraced gaps. */
  readonly top: Int32Array;
  /** Total height in px. */
  readonly height: number;
}

/** The unit of vertical layout: boxes and gaps are a whole number of steps high. */
const stepPx = 7;
const boxSteps = 3;
const gapSteps = 1;
export const boxHeightPx = boxSteps * stepPx;

/** The bounding box of a row and its visible subtree. */
interface SubtreeBox extends AxisRange {
  readonly row: number;
  /** Height in layout steps. */
  readonly height: number;
}

export function computeFlameLayout(trace: Trace, rows: TraceRows): FlameLayout {
  /** Indexed by parent row. The extra last entry holds the roots. */
  const childBoxes: SubtreeBox[][] = Array.from({ length: rows.count + 1 }, () => []);
  /** Each row's distance from the top of its parent row, in steps. */
  const offsetSteps = new Int32Array(rows.count);
  /** An expanded group has no box of its own, because its members are drawn instead. */
  const hasBox = (row: number): boolean => rows.size[row] === 1 || rows.isOpen[row] === false;
  // Children follow their parent, so a reverse scan lays out each subtree before its parent.
  for (let row = rows.count - 1; row >= 0; row -= 1) {
    // Skip untraced gaps.
    if (rows.size[row] === 0) continue;
    const ownSteps = hasBox(row) ? boxSteps : 0;
    const boxes = childBoxes[row] ?? [];
    const height = ownSteps + stackBoxes(boxes, ownSteps, offsetSteps);
    const extents = [...getRowIntervals(trace, rows, row), ...boxes];
    const startNs = extents.reduce((min, extent) => Math.min(min, extent.from), Infinity);
    const endNs = extents.reduce((max, extent) => Math.max(max, extent.to), 0);
    const parent = rows.parent[row] ?? noIndex;
    childBoxes[parent === noIndex ? rows.count : parent]?.push({ row, from: startNs, to: endNs, height });
  }
  const height = stackBoxes(childBoxes[rows.count] ?? [], 0, offsetSteps) * stepPx;
  const topPx = new Int32Array(rows.count);
  for (let row = 0; row < rows.count; row += 1)
    topPx[row] = (offsetSteps[row] as number) * stepPx + (topPx[rows.parent[row] ?? noIndex] ?? 0);
  return { top: topPx.map((px, row) => (hasBox(row) ? px : noIndex)), height };
}

const getRowIntervals = (trace: Trace, rows: TraceRows, row: number): AxisRange[] =>
  getRowSpans(rows, row).map((span) => ({ from: trace.startNs[span] as number, to: getEndNs(trace, span) }));

/**
 * First-fit packing: places each box at the highest free position from `firstStep` on. Returns the number of steps
 * used.
 */
function stackBoxes(boxes: SubtreeBox[], firstStep: number, offsetSteps: Int32Array): number {
  /** For each step, the time until which it is occupied. */
  const busyUntilNs: number[] = [];
  for (const { row, from, to, height } of boxes.toSorted((a, b) => a.from - b.from || a.row - b.row)) {
    const requiredSteps = height + gapSteps;
    let topStep = 0;
    for (let step = 0; step < topStep + requiredSteps && step < busyUntilNs.length; step += 1)
      if ((busyUntilNs[step] as number) > from) topStep = step + 1;
    offsetSteps[row] = firstStep + topStep;
    for (let step = topStep; step < topStep + requiredSteps; step += 1) busyUntilNs[step] = to;
  }
  return Math.max(0, busyUntilNs.length - gapSteps);
}
