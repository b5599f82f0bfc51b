/**
 * Decides whether two changes that overlap in time are independent incidents. They count as one unless the calls show
 * otherwise. The main evidence is the residual: the calls that remain once those of the other change are subtracted. If
 * the residual has changed too, the other change cannot be the whole cause.
 *
 * The table has no joint counts of two attributes, so a subtraction assumes the largest possible overlap. That errs on
 * the side of one incident.
 */
import { type CallChange, isElevated } from './change-detection.ts';
import { type CallSplit, computeExcess, subtractSplits, sumRange, sumSplits } from './call-split.ts';
import type { WatchedOperation } from './call-table.ts';
import { maxStartGapMinutes } from './same-change.ts';
import { toCalleeAttribute, toPeerAttribute } from './watched-span.ts';

/** A residual must have this many affected calls, and this fraction of those that were subtracted from it. */
const minResidualCalls = 10;
const minResidualFraction = 0.2;
/** A changed value is a symptom if less than this fraction of its excess calls can lie outside the other change. */
const minUnexplainedFraction = 0.4;
/** A change is passed on if this fraction of its affected calls coincides with a failed or slow dependency. */
const minPassedOnFraction = 0.8;
const minEarlierCalls = 10;
/** A change is reported as up to this many narrower ones, if they account for all of it. */
const maxParts = 3;
/** Several values of one key that have more of the calls than this probably have a common cause. */
const maxSameKeyCallFraction = 1 / 3;

/** The changes of one service that overlap the candidate in time. */
export interface Neighbors {
  /** In descending order of score. */
  readonly changes: readonly CallChange[];
  /** Those that are already known to be separate incidents. */
  readonly primaries: readonly CallChange[];
  /** The services that it calls, whose problems it may pass on. */
  readonly callees: readonly string[];
}

/** Both changes must be in the same service. */
export function isIndependentOf(candidate: CallChange, primary: CallChange, neighbors: Neighbors): boolean {
  const hasOtherCalls = !shareCalls(candidate.operation, primary.operation);
  const own = candidate.attribute?.id;
  const other = primary.attribute?.id;
  if (own !== undefined && own === other) return false;
  if (hasOtherCalls && (startsMidway(candidate, primary) || startsMidway(primary, candidate))) return true;
  if (candidate.kind === 'calls' || primary.kind === 'calls') return false;
  if (primary.attribute !== null) return persistsWithoutValue(candidate, primary.attribute, neighbors);
  if (own !== undefined && candidate.isDistinct && (hasOtherCalls || candidate.kind !== primary.kind)) {
    const showsPrimaryInValue = ({ kind, operation, attribute }: CallChange): boolean =>
      kind === primary.kind && attribute?.id === own && operation === primary.operation;
    if (!neighbors.changes.some(showsPrimaryInValue)) return true;
  }
  return areSeparateProblems(candidate, primary, neighbors);
}

function persistsWithoutValue(
  candidate: CallChange,
  value: NonNullable<CallChange['attribute']>,
  { changes, primaries, callees }: Neighbors,
): boolean {
  const { attribute, operation } = candidate;
  if (attribute === null) {
    // The other affected values of the key become incidents of their own.
    const siblings = changes.filter((change) => change.operation === operation && change.attribute?.key === value.key);
    const ids = [...primaries, ...siblings].flatMap((change) => change.attribute?.id ?? []);
    return hasResidual(candidate, sumRows(candidate, [value.id, ...ids, ...toCalleeIds(callees)]));
  }
  const subtracted = sumRows(candidate, [value.id]);
  const { own, all } = candidate.splits;
  const residual = subtractSplits(all, subtracted);
  // A rare value barely raises the rate of the residual, so compare the numbers of calls instead.
  const unexplainedCalls = Math.max(computeExcess(residual), own.during.affected - subtracted.during.affected);
  if (!candidate.isDistinct || unexplainedCalls < minUnexplainedFraction * computeExcess(own)) return false;
  // A load balancer spreads each kind of request over all instances, so neither makes the other stand out.
  if ((attribute.source === 'resource') !== (value.source === 'resource')) return true;
  // The value may contain the other one, as a version contains a pod, and stand out only for that reason.
  const { during } = subtractSplits(own, subtracted);
  return isElevated(candidate.kind, { during, baseline: subtractSplits(all, own).during });
}

/** Compares two changes that are not confined to a value. A service that is slow or cut off affects all its calls. */
function areSeparateProblems(first: CallChange, second: CallChange, { changes }: Neighbors): boolean {
  if (first.kind === second.kind) {
    if (first.kind === 'slow' || first.operation.isRequest === second.operation.isRequest) return false;
  } else {
    // Timeouts and overload make the same calls slow and then fail.
    const listOperations = ({ kind }: CallChange): Set<WatchedOperation> =>
      new Set(changes.filter((change) => change.kind === kind).map(({ operation }) => operation));
    for (const operation of listOperations(first).intersection(listOperations(second)))
      if (shareCalls(operation, first.operation) || shareCalls(operation, second.operation)) return false;
  }
  const followsFrom = (change: CallChange, { operation }: CallChange): boolean =>
    !operation.isRequest &&
    (havePeerInCommon(change.operation, operation) ||
      !persistsWithoutDependencies(change, [toPeerAttribute(operation.peer).id]));
  return !followsFrom(first, second) && !followsFrom(second, first);
}

