/**
 * Differential analysis: what distinguishes a group of traces from the baseline of all other traces, and which findings
 * to report. In the API, `inside` fields describe the group and `outside` fields describe the baseline.
 */
import { pluralize } from '../../format.ts';
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';

/** The number of times that the median trace of the group, and of the baseline, calls an operation. */
export type RepeatedCallCounts = NonNullable<Difference['calls']>;

/** A condition or a repeated call, with the number of traces that have it in the group and in the baseline. */
export type Difference = Differences['differences'][number];

/**
 * Response of `GET /api/v1/traces/differences` (docs/http.md). `inside` and `outside` are the numbers of traces in the
 * group and in the baseline.
 */
export interface Differences extends ApiResponse<'compareTraces'> {
  /** From the response headers: whether part of the time range is no longer stored. */
  readonly hasExpired?: boolean;
}

/** The node reports no differences if the group or the baseline has fewer traces than this. */
export const minComparedTraces = 4;

/**
 * Whether both the group and the baseline have enough traces. Under load, the node may not find enough before its
 * deadline.
 */
export const hasEnoughToCompare = ({ inside, outside }: GroupCounts): boolean =>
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
export const isSampleTooSmall = ({
  sampled,
  baselineCapped,
  inside: groupTotal,
  outside: baselineTotal,
  differences,
}: Differences): boolean =>
  sampled &&
  !baselineCapped &&
  (baselineTotal < minBaselineTraces ||
    (differences.length === 0 && Math.min(groupTotal, baselineTotal) < minTracesForNoDifference));

type CauseCandidate = Pick<Difference, 'condition' | 'calls' | 'inside'>;

/** Whether the difference could be a cause. A duration condition is not: it shows where the time went, but not why. */
const isCause = ({ condition, calls }: CauseCandidate): boolean =>
  calls !== undefined || !/ >\d+m?s$/.test(condition ?? '');

/** A cause must apply to more than this fraction of the group. */
const minCauseFraction = 1 / 3;

/** Prefers a cause that applies to many traces, and falls back to the top difference. */
export function pickBestDifference<Item extends CauseCandidate>({
  inside: groupTotal,
  differences,
}: {
  readonly inside: number;
  readonly differences: readonly Item[];
}): Item | undefined {
  return (
    differences.find((difference) => isCause(difference) && difference.inside > groupTotal * minCauseFraction) ??
    differences[0]
  );
}

type GroupCounts = Pick<Differences, 'inside' | 'outside'>;

export const isMoreCommonInGroup = (
  difference: GroupCounts,
  { inside: groupTotal, outside: baselineTotal }: GroupCounts,
): boolean => difference.inside * baselineTotal > difference.outside * groupTotal;

/** Returns the possible causes that are more common in the group than in the baseline. */
export const findCauses = (result: Differences): Difference[] =>
  result.differences.filter((difference) => isCause(difference) && isMoreCommonInGroup(difference, result));

/** Returns `23 traces and 64 others`. */
export const describeComparedTraces = ({ inside, outside }: GroupCounts): string =>
  `${pluralize(inside, 'trace')} and ${pluralize(outside, 'other')}`;
