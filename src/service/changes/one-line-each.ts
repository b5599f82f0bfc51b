/**
 * One line for each cause, the clearest change first. A failure or a slow call counts where it began, so what is left to join is:
 *
 *   the same change, seen by several operations and values of a service
 *   what callers have of it, if they have nothing of their own: a value that others lack
 *   calls to a service that sends spans itself, if anything below has changed
 */
import type { Visibility } from '../../query/visibility.ts';
import { between, type CallChange, isAnswered, isClear, type Part } from './call-changes.ts';

export interface ChangeLine {
  readonly first: CallChange;
  readonly others: readonly CallChange[];
}

export function oneLineEach(
  changes: readonly CallChange[],
  callees: ReadonlyMap<string, ReadonlySet<string>>,
  visibility: Visibility,
): ChangeLine[] {
  const below = servicesBelow(callees, visibility);
  const isAnsweredOne = ({ operation }: CallChange): boolean => isAnswered(operation, visibility);
  const isEchoOf = (one: CallChange, first: CallChange): boolean => {
    if (one.begin - 1 > first.end || first.begin > one.end + 1 || areOfDifferentCalls(one, first)) return false;
    const [service, cause] = [one.operation.service, first.operation.service];
    const isCovered = (): boolean => coveredShare(one, first) > 0.5 || !isClearWithout(one, first);
    if (isAnsweredOne(one)) {
      const { callee } = one.operation;
      const isBelow = service === cause || callee === cause || (callee !== null && below(callee).has(cause));
      return isBelow && isCovered();
    }
    if (service === cause) return isCovered();
    return one.attribute === null && below(service).has(cause) && coveredShare(one, first) > 0.7;
  };
  const lines: { readonly first: CallChange; readonly others: CallChange[] }[] = [];
  for (const one of [...changes.filter((change) => !isAnsweredOne(change)), ...changes.filter(isAnsweredOne)]) {
    const line = lines.find(({ first }) => isEchoOf(one, first));
    if (line === undefined) lines.push({ first: one, others: [] });
    else line.others.push(one);
  }
  return lines;
}

/** No call has two values of a key. */
const areOfDifferentCalls = ({ attribute: one }: CallChange, { attribute: other }: CallChange): boolean =>
  one !== null && other !== null && one.key === other.key && one.value !== other.value;

/** The share of the time of `one` in which there was the other one, too. */
const coveredShare = (one: Part, other: Part): number =>
  Math.max(0, Math.min(one.end, other.end) - Math.max(one.begin, other.begin)) / (one.end - one.begin);

/** Whether a change is still clear without the minutes of another one. */
function isClearWithout({ kind, begin, end, sums, allSums }: CallChange, other: Part): boolean {
  if (kind === 'calls') return false;
  const last = allSums.calls.length - 1;
  const [from, to] = [Math.max(0, other.begin - 1), Math.min(last, other.end + 1)];
  /** Of the minutes of `part` that are not those of the other one. */
  const without = (column: Float64Array, part: Part): number => {
    const shared = { begin: Math.max(part.begin, from), end: Math.min(part.end, to) };
    const covered = shared.begin < shared.end ? between(column, shared.begin, shared.end) : 0;
    return between(column, part.begin, part.end) - covered;
  };
  const [such, calls] = [without(sums[kind], { begin, end }), without(sums.calls, { begin, end })];
  const all = { begin: 0, end: last };
  return isClear(kind, such, calls, without(allSums[kind], all) - such, without(allSums.calls, all) - calls);
}

/** The services that a service calls, directly or through others. */
function servicesBelow(
  callees: ReadonlyMap<string, ReadonlySet<string>>,
  visibility: Visibility,
): (service: string) => ReadonlySet<string> {
  const known = new Map<string, ReadonlySet<string>>();
  return (service) => {
    const before = known.get(service);
    if (before !== undefined) return before;
    const found = new Set<string>();
    const queue = [service];
    for (let next = queue.pop(); next !== undefined; next = queue.pop())
      for (const callee of callees.get(next) ?? [])
        if (visibility.allowsService(callee) && !found.has(callee)) {
          found.add(callee);
          queue.push(callee);
        }
    known.set(service, found);
    return found;
  };
}
