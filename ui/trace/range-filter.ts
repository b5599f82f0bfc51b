/**
 * Hides the rows outside the zoomed time range, so that the user need not scroll to find the few that have a bar in it.
 */
import type { Range } from '../charts/range.ts';
import { type Rows, pickRows } from './rows.ts';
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

export const overlapsRange = ({ fromNs, untilNs }: SubtreeExtents, span: number, { from, to }: Range): boolean =>
  (fromNs[span] as number) <= to && (untilNs[span] as number) >= from;

export function filterRowsByRange(rows: Rows, extents: SubtreeExtents, range: Range): Rows {
  const visibleRows: number[] = [];
  for (let row = 0; row < rows.count; row += 1) {
    const gap = rows.gaps.get(row);
    const firstMember = rows.firstMember[row] as number;
    const members = rows.members.slice(firstMember, firstMember + (rows.size[row] as number));
    const isShown =
      gap === undefined
        ? members.some((span) => overlapsRange(extents, span, range))
        : gap.fromNs <= range.to && gap.untilNs >= range.from;
    if (isShown) visibleRows.push(row);
  }
  return visibleRows.length === rows.count ? rows : pickRows(rows, visibleRows);
}
