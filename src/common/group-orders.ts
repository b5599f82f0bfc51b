/** The sort orders for the groups of `GET /api/v1/groups`. All are descending. */
import type { GroupStatistics } from './api-types.ts';

export const sumCalls = ({ calls }: Pick<GroupStatistics, 'calls'>): number =>
  calls.reduce((sum, count) => sum + count, 0);
export const sumErrors = ({ errors }: Pick<GroupStatistics, 'errors'>): number =>
  errors.reduce((sum, count) => sum + count, 0);

const getErrorRate = (group: GroupStatistics): number => sumErrors(group) / Math.max(1, sumCalls(group));

export const groupOrders = {
  calls: (a, b) => sumCalls(b) - sumCalls(a),
  errors: (a, b) => getErrorRate(b) - getErrorRate(a) || sumCalls(b) - sumCalls(a),
  median: (a, b) => (b.p50Ns ?? 0) - (a.p50Ns ?? 0),
  p95: (a, b) => (b.p95Ns ?? 0) - (a.p95Ns ?? 0),
  longest: (a, b) => b.longestNs - a.longestNs,
} as const satisfies Readonly<Record<string, (a: GroupStatistics, b: GroupStatistics) => number>>;

type GroupOrder = keyof typeof groupOrders;
export const groupOrderNames = Object.keys(groupOrders) as readonly GroupOrder[];