/** Whether a change also affects requests in which the calls to these services neither failed nor were slow. */
export const persistsWithoutCallees = (change: CallChange, callees: readonly string[]): boolean =>
  persistsWithoutDependencies(change, toCalleeIds(callees));

/**
 * A trace can be incomplete when it is counted, so that a few of the problems that a service passes on look like its
 * own. The residual must therefore be substantial in comparison.
 */
function persistsWithoutDependencies(change: CallChange, ids: readonly string[]): boolean {
  const subtracted = sumRows(change, ids);
  if (subtracted.during.calls === 0) return true;
  const residual = subtractSplits(change.splits.all, subtracted);
  const passedOnCalls = subtracted.during.calls;
  return isElevated(change.kind, residual) && computeExcess(residual) >= minResidualFraction * passedOnCalls;
}

/** Whether nearly all affected calls of a change belong to requests in which one of these services failed or was slow. */
export function isPassedOn(change: CallChange, callees: readonly string[]): boolean {
  const { own, all } = change.splits;
  const subtracted = sumRows(change, toCalleeIds(callees));
  return (
    subtracted.during.affected >= minPassedOnFraction * own.during.affected &&
    computeExcess(subtractSplits(all, subtracted)) < minUnexplainedFraction * computeExcess(own)
  );
}

/**
 * Whether a few narrower changes account for a change of a whole operation or service. The sum of two incidents can
 * score higher than either, and must not be reported in their place.
 */
export function isSumOfNarrowerChanges(total: CallChange, { changes, callees }: Omit<Neighbors, 'primaries'>): boolean {
  if (total.attribute !== null || total.kind === 'calls') return false;
  const parts: CallChange[] = [];
  for (const change of changes) {
    const { kind, operation, attribute, isDistinct } = change;
    const isNarrower =
      operation.serviceTotal?.id === total.operation.id
        ? attribute === null || isDistinct
        : operation === total.operation && isDistinct;
    const isSeparateFrom = (part: CallChange): boolean =>
      haveDisjointCalls(change, part) || isIndependentOf(change, part, { changes, callees, primaries: parts });
    if (kind === total.kind && isNarrower && parts.every(isSeparateFrom)) parts.push(change);
    if (parts.length > maxParts) return false;
  }
  // One operation alone describes the change no better than its service does.
  if (parts.length === 0 || (parts.length === 1 && parts[0]?.attribute === null)) return false;
  const splitPart = ({ attribute, operation }: CallChange): CallSplit =>
    sumRows(total, [attribute?.id ?? operation.id]);
  const sameKeyParts = parts.filter((part) => parts.some((other) => haveDisjointCalls(part, other)));
  const hasCommonCause =
    sumSplits(sameKeyParts.map(splitPart)).during.calls > maxSameKeyCallFraction * total.splits.all.during.calls;
  return (
    !hasCommonCause && !hasResidual(total, sumSplits([...parts.map(splitPart), sumRows(total, toCalleeIds(callees))]))
  );
}

/**
 * Whether the changes concern different values of one attribute. A call has only one value per key, so they share no
 * calls. The versions or pods of different services are unrelated, however.
 */
export function haveDisjointCalls(first: CallChange, second: CallChange): boolean {
  const a = first.attribute;
  const b = second.attribute;
  if (a == null || b == null || a.key !== b.key || a.value === b.value) return false;
  return a.source !== 'resource' || first.operation.service === second.operation.service;
}

/** Whether both operations are outgoing calls to the same address. */
export const havePeerInCommon = (first: WatchedOperation, second: WatchedOperation): boolean =>
  !first.isRequest && !second.isRequest && first.peer?.value === second.peer?.value;

function hasResidual({ kind, splits }: CallChange, subtracted: CallSplit): boolean {
  const residual = subtractSplits(splits.all, subtracted);
  const minExcess = Math.max(minResidualCalls, minResidualFraction * computeExcess(subtracted));
  return isElevated(kind, residual) && computeExcess(residual) >= minExcess;
}

const sumRows = ({ splits }: CallChange, ids: readonly string[]): CallSplit =>
  sumSplits([...new Set(ids)].flatMap((id) => splits.parts.get(id) ?? []));

const toCalleeIds = (callees: readonly string[]): string[] => callees.map((callee) => toCalleeAttribute(callee).id);

/** Whether the operations are the same, or one is the total of the other's service. */
const shareCalls = (first: WatchedOperation, second: WatchedOperation): boolean =>
  first.id === second.id || first.serviceTotal?.id === second.id || second.serviceTotal?.id === first.id;

/**
 * A change that begins just as another one ends can be an artifact of its baseline, so that does not count. The start is
 * unknown if the value had no calls before it, as with a new version.
 */
const startsMidway = (first: CallChange, second: CallChange): boolean =>
  first.changePointRange[0] - second.changePointRange[1] > maxStartGapMinutes &&
  first.start < second.end - 1 &&
  [first, second].every(({ sums, start }) => sumRange(sums.calls, 0, start) >= minEarlierCalls);
