/** The keys of an aggregation's groups. The ID of a group is the JSON of its key. */
import { limits } from '../../common/limits.ts';
import type { SpanGroupValues } from '../values/group-values.ts';
import { isInPartition } from '../budget/key-partition.ts';
import { hashText } from '../accumulators/distinct-sketch.ts';
import type { MeasurePlan } from './measure-plan.ts';

/** Per grouping key: one value, or null if the spans lack the attribute. */
export type GroupKeyValues = readonly (string | null)[];

export const hashGroupKey = (key: GroupKeyValues): number => hashText(JSON.stringify(key));

/** The groups of one span, which are the Cartesian product of its values. */
export interface GroupProduct {
  readonly count: number;
  /** The total length of their IDs. */
  readonly characters: number;
}

/** Takes time in proportion to the values, not to their product. */
export function measureGroupProduct(values: readonly SpanGroupValues[]): GroupProduct {
  const count = values.reduce((product, options) => product * (options?.length ?? 1), 1);
  if (count === 0) return { count, characters: 0 };
  // Each value is in an equal share of the IDs. The list's opening bracket is the only character that does not repeat.
  const characters = values.reduce((sum, options) => {
    const list = options ?? [null];
    return sum + (count / list.length) * (JSON.stringify(list).length - 1);
  }, count);
  return { count, characters };
}

export const isOversized = ({ count, characters }: GroupProduct): boolean =>
  count > limits.statisticsSeriesMax || characters > limits.spanGroupKeyCharactersMax;

/** Returns the groups of a span, or null if there are too many or their keys are too long. */
export function listGroupKeys(values: readonly SpanGroupValues[]): GroupKeyValues[] | null {
  // Fast path: nearly every span is in exactly one group.
  if (values.every((options) => options === null || options.length === 1))
    return [values.map((options) => options?.[0] ?? null)];
  const product = measureGroupProduct(values);
  if (isOversized(product)) return null;
  let keys: GroupKeyValues[] = product.count === 0 ? [] : [[]];
  for (const options of values) keys = keys.flatMap((key) => (options ?? [null]).map((value) => [...key, value]));
  return keys;
}

export type GroupFilter = (key: GroupKeyValues) => boolean;

/** Returns null if the plan covers all groups. */
export function createGroupFilter({ selectedGroups, groupPartition, rowPartition }: MeasurePlan): GroupFilter | null {
  const partition = groupPartition ?? rowPartition;
  if (partition !== null && partition.count > 1) return (key) => isInPartition(hashGroupKey(key), partition);
  const hashes = selectedGroups && new Set(selectedGroups);
  return hashes && ((key) => hashes.has(hashGroupKey(key)));
}
