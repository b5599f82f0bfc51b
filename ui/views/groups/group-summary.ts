/** The headline of the groups view, and the group that stands out as slow. */
import type { GroupsResponse } from '../../../src/common/api-types.ts';
import { computeQuantileNs, mergeDurations } from '../../../src/common/duration-histogram.ts';
import { groupOrders, sumCalls } from '../../../src/common/group-orders.ts';
import { pluralize } from '../../format.ts';
import { isSignificantlySlower } from '../services/significance.ts';

/** Returns the fraction of the spans from which the counts were estimated, or 1 if there was no sampling. */
export const getSampledFraction = ({ counted }: GroupsResponse): number =>
  typeof counted === 'object' && 'share' in counted ? counted.share : 1;

/** `key` is the field or attribute that the spans are grouped by. */
export function describeGroups(response: GroupsResponse, key: string, periodLabel: string): string {
  // `others` covers the spans with unlisted values, and `without` those that lack the key.
  const { groups, others, without, counted, more } = response;
  const isExact = counted === 'all';
  if (groups.length === 0 && others === null) {
    if (without === null) return `No ${isExact ? '' : 'sampled '}spans match ${periodLabel}.`;
    return `No ${isExact ? 'matching' : 'sampled'} span has ${key} ${periodLabel}.`;
  }
  const quantifier = others !== null ? 'more than ' : isExact && more !== true ? '' : 'at least ';
  return `${key} had ${quantifier}${pluralize(groups.length, 'value')} ${periodLabel}.`;
}

export interface SlowGroup {
  readonly value: string;
  readonly p50Ns: number;
  /** The median over the spans with any other value. */
  readonly othersP50Ns: number;
}

/** A smaller group can be slow by chance. */
const minSpansForOutlier = 10;
/** Minimum ratio of the slowest median to the second slowest, and to that of all other spans. */
const outlierFactor = 1.2;

/** Returns the group that is significantly slower than the rest, or null if there is none. */
export function findSlowGroup(response: GroupsResponse): SlowGroup | null {
  const { groups, others } = response;
  const sampledFraction = getSampledFraction(response);
  const [slowest, runnerUp] = groups
    .filter((group) => sampledFraction * sumCalls(group) >= minSpansForOutlier)
    .toSorted(groupOrders.median);
  if (slowest?.p50Ns == null || runnerUp === undefined) return null;
  const { value, p50Ns, fineDurations } = slowest;
  const otherDurations = mergeDurations(
    [...groups, others].map((group) => (group === slowest ? null : (group?.fineDurations ?? null))),
  );
  const othersP50Ns = computeQuantileNs(otherDurations, 0.5) ?? 0;
  const isOutlier =
    p50Ns >= outlierFactor * Math.max(runnerUp.p50Ns ?? 0, othersP50Ns) &&
    isSignificantlySlower(fineDurations, otherDurations, Math.sqrt(p50Ns * othersP50Ns), sampledFraction);
  return isOutlier ? { value, p50Ns, othersP50Ns } : null;
}
