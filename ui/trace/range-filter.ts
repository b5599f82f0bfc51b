/** Hides the rows that have no bar in the zoomed time range, so that the user need not scroll past empty rows. */
import type { AxisRange } from '../charts/range.ts';
import { getRowSpans, type TraceRows, pickRows } from './rows.ts';
import { getEndNs, noIndex, type Trace } from './trace.ts';

/** The earliest start and latest end in each span's subtree, including collapsed descendants. */
export interface SubtreeExtents {
  readonly fromNs: Float64Array;
  readonly untilNs: Float64Array;
}

export function computeSubtreeExtents(trace: Trace): SubtreeExtents {
  const { count, order, parent } = trace;
  const fromNs = trace.startNs.slice();
  const untilNs = trace.startNs.map((_, span) => getEndNs(trace, span));
  for (let index = count - 1; index >= 0; index -= 1) {
    const span = order[index] as number;
    const parentSpan = parent[span] as number;
    if (parentSpan === noIndex) continue;
    fromNs[parentSpan] = Math.min(fromNs[parentSpan] as number, fromNs[span] as number);
    untilNs[parentSpan] = Math.max(untilNs[parentSpan] as number, untilNs[span] as number);
  }
  return { fromNs, untilNs };
}

export const overlapsRange = ({ fromNs, untilNs }: SubtreeExtents, span: number, { from, to }: AxisRange): boolean =>
  (fromNs[span] as number) <= to && (untilNs[span] as number) >= from;

export function filterRowsByRange(rows: TraceRows, extents: SubtreeExtents, range: AxisRange): TraceRows {
  const visibleRows: number[] = [];
  for (let row = 0; row < rows.count; row += 1) {
    const gap = rows.gaps.get(row);
    const isShown =
      gap === undefined
        ? getRowSpans(rows, row).some((span) => overlapsRange(extents, span, range))
        : gap.fromNs <= range.to && gap.untilNs >= range.from;
    if (isShown) visibleRows.push(row);
  }
  return visibleRows.length === rows.count ? rows : pickRows(rows, visibleRows);
}
