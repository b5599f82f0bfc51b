/**
 * Finds other attributes and callers that explain a change equally well, such as a version and the pods that run it, or
 * a platform and a service that only this platform calls. The data cannot identify which one is the cause, so they are
 * presented together.
 */
import type { ChangeAlternative } from '../../common/api-types.ts';
import { sumRange } from './call-split.ts';
import type { CallChange } from './change-detection.ts';
import type { ChangeGroup } from './change-groups.ts';

const maxAlternatives = 3;
/**
 * An alternative must cover nearly the same calls. One pod of a failing version has only some of the failures, and an
 * attribute that also has many unaffected calls explains nothing.
 */
const minOverlap = 0.8;

/** Returns the alternative explanations of a group's primary change, in descending order of affected calls. */
export function findAlternatives({ primary, related }: ChangeGroup): ChangeAlternative[] {
  const { kind, operation, attribute } = primary;
  if (kind === 'calls') return [];
  /** Counts within the range of the primary change, so that the results are comparable. */
  const countInRange = ({ sums }: CallChange) => {
    const affectedCalls = sumRange(sums[kind], primary.start, primary.end);
    const calls = sumRange(sums.calls, primary.start, primary.end);
    return { affectedCalls, calls, rate: affectedCalls / Math.max(1, calls) };
  };
  const primaryCounts = countInRange(primary);
  /**
   * If all calls of the operation changed, a caller is informative only if it has substantially more calls or a higher
   * rate.
   */
  const isInformative = ({ calls, rate }: ReturnType<typeof countInRange>, isCaller: boolean): boolean =>
    isCaller && attribute === null
      ? calls * minOverlap > primaryCounts.calls || rate * minOverlap > primaryCounts.rate
      : rate >= minOverlap * primaryCounts.rate;
  const candidates = related
    .filter((other) => other.kind === kind)
    .flatMap((other) => {
      const isCaller = other.operation.callee === operation.service && other.attribute === null;
      const isSiblingAttribute =
        other.operation === operation && other.attribute !== null && other.attribute !== attribute;
      return isCaller || isSiblingAttribute ? [{ other, isCaller, ...countInRange(other) }] : [];
    })
    .filter(({ affectedCalls }) => affectedCalls >= minOverlap * primaryCounts.affectedCalls)
    .filter((candidate) => isInformative(candidate, candidate.isCaller))
    .toSorted((a, b) => b.affectedCalls - a.affectedCalls);
  // Keep one of several alternatives with identical counts, such as a pod and its host.
  const distinctCandidates = new Map(
    candidates
      .toReversed()
      .map((candidate) => [`${candidate.affectedCalls} ${candidate.calls} ${candidate.isCaller}`, candidate]),
  );
  return [...distinctCandidates.values()]
    .toReversed()
    .slice(0, maxAlternatives)
    .map(({ other, isCaller, affectedCalls, calls }) => ({
      caller: isCaller ? other.operation.service : null,
      attribute: other.attribute && { key: other.attribute.key, value: other.attribute.value },
      spans: affectedCalls,
      of: calls,
      tookMs: other.durationMs,
    }));
}
