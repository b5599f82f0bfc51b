/**
 * Groups detected changes by root cause, with the most significant change of each group as its primary. Failed and slow
 * calls are already attributed to their origin, so three cases remain to be merged:
 *
 * - the same change, seen in several operations or attribute values of a service
 * - its effect on upstream services
 * - changed calls to an instrumented service, if that service or one downstream of it has changed
 *
 * In the first two cases, a change stays separate if the calls show it to be independent (independence.ts).
 */
import type { Visibility } from '../../query/visibility.ts';
import { sumRange } from './call-split.ts';
import type { MinuteRange } from './call-table.ts';
import { type CallChange, hasInstrumentedCallee, isSignificant } from './change-detection.ts';
import {
  haveDisjointCalls,
  havePeerInCommon,
  isIndependentOf,
  isPassedOn,
  isSumOfNarrowerChanges,
  persistsWithoutCallees,
} from './independence.ts';

export interface ChangeGroup {
  readonly primary: CallChange;
  readonly related: readonly CallChange[];
}

/** `changes` must belong to one tenant and be in descending order of score. `callees` is that tenant's call graph. */
export function groupChangesByCause(
  changes: readonly CallChange[],
  callees: ReadonlyMap<string, ReadonlySet<string>>,
  visibility: Visibility,
): ChangeGroup[] {
  const tenant = changes[0]?.operation.tenant;
  const getDownstream = createDownstreamLookup(callees, (service) => visibility.allowsService(service, tenant));
  const isCallToInstrumentedService = ({ operation }: CallChange): boolean =>
    hasInstrumentedCallee(operation, visibility);
  const changesByService = Map.groupBy(changes, ({ operation }) => operation.service);
  const listNeighbors = (change: CallChange): CallChange[] =>
    (changesByService.get(change.operation.service) ?? []).filter((other) => areConcurrent(change, other));
  const listCallees = ({ operation }: CallChange): string[] =>
    [...(callees.get(operation.service) ?? [])].filter((callee) => visibility.allowsService(callee, tenant));
  const groups: { readonly primary: CallChange; readonly related: CallChange[] }[] = [];

  const isSymptomOf = (candidate: CallChange, primary: CallChange): boolean => {
    if (!areConcurrent(candidate, primary) || haveDisjointCalls(candidate, primary)) return false;
    const { service, callee } = candidate.operation;
    const causeService = primary.operation.service;
    const leadsToCause = (from: string): boolean => from === causeService || getDownstream(from).has(causeService);
    const isExplainedByPrimary = (): boolean =>
      computeOverlapFraction(candidate, primary) > 0.5 || !isSignificantWithout(candidate, primary);
    if (isCallToInstrumentedService(candidate) && callee !== null && leadsToCause(callee))
      return isExplainedByPrimary();
    if (service === causeService) {
      const neighbors = listNeighbors(candidate);
      const primaries = groups.map((group) => group.primary).filter((other) => neighbors.includes(other));
      return (
        isExplainedByPrimary() &&
        !isIndependentOf(candidate, primary, { changes: neighbors, primaries, callees: listCallees(candidate) })
      );
    }
    if (isCallToInstrumentedService(candidate) || !leadsToCause(service)) return false;
    // Another incident may explain what this one does not, so the calls of all changed callees are subtracted.
    const changedCallees = listCallees(candidate).filter((name) =>
      groups.some(
        ({ primary: cause }) =>
          areConcurrent(candidate, cause) &&
          (name === cause.operation.service || getDownstream(name).has(cause.operation.service)),
      ),
    );
    if (isPassedOn(candidate, changedCallees)) return true;
    if (candidate.attribute !== null || computeOverlapFraction(candidate, primary) <= 0.7) return false;
    return (
      havePeerInCommon(candidate.operation, primary.operation) || !persistsWithoutCallees(candidate, changedCallees)
    );
  };

  // A cause must become a primary before its symptoms are considered, even if they score higher.
  const getStage = (change: CallChange): number => {
    if (isCallToInstrumentedService(change)) return 3;
    if (isPassedOn(change, listCallees(change))) return 2;
    return isSumOfNarrowerChanges(change, { changes: listNeighbors(change), callees: listCallees(change) }) ? 1 : 0;
  };
  const stages = changes.map((change) => ({ change, stage: getStage(change) }));
  for (const { change: candidate } of stages.toSorted((a, b) => a.stage - b.stage)) {
    const group = groups.find(({ primary }) => isSymptomOf(candidate, primary));
    if (group === undefined) groups.push({ primary: candidate, related: [] });
    else group.related.push(candidate);
  }
  return groups;
}

const areConcurrent = (first: MinuteRange, second: MinuteRange): boolean =>
  first.start <= second.end + 1 && second.start <= first.end + 1;

/** Returns the fraction of `range` that `other` overlaps. */
const computeOverlapFraction = (range: MinuteRange, other: MinuteRange): number =>
  Math.max(0, Math.min(range.end, other.end) - Math.max(range.start, other.start)) / (range.end - range.start);

/** Whether a change is still significant after excluding the minutes of another one. */
function isSignificantWithout({ kind, start, end, sums, operationSums }: CallChange, other: MinuteRange): boolean {
  if (kind === 'calls') return false;
  const minuteCount = operationSums.calls.length - 1;
  const [excludedStart, excludedEnd] = [Math.max(0, other.start - 1), Math.min(minuteCount, other.end + 1)];
  const sumExcludingOther = (column: Float64Array, range: MinuteRange): number => {
    const overlap = { start: Math.max(range.start, excludedStart), end: Math.min(range.end, excludedEnd) };
    const overlapSum = overlap.start < overlap.end ? sumRange(column, overlap.start, overlap.end) : 0;
    return sumRange(column, range.start, range.end) - overlapSum;
  };
  const affectedCalls = sumExcludingOther(sums[kind], { start, end });
  const calls = sumExcludingOther(sums.calls, { start, end });
  const fullRange = { start: 0, end: minuteCount };
  return isSignificant(
    kind,
    affectedCalls,
    calls,
    sumExcludingOther(operationSums[kind], fullRange) - affectedCalls,
    sumExcludingOther(operationSums.calls, fullRange) - calls,
  );
}

/** Returns a memoized function that lists the services that a service calls, directly or transitively. */
function createDownstreamLookup(
  callees: ReadonlyMap<string, ReadonlySet<string>>,
  isVisible: (service: string) => boolean,
): (service: string) => ReadonlySet<string> {
  const cache = new Map<string, ReadonlySet<string>>();
  return (service) => {
    const cached = cache.get(service);
    if (cached !== undefined) return cached;
    const reachable = new Set(callees.get(service)?.values().filter(isVisible));
    // The loop also visits the services that it adds.
    for (const caller of reachable)
      for (const callee of callees.get(caller) ?? []) if (isVisible(callee)) reachable.add(callee);
    cache.set(service, reachable);
    return reachable;
  };
}
