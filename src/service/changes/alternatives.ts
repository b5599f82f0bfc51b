/**
 * What else tells the calls of a change from others: a version and its pods, a platform and the service that only it asks. Only
 * people know which of them is the cause, so they need them side by side.
 */
import type { ChangeAlternative } from '../../common/api-types.ts';
import { between, type CallChange } from './call-changes.ts';
import type { ChangeLine } from './one-line-each.ts';

const alternativesMax = 3;
/**
 * It must be about nearly the same calls. Of a version that fails, each pod has some, and the version explains all of them. And what
 * has many other calls, too, explains nothing.
 */
const nearly = 0.8;

/** Those with the most such calls first. */
export function alternativesTo({ first, others }: ChangeLine): ChangeAlternative[] {
  const { kind, operation, attribute } = first;
  if (kind === 'calls') return [];
  /** In the time of the line, so that they can be compared. */
  const countsOf = ({ sums }: CallChange) => {
    const such = between(sums[kind], first.begin, first.end);
    const calls = between(sums.calls, first.begin, first.end);
    return { such, calls, share: such / Math.max(1, calls) };
  };
  const all = countsOf(first);
  /** If all calls of the operation changed, a caller that also makes other calls is news, and the only one is not. */
  const isTelling = ({ calls, share }: ReturnType<typeof countsOf>, isCaller: boolean): boolean =>
    isCaller && attribute === null
      ? calls * nearly > all.calls || share * nearly > all.share
      : share >= nearly * all.share;
  const found = others
    .filter((other) => other.kind === kind)
    .flatMap((other) => {
      const isCaller = other.operation.callee === operation.service && other.attribute === null;
      const isSameCall = other.operation === operation && other.attribute !== null && other.attribute !== attribute;
      return isCaller || isSameCall ? [{ other, isCaller, ...countsOf(other) }] : [];
    })
    .filter((one) => one.such >= nearly * all.such && isTelling(one, one.isCaller))
    .toSorted((one, next) => next.such - one.such);
  // Of those with the same calls, such as a pod and its host, one is enough.
  const distinct = new Map(found.toReversed().map((one) => [`${one.such} ${one.calls} ${one.isCaller}`, one]));
  return [...distinct.values()]
    .toReversed()
    .slice(0, alternativesMax)
    .map(({ other, isCaller, such, calls }) => ({
      caller: isCaller ? other.operation.service : null,
      attribute: other.attribute === null ? null : { key: other.attribute.key, value: other.attribute.value },
      spans: such,
      of: calls,
      tookMs: other.tookMs,
    }));
}
