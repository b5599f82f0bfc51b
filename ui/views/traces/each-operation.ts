/**
 * What a comparison over all operations cannot see. A customer who waits for one of them has few of all slow traces, and that can
 * be chance. But he has many of the slow traces of that operation. So each operation is compared alone, too.
 */
import { withinNs } from '../../../src/common/duration-quantile.ts';
import { callsOf, errorsOf } from '../../../src/common/group-orders.ts';
import type { CountedGroup, GroupsAnswer } from '../../../src/common/http-answers.ts';
import { causesIn, comparedMin, type Difference, type Differences, enoughOf } from './differences.ts';

/** What sets traces of one operation apart, and is not seen over all operations. */
export interface WithinOperation extends Pick<Differences, 'inside' | 'outside'> {
  readonly operation: string;
  /** Finds its spans. */
  readonly query: string;
  readonly differences: readonly Difference[];
}

export interface CloserLook {
  readonly within: readonly WithinOperation[];
  /** How many operations were compared alone until now. */
  readonly compared: number;
}

/** What this asks a node for. Tests have one of their own. */
export interface Questions {
  /** `query`: about one operation. */
  readonly compare: (query: string) => Promise<Differences>;
  readonly operations: () => Promise<Pick<GroupsAnswer, 'groups'>>;
}

/** Which traces are compared with the others. */
export type Compared = 'slow' | 'failed' | 'chosen' | 'found';

/** Each is a request that takes a node up to a second. */
const operationsMost = 8;
const causesMost = 3;
const slowShare = 1 / 20;

/** How much can be expected of an operation; 0: too few of its traces are meant. */
function promiseOf(group: CountedGroup, which: Compared): number {
  const meant = which === 'failed' ? errorsOf(group) : callsOf(group) * (which === 'slow' ? slowShare : 1);
  if (meant < comparedMin) return 0;
  // If a few customers wait, the slowest calls take many times as long as the others.
  return which === 'slow' ? (withinNs(group.fineDurations, 0.99) ?? 0) / Math.max(1, group.p50Ns ?? 1) : meant;
}

/** `overall`: over all operations. `take` gets each finding at once. */
export async function lookCloser(
  overall: Differences,
  which: Compared,
  { compare, operations }: Questions,
  take: (look: CloserLook) => void,
): Promise<CloserLook> {
  let look: CloserLook = { within: [], compared: 0 };
  const { groups } = await operations();
  // The first comparison was about this one alone.
  if (groups.length < 2) return look;
  const known = new Set(overall.differences.map(nameOf));
  const promising = groups
    .filter((group) => promiseOf(group, which) > 0)
    .toSorted((a, b) => promiseOf(b, which) - promiseOf(a, which));
  for (const { value: operation, query } of promising.slice(0, operationsMost)) {
    if (query === null) continue;
    const { inside, outside, ...answer } = await enoughOf(() => compare(query));
    const causes = causesIn({ inside, outside, ...answer }).filter((cause) => !known.has(nameOf(cause)));
    const its = { operation, query, inside, outside, differences: causes.slice(0, causesMost) };
    look = { ...look, within: causes.length === 0 ? look.within : [...look.within, its], compared: look.compared + 1 };
    take(look);
  }
  return look;
}

/** The same for the same difference, whatever its numbers are. */
const nameOf = ({ condition, calls }: Difference): string =>
  JSON.stringify([condition, calls?.service, calls?.operation, calls?.to]);
