/**
 * Finds untraced gaps: long intervals on the critical path during which a span had no running child. A gap is reported
 * only if some span of the same operation has children, which suggests missing instrumentation or a lost span.
 */
import { iterateChildren, getEndNs, noIndex, type Trace } from './trace.ts';
import type { CriticalPath } from './critical-path.ts';

export interface UntracedGap {
  /** The span that contains the gap. */
  readonly span: number;
  readonly fromNs: number;
  readonly untilNs: number;
}

/** Minimum length of a gap as a fraction of the root's duration, so there are at most ten gaps. */
const minGapFraction = 0.1;

export function findGaps(trace: Trace, { root, selfNs, fromNs, untilNs }: CriticalPath): UntracedGap[] {
  const minGapNs = root === noIndex ? 0 : (trace.durationNs[root] as number) * minGapFraction;
  if (minGapNs === 0) return [];
  const { count, parent, operation } = trace;
  const operationHasChildren = new Uint8Array(trace.operationCount);
  for (const parentSpan of parent)
    if (parentSpan !== noIndex) operationHasChildren[operation[parentSpan] as number] = 1;
  const gaps: UntracedGap[] = [];
  for (let span = 0; span < count; span += 1) {
    if ((selfNs[span] as number) < minGapNs || operationHasChildren[operation[span] as number] === 0) continue;
    let gapStartNs = fromNs[span] as number;
    const endNs = untilNs[span] as number;
    const addGap = (gapEndNs: number): void => {
      if (gapEndNs - gapStartNs >= minGapNs) gaps.push({ span, fromNs: gapStartNs, untilNs: gapEndNs });
    };
    for (const child of iterateChildren(trace, span)) {
      addGap(Math.min(endNs, trace.startNs[child] as number));
      gapStartNs = Math.max(gapStartNs, getEndNs(trace, child));
    }
    addGap(endNs);
  }
  return gaps;
}
