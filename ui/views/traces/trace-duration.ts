/**
 * The duration of a trace as its caller experienced it, which is the root span's duration. Asynchronous work can
 * continue after the root span ends.
 */
import type { TraceOverview } from '../../../src/common/api-types.ts';

/**
 * Falls back to the extent of all spans if there is no root. The chart and the "longest first" order use the same
 * measure.
 */
export const getRootDurationNs = ({ root, durationNs }: Pick<TraceOverview, 'root' | 'durationNs'>): number =>
  Number(root?.durationNs ?? durationNs);
