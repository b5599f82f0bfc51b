/**
 * Decides whether two reports describe the same change, although they were detected at different times or in different
 * cells.
 */
import type { DetectedChange } from '../../common/api-types.ts';
import { minuteMs } from '../../common/units.ts';

/** The change point is uncertain during the first minutes of a change. */
export const maxStartGapMinutes = 5;

/**
 * Returns the changes of one analysis that are not among `known`. The description of an incident can shift between
 * analyses, for example from a service to one of its pods. The changes of one analysis are separate incidents,
 * however, so each known change accounts for only one of them, preferably for the most similar.
 */
export function selectNewChanges(
  changes: readonly DetectedChange[],
  known: readonly DetectedChange[],
): DetectedChange[] {
  const unmatched = new Set(known);
  let newChanges = [...changes];
  for (const isSimilar of [haveSameCalls, haveSameAttribute, () => true]) {
    const matched = new Set<DetectedChange>();
    for (const change of newChanges) {
      const match = unmatched.values().find((other) => isSameChange(change, other) && isSimilar(change, other));
      if (match === undefined) continue;
      unmatched.delete(match);
      matched.add(change);
    }
    newChanges = newChanges.filter((change) => !matched.has(change));
  }
  return newChanges;
}

const haveSameAttribute = ({ attribute: first }: DetectedChange, { attribute: second }: DetectedChange): boolean =>
  first?.key === second?.key && first?.value === second?.value;

const haveSameCalls = (first: DetectedChange, second: DetectedChange): boolean =>
  first.operation === second.operation && first.to === second.to && haveSameAttribute(first, second);

function isSameChange(first: DetectedChange, second: DetectedChange): boolean {
  const startsMuchLater = (a: DetectedChange, b: DetectedChange): boolean =>
    a.sinceMs[0] - b.sinceMs[1] > maxStartGapMinutes * minuteMs;
  const [firstAttribute, secondAttribute] = [first.attribute, second.attribute];
  // A call has only one value per key.
  if (
    firstAttribute !== null &&
    firstAttribute.key === secondAttribute?.key &&
    firstAttribute.value !== secondAttribute.value
  )
    return false;
  return (
    first.kind === second.kind &&
    first.tenant === second.tenant &&
    first.service === second.service &&
    !startsMuchLater(first, second) &&
    !startsMuchLater(second, first)
  );
}

/** Drops changes that describe the same calls at the same time as an earlier one in the list. */
export function removeRepeatedChanges(changes: readonly DetectedChange[]): DetectedChange[] {
  const isRepeat = (a: DetectedChange, b: DetectedChange): boolean =>
    a.kind === b.kind &&
    a.tenant === b.tenant &&
    a.qOf === b.qOf &&
    (a.kind !== 'calls' || a.q === b.q) &&
    BigInt(a.time.from) <= BigInt(b.time.to) &&
    BigInt(b.time.from) <= BigInt(a.time.to);
  return changes.filter((change, index) => !changes.slice(0, index).some((earlier) => isRepeat(earlier, change)));
}
