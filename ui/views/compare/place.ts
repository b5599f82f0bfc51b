/** The part of a trace around one call, so that it can stand above the same part of another trace. */
import { findRowForSpan, type Rows, buildRows, pickRows } from '../../trace/rows.ts';
import { iterateChildren, getEndNs, none } from '../../trace/trace.ts';
import type { Part, Side } from './bill.ts';

export interface Surroundings extends Side {
  readonly rows: Rows;
  /** The row of the call itself, or `none` if this trace does not have it. */
  readonly cursor: number;
  /** How long the rows take. */
  readonly lengthNs: number;
}

/**
 * The caller, with everything that it called, and what the call itself called. Times count from the start of the first row:
 * on one time scale, both traces then begin at the same place.
 */
export function surroundingsOf({ trace, path }: Side, { span, calls }: Part): Surroundings {
  const isThere = calls > 0;
  const above = trace.parent[span] as number;
  const top = isThere && above !== none ? above : span;
  const visible = new Uint8Array(trace.count);
  for (let at = top; at !== none; at = trace.parent[at] as number) visible[at] = 1;
  for (const around of new Set([top, span])) for (const call of iterateChildren(trace, around)) visible[call] = 1;
  const open = visible.slice();
  const all = buildRows(trace, { open, openGroups: new Set(), isGrouped: true, visible });
  const rows = without(all, trace.depth[top] as number);
  const startNs = trace.startNs[top] as number;
  const shifted = (times: Float64Array): Float64Array => times.map((ns) => ns - startNs);
  return {
    trace: { ...trace, startNs: shifted(trace.startNs) },
    path: { ...path, fromNs: shifted(path.fromNs), untilNs: shifted(path.untilNs) },
    rows,
    cursor: isThere ? findRowForSpan(rows, span) : none,
    lengthNs: Math.max(getEndNs(trace, top), getEndNs(trace, span)) - startNs,
  };
}

/**
 * How much time both are shown with. A trace that lacks the call shows one far above it, which can take a thousand times as long:
 * the call of the other trace must still be seen.
 */
export function commonLength(places: readonly Pick<Surroundings, 'cursor' | 'lengthNs'>[]): number {
  const longest = (some: typeof places): number => Math.max(1, ...some.map(({ lengthNs }) => lengthNs));
  return Math.min(longest(places), 10 * longest(places.filter(({ cursor }) => cursor !== none)));
}

/** Without the first rows, each of which is the only call of the one before. */
function without(rows: Rows, first: number): Rows {
  const rest = pickRows(rows, rows.span.map((_, row) => row).slice(first));
  return { ...rest, depth: rest.depth.map((depth) => depth - first) };
}
