/** In which order the groups of `GET /api/v1/groups` can be shown: the most, or the slowest, first. */
import type { CountedGroup } from './http-answers.ts';

export const callsOf = ({ calls }: Pick<CountedGroup, 'calls'>): number => calls.reduce((sum, count) => sum + count, 0);
export const errorsOf = ({ errors }: Pick<CountedGroup, 'errors'>): number =>
  errors.reduce((sum, count) => sum + count, 0);

const failedShare = (group: CountedGroup): number => errorsOf(group) / Math.max(1, callsOf(group));

export const groupOrders = {
  calls: (a, b) => callsOf(b) - callsOf(a),
  errors: (a, b) => failedShare(b) - failedShare(a) || callsOf(b) - callsOf(a),
  median: (a, b) => (b.p50Ns ?? 0) - (a.p50Ns ?? 0),
  p95: (a, b) => (b.p95Ns ?? 0) - (a.p95Ns ?? 0),
  longest: (a, b) => b.longestNs - a.longestNs,
} as const satisfies Readonly<Record<string, (a: CountedGroup, b: CountedGroup) => number>>;

export type GroupOrder = keyof typeof groupOrders;
export const groupOrderNames = Object.keys(groupOrders) as readonly GroupOrder[];
