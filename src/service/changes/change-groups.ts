/**
 * Groups detected changes by root cause, with the most significant change of each group as its primary. Failed and slow
 * calls are already attributed to their origin, so three cases remain to be merged:
 *
 * - the same change, seen in several operations or attribute values of a service
 * - its effect on upstream services, unless that is specific to an attribute value
 * - changed calls to an instrumented service, if that service or one downstream of it has changed
 */
import type { Visibility } from '../../query/visibility.ts';
import {
  sumRange,
  type CallChange,
  hasInstrumentedCallee,
  isSignificant,
  type MinuteRange,
} from './change-detection.ts';

export interface ChangeGroup {
  readonly primary: CallChange;
  readonly related: readonly CallChange[];
}

/** All changes must belong to one tenant, and `callees` is that tenant's call graph. */
export function groupChangesByCause(
  changes: readonly CallChange[],
  callees: ReadonlyMap<string, ReadonlySet<string>>,
  visibility: Visibility,
): ChangeGroup[] {
  const tenant = changes[0]?.operation.tenant;
  const getDownstream = createDownstreamLookup(callees, (service) => visibility.allowsService(service, tenant));
  const isCallToInstrumentedService = ({ operation }: CallChange): boolean =>
    hasInstrumentedCallee(operation, visibility);
  const isSymptomOf = (candidate: CallChange, primary: CallChange): boolean => {
    if (candidate.start - 1 > primary.end || primary.start > candidate.end + 1 || haveDisjointCalls(candidate, primary))
      return false;
    const [service, causeService] = [candidate.operation.service, primary.operation.service];
    const isExplainedByPrimary = (): boolean =>
      computeOverlapFraction(candidate, primary) > 0.5 || !isSignificantWithout(candidate, primary);
    if (isCallToInstrumentedService(candidate)) {
      const { callee } = candidate.operation;
      const isDownstream =
        service === causeService ||
        callee === causeService ||
        (callee !== null && getDownstream(callee).has(causeService));
      return isDownstream && isExplainedByPrimary();
    }
    if (service === causeService) return isExplainedByPrimary();
    return (
      candidate.attribute === null &&
      getDownstream(service).has(causeService) &&
      computeOverlapFraction(candidate, primary) > 0.7
    );
  };
  const groups: { readonly primary: CallChange; readonly related: CallChange[] }[] = [];
  for (const candidate of [
    ...changes.filter((change) => !isCallToInstrumentedService(change)),
    ...changes.filter(isCallToInstrumentedService),
  ]) {
    const group = groups.find(({ primary }) => isSymptomOf(candidate, primary));
    if (group === undefined) groups.push({ primary: candidate, related: [] });
    else group.related.push(candidate);
  }
  return groups;
}

/**
 * Whether the changes concern different values of one attribute. A call has only one value per key, so they share no
 * calls. The versions or pods of different services are unrelated, however.
 */
function haveDisjointCalls(first: CallChange, second: CallChange): boolean {
  const [a, b] = [first.attribute, second.attribute];
  if (a === null || b === null || a.key !== b.key || a.value === b.value) return false;
  return !a.isResourceAttribute || first.operation.service === second.operation.service;
}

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
