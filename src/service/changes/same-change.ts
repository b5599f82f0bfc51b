/**
 * Decides whether two reports describe the same change, although they were detected at different times or in different
 * cells.
 */
import type { DetectedChange } from '../../common/api-types.ts';

/** The change point is uncertain during the first minutes of a change. */
const maxStartGapMs = 300_000;

export function isSameChange(first: DetectedChange, second: DetectedChange): boolean {
  const startsMuchLater = (a: DetectedChange, b: DetectedChange): boolean =>
    a.sinceMs[0] - b.sinceMs[1] > maxStartGapMs;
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
