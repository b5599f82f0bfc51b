/**
 * Differential analysis: what distinguishes a group of traces (inside) from the rest (outside), and which findings to
 * report.
 */

/** How often the median trace of each group calls an operation. */
export interface RepeatedCalls {
  readonly service: string;
  readonly operation: string;
  /** The called address, unless the operation name already contains it. */
  readonly to?: string;
  readonly inside: number;
  readonly outside: number;
}

/** A condition or a repeated call, with the number of traces in each group that have it. */
export interface Difference {
  readonly condition: string | null;
  readonly calls?: RepeatedCalls;
  readonly inside: number;
  readonly outside: number;
  /** Other conditions that match the same traces. */
  readonly also: readonly string[];
  /** Queries for the traces with and without a matching span. */
  readonly only: string | null;
  readonly without: string | null;
}

/** Response of `GET /api/v1/traces/differences` (docs/http.md). */
export interface Differences {
  /** A query for the traces inside the group. */
  readonly query: string;
  readonly inside: number;
  readonly outside: number;
  readonly differences: readonly Difference[];
  /** Whether only a sample of the traces was compared. */
  readonly sampled: boolean;
}

/** The node reports no differences if either group is smaller. */
export const minComparedTraces = 4;

/** Under load, the node may not find enough traces for both groups in time. */
export const hasEnoughToCompare = ({ inside, outside }: Pick<Differences, 'inside' | 'outside'>): boolean =>
  Math.min(inside, outside) >= minComparedTraces;

/** With fewer traces, finding no difference is inconclusive. */
const minTracesForNoDifference = 20;
/** A smaller baseline tends to come from one moment and one thread, so its traces share irrelevant attributes. */
const minBaselineTraces = 10;
const maxAttempts = 4;

/**
 * Retries while the sample is too small. A busy node finds few traces before its deadline, and different ones each
 * time.
 */
export async function fetchUntilConclusive(load: () => Promise<Differences>): Promise<Differences> {
  for (let attempt = 1; ; attempt += 1) {
    const response = await load();
    if (!isSampleTooSmall(response) || attempt === maxAttempts) return response;
  }
}

/** Whether a larger sample could change the result. */
export const isSampleTooSmall = ({ sampled, inside, outside, differences }: Differences): boolean =>
  sampled &&
  (outside < minBaselineTraces || (differences.length === 0 && Math.min(inside, outside) < minTracesForNoDifference));

type Reason = Pick<Difference, 'condition' | 'calls' | 'inside'>;

/** A duration condition shows where the time went, but not why. */
const isCause = ({ condition, calls }: Reason): boolean => calls !== undefined || !/ >\d+m?s$/.test(condition ?? '');

/** A cause must apply to more than this fraction of the group. */
const minCauseShare = 1 / 3;

/** Prefers a cause that applies to many traces, and falls back to the top difference. */
export function pickBestDifference<Item extends Reason>({
  inside,
  differences,
}: {
  readonly inside: number;
  readonly differences: readonly Item[];
}): Item | undefined {
  return (
    differences.find((difference) => isCause(difference) && difference.inside > inside * minCauseShare) ??
    differences[0]
  );
}

type GroupCounts = Pick<Differences, 'inside' | 'outside'>;

export const isMoreCommonInside = (difference: GroupCounts, { inside, outside }: GroupCounts): boolean =>
  difference.inside * outside > difference.outside * inside;

/** Returns the possible causes that are more common inside the group than outside. */
export const findCauses = (result: Differences): Difference[] =>
  result.differences.filter((difference) => isCause(difference) && isMoreCommonInside(difference, result));
