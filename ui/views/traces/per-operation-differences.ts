/**
 * Compares traces within each operation, to find what an overall comparison misses. A customer who is slow on one
 * operation accounts for few of all slow traces, which could be chance, but for many of that operation's slow traces.
 */
import { computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { sumCalls, sumErrors } from '../../../src/common/group-orders.ts';
import type { GroupStatistics, GroupsResponse } from '../../../src/common/api-types.ts';
import {
  findCauses,
  minComparedTraces,
  type Difference,
  type Differences,
  fetchUntilConclusive,
  describeComparedTraces,
  hasEnoughToCompare,
} from './differences.ts';
import { pluralize } from '../../format.ts';

/** Differences within one operation that the overall comparison did not find. */
export interface OperationDifferences extends Pick<Differences, 'inside' | 'outside'> {
  readonly operation: string;
  /** A query for the operation's spans. */
  readonly query: string;
  readonly differences: readonly Difference[];
}

export interface PerOperationResult {
  readonly findings: readonly OperationDifferences[];
  /** Number of operations so far that had enough traces to compare. */
  readonly comparedCount: number;
  /** Whether any operation was sampled or left out. */
  readonly isPartial: boolean;
  /** Whether the list of operations has the gap `split-records`. */
  readonly hasSplitRecords?: boolean;
}

/** The API calls that the comparison makes. Tests supply a fake. */
export interface ComparisonApi {
  /** `query` selects one operation. */
  readonly compare: (query: string) => Promise<Differences>;
  readonly fetchOperations: () => Promise<Pick<GroupsResponse, 'groups'> & Pick<PerOperationResult, 'hasSplitRecords'>>;
}

/**
 * The group of traces that is compared with the rest. `chosen` is the traces in the selected duration range, and
 * `found` is those that match the query. The values appear in URLs.
 */
export type TraceGroupId = 'slow' | 'failed' | 'chosen' | 'found';

/** Each operation needs a request that can take up to a second. */
const maxOperations = 8;
const maxCauses = 3;
const slowFraction = 1 / 20;

/** Estimates how likely an operation is to yield a finding. Returns 0 if too few of its traces are in the group. */
function scoreOperation(group: GroupStatistics, groupId: TraceGroupId): number {
  const groupSize = groupId === 'failed' ? sumErrors(group) : sumCalls(group) * (groupId === 'slow' ? slowFraction : 1);
  if (groupSize < minComparedTraces) return 0;
  // If only a few customers are slow, p99 is many times the median.
  return groupId === 'slow'
    ? (computeQuantileNs(group.fineDurations, 0.99) ?? 0) / Math.max(1, group.p50Ns ?? 1)
    : groupSize;
}

/** `overallComparison` covers all operations together. `onProgress` is called after each operation. */
export async function compareByOperation(
  overallComparison: Differences,
  groupId: TraceGroupId,
  { compare, fetchOperations }: ComparisonApi,
  onProgress: (result: PerOperationResult) => void,
): Promise<PerOperationResult> {
  const { groups, hasSplitRecords = false } = await fetchOperations();
  let result: PerOperationResult = {
    findings: [],
    comparedCount: 0,
    isPartial: hasSplitRecords,
    ...(hasSplitRecords && { hasSplitRecords }),
  };
  // If there is only one operation, a per-operation comparison would repeat the overall comparison.
  if (groups.length < 2) return result;
  const reportedKeys = new Set(overallComparison.differences.map(getDifferenceKey));
  const candidates = groups
    .filter((group) => scoreOperation(group, groupId) > 0)
    .toSorted((a, b) => scoreOperation(b, groupId) - scoreOperation(a, groupId));
  for (const { value: operation, query } of candidates.slice(0, maxOperations)) {
    if (query === null) continue;
    const { inside, outside, ...response } = await fetchUntilConclusive(() => compare(query));
    const causes = findCauses({ inside, outside, ...response }).filter(
      (cause) => !reportedKeys.has(getDifferenceKey(cause)),
    );
    const finding = { operation, query, inside, outside, differences: causes.slice(0, maxCauses) };
    result = {
      ...result,
      findings: causes.length === 0 ? result.findings : [...result.findings, finding],
      comparedCount: result.comparedCount + (hasEnoughToCompare({ inside, outside }) ? 1 : 0),
      isPartial: result.isPartial || response.sampled || candidates.length > maxOperations,
    };
    onProgress(result);
  }
  return result;
}

/** Describes a comparison without findings. Only a complete one shows that there are no differences. */
export function describeEmptyComparison(
  overall: Differences,
  { comparedCount, isPartial }: PerOperationResult,
): string {
  if (!hasEnoughToCompare(overall)) return '';
  if (overall.sampled || overall.hasExpired === true)
    return `The comparison is inconclusive: it covers a sample of ${describeComparedTraces(overall)}. Narrow the query or the time range.`;
  if (isPartial)
    return 'The comparison is inconclusive: not every operation was compared in full. Narrow the query or the time range.';
  return `No differences were found between ${describeComparedTraces(overall)}${comparedCount > 0 ? `, or within ${pluralize(comparedCount, 'operation')}` : ''}.`;
}

/** Identifies a difference regardless of its counts. */
const getDifferenceKey = ({ condition, calls }: Difference): string =>
  JSON.stringify([condition, calls?.service, calls?.operation, calls?.to]);
