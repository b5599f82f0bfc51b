/** How long a trace took, for whoever waited for it: as long as its first span. What that began may go on. */
import type { FoundTrace } from '../../../src/common/http-answers.ts';

/** In ns. The chart counts the same, and so does the order "longest first". */
export const tookNs = ({ root, durationNs }: Pick<FoundTrace, 'root' | 'durationNs'>): number =>
  Number(root?.durationNs ?? durationNs);
