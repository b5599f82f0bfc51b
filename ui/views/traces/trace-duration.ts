/**
 * The duration of a trace as its caller experienced it: that of the root span. Asynchronous work can continue after it.
 */
import type { TraceOverview } from '../../../src/common/api-types.ts';

/**
 * Falls back to the extent of all spans if there is no root. The chart and the "longest first" order use the same
 * measure.
 */
export const getRootDurationNs = ({ root, durationNs }: Pick<TraceOverview, 'root' | 'durationNs'>): number =>
  Number(root?.durationNs ?? durationNs);
