/**
 * Critical path analysis. The walk starts at the end of the root and moves backward in time. At each point it descends
 * into the child that finished last before that point, or stays in the span if no child was running. It relies on
 * timestamps alone, so it can be wrong for fire-and-forget calls.
 *
 * Invariant: the self times of all spans on the path add up to the duration of the root.
 */
import { isConsumer } from './span-columns.ts';
import { iterateChildren, getEndNs, findMainRoot, noIndex, type Trace } from './trace.ts';

export interface CriticalPath {
  readonly root: number;
  /** Each span's own time on the critical path, excluding its children. */
  readonly selfNs: Float64Array;
  /** Each span's time on the critical path, including its descendants. */
  readonly subtreeNs: Float64Array;
  /** The interval in which the span or its descendants were on the critical path. Empty if they never were. */
  readonly fromNs: Float64Array;
  readonly untilNs: Float64Array;
}

export function computeCriticalPath(trace: Trace): CriticalPath {
  const { count, startNs, kind, parent, order } = trace;
  const selfNs = new Float64Array(count);
  const fromNs = new Float64Array(count);
  const untilNs = new Float64Array(count);
  const root = findMainRoot(trace);
  /** Spans to visit, as flattened (span, start, end) triples. */
  const stack: number[] = root === noIndex ? [] : [root, startNs[root] as number, getEndNs(trace, root)];
  while (stack.length > 0) {
    const [span, pathStartNs, pathEndNs] = stack.splice(-3) as [number, number, number];
    fromNs[span] = pathStartNs;
    untilNs[span] = pathEndNs;
    const children = [...iterateChildren(trace, span)];
    if (children.length > 1) children.sort((a, b) => getEndNs(trace, b) - getEndNs(trace, a));
    let spanSelfNs = 0;
    let cursorNs = pathEndNs;
    for (const child of children) {
      if (cursorNs <= pathStartNs) break;
      const childEndNs = getEndNs(trace, child);
      // A consumer that outlives its parent is asynchronous, so the parent did not wait for it.
      if (isConsumer(kind[child] as number) && childEndNs > getEndNs(trace, span)) continue;
      const childUntilNs = Math.min(childEndNs, pathEndNs);
      const childFromNs = Math.max(startNs[child] as number, pathStartNs);
      // Skip a child that overlaps a sibling already on the path, or that has zero duration.
      if (childUntilNs > cursorNs || childFromNs >= childUntilNs) continue;
      spanSelfNs += cursorNs - childUntilNs;
      stack.push(child, childFromNs, childUntilNs);
      cursorNs = childFromNs;
    }
    selfNs[span] = spanSelfNs + Math.max(0, cursorNs - pathStartNs);
  }
  const subtreeNs = selfNs.slice();
  for (let position = count - 1; position >= 0; position -= 1) {
    const span = order[position] as number;
    const parentSpan = parent[span] as number;
    if (parentSpan !== noIndex) subtreeNs[parentSpan] = (subtreeNs[parentSpan] as number) + (subtreeNs[span] as number);
  }
  return { root, selfNs, subtreeNs, fromNs, untilNs };
}

/** Returns the time during which none of the span's children was running, whether on the critical path or not. */
export function computeSelfTimeNs(trace: Trace, span: number): number {
  const getStartNs = (index: number): number => trace.startNs[index] as number;
  const endNs = getEndNs(trace, span);
  let selfNs = 0;
  let cursorNs = getStartNs(span);
  for (const child of [...iterateChildren(trace, span)].sort((a, b) => getStartNs(a) - getStartNs(b))) {
    selfNs += Math.max(0, Math.min(getStartNs(child), endNs) - cursorNs);
    cursorNs = Math.max(cursorNs, getEndNs(trace, child));
  }
  return selfNs + Math.max(0, endNs - cursorNs);
}
