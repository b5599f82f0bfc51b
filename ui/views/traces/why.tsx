/**
 * Why the slow traces are slow, or the failed ones fail, or those that are chosen differ: what they have in common, and the
 * others have not.
 */
import { replaceParameters, currentLocation } from '../../router.ts';
import { getJson, type QueryParameters } from '../../api.ts';
import type { DurationRange } from '../../charts/heatmap-grid.ts';
import { pluralize, formatCount } from '../../format.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { useRequest } from '../../shared/use-request.ts';
import {
  areFew,
  comparedMin,
  type Differences,
  enoughOf,
  isCompared,
  isMore,
  mostTelling,
  type RepeatedCalls,
} from './differences.ts';
import type { Compared } from './each-operation.ts';
import { withSpans } from './last.ts';
import type { Wanted } from './search.ts';

/** Traces that can be compared with all others. */
export interface Group {
  /** In the URL. */
  readonly id: Compared;
  /** `slow traces` */
  readonly name: string;
  /** All of them failed. Those that ended early lack the calls that would have followed, and that is no reason. */
  readonly hasFailed?: boolean;
  readonly parameters: Partial<DurationRange> & Partial<Readonly<Record<'slow' | 'failed' | 'alike', 'true'>>>;
}

/** What is said about one of the groups. */
export interface Explanation {
  readonly found: Differences;
  /** The parameters of the request. */
  readonly asked: QueryParameters;
  readonly group: Group;
  readonly groups: readonly Group[];
}

/** Whether the reader has asked why. */
export const isWhyOpen = (): boolean => openId() !== undefined;
const openId = (): string | undefined => currentLocation.value.parameters['why'];

/** Explains the group that the reader wants, or else the first; null: there is none, or no answer yet. */
export function useExplanation({ q, from, to }: Wanted, groups: readonly Group[]): Explanation | null {
  const group = groups.find(({ id }) => id === openId()) ?? groups[0];
  useShortcuts(group === undefined ? {} : { why: () => toggle(group) });
  const asked = { q: withSpans(q), from, to, ...group?.parameters };
  const key = group === undefined ? '' : JSON.stringify(asked);
  const { value } = useRequest(
    key,
    async (stop) => {
      if (group === undefined) return null;
      const found = await enoughOf(async () => {
        const answer = await getJson<Differences>('/api/v1/traces/differences', asked, stop);
        const differences = answer.differences.filter((one) => group.hasFailed !== true || isMore(one, answer));
        return { ...answer, differences };
      });
      return { key, found };
    },
    // A busy node has more time later.
    { isIncomplete: (last) => last !== null && areFew(last.found) },
  );
  return group === undefined || value?.key !== key ? null : { found: value.found, asked, group, groups };
}

const toggle = ({ id }: Group): void => replaceParameters({ why: openId() === undefined ? id : null });

/** `55 calls of fleet GET → seats.example instead of 2` */
export function CallsWords({ service, operation, to, inside, outside }: RepeatedCalls) {
  return (
    <>
      {pluralize(inside, 'call')} of{' '}
      <bdi>
        {service} {operation}
        {to === undefined ? '' : ` → ${to}`}
      </bdi>{' '}
      instead of {outside === 0 ? 'none' : formatCount(outside)}
    </>
  );
}

/** For example, if one customer waits at each call. */
export const noOthers = 'Nearly all such calls are like these: there are no others to compare them with.';

export function WhySentence({ found, group }: Explanation) {
  const first = mostTelling(found);
  const text = group.name.charAt(0).toUpperCase() + group.name.slice(1);
  const name =
    group.id !== 'slow' ? (
      text
    ) : (
      <button
        class="bare"
        title="Show the slowest 5 % of each operation"
        onClick={() => replaceParameters({ q: found.query, order: 'longest' })}
      >
        {text}
      </button>
    );
  const more = (words: string) => (
    <button aria-expanded={isWhyOpen()} onClick={() => toggle(group)}>
      {words} <kbd aria-hidden="true">w</kbd>
    </button>
  );
  if (areFew(found))
    return (
      <p class="sentence quiet">
        {name} could not be compared yet. {more('look at each operation')}
      </p>
    );
  // A single trace has nothing in common with itself.
  if (!isCompared(found)) return found.inside < comparedMin ? null : <p class="sentence quiet">{noOthers}</p>;
  if (first === undefined)
    return (
      <p class="sentence quiet">
        {name} have nothing in common that others lack. {more('look at each operation')}
      </p>
    );
  return (
    <p class="sentence">
      {name} {isMore(first, found) ? 'more' : 'less'} often have{' '}
      {first.calls === undefined ? null : <CallsWords {...first.calls} />}
      {first.calls === undefined || first.condition === null ? null : ', and '}
      {first.condition === null ? null : <code>{first.condition}</code>}: {first.inside} of {found.inside}, and{' '}
      {first.outside} of {found.outside} others. {more('why')}
    </p>
  );
}
