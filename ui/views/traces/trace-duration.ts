/**
 * The duration of a trace as its caller experienced it, which is the root span's duration. Asynchronous work can
 * continue after the root span ends.
 */
import type { RankedTrace, TraceOverview } from '../../../src/common/api-types.ts';

/** Falls back to the extent of all spans if there is no root. */
export const getRootDurationNs = ({ root, durationNs }: Pick<TraceOverview, 'root' | 'durationNs'>): number =>
  Number(root?.durationNs ?? durationNs);

/** The order "longest first" ranks a trace by its longest matching span, if the search has returned it. */
export const getRankedDurationNs = (trace: TraceOverview & Pick<RankedTrace, 'matching'>): number =>
  Number(trace.matching?.[0]?.durationNs ?? getRootDurationNs(trace));
