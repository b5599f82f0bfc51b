/** Whether two lines are about one change, although they were found at different times, or in different cells. */
import type { DetectedChange } from '../../common/api-types.ts';

/** The first minutes of a change are the least clear. */
const apartMsMax = 300_000;

export function isSameChange(one: DetectedChange, other: DetectedChange): boolean {
  const isApart = (a: DetectedChange, b: DetectedChange): boolean => a.sinceMs[0] - b.sinceMs[1] > apartMsMax;
  const [ours, theirs] = [one.attribute, other.attribute];
  // No call has two values of a key.
  if (ours !== null && ours.key === theirs?.key && ours.value !== theirs.value) return false;
  return one.kind === other.kind && one.service === other.service && !isApart(one, other) && !isApart(other, one);
}
