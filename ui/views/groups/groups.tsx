/** Spans by the values of an attribute: which customer, version or host has most of them, fails or waits. */
import '../services/rates.css';
import './groups.css';
import { useMemo, useRef } from 'preact/hooks';
import { callsOf, errorsOf, type GroupOrder, groupOrders } from '../../../src/common/group-orders.ts';
import type { CountedGroup, GroupsAnswer } from '../../../src/common/http-answers.ts';
import { replaceParameters, navigate, pushParameters, currentLocation } from '../../router.ts';
import { getJson } from '../../api.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { Sparkline } from '../../charts/sparkline.tsx';
import { formatClock, pluralize, formatCount, formatDuration } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { copyPeriodLink, type Period, getPeriod, buildTracesLink } from '../../shared/period.ts';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { FailedShare } from '../services/failed-share.tsx';
import { lastOf, withLast, withSpans } from '../traces/last.ts';
import { useRowSelection } from '../../shared/use-row-selection.ts';

const columns: Readonly<Record<GroupOrder, string>> = {
  calls: 'Spans',
  errors: 'Errors',
  median: 'Half within',
  p95: '95 % within',
  longest: 'Longest',
};

/** What spans can be grouped by besides their attributes. */
const fields = ['service', 'version', 'operation', 'to', 'kind', 'status'];

interface AttributesAnswer {
  readonly attributes: readonly { readonly name: string }[];
}

interface Row {
  readonly id: string;
  /** null: it stands for several values, or for none. */
  readonly value: string | null;
  readonly words: string;
  readonly group: CountedGroup;
}

export function GroupsView() {
  const { q = '', by = 'service', sort = '', over = null, upTo = null } = currentLocation.value.parameters;
  const period = getPeriod(currentLocation.value);
  const order = Object.hasOwn(groupOrders, sort) ? (sort as GroupOrder) : 'calls';
  const asked = { q: withSpans(q), by, over, upTo };
  const { value, error, retry } = useRequest(
    JSON.stringify([asked, period.key]),
    async (stop) => ({
      by,
      answer: await getJson<GroupsAnswer>('/api/v1/groups', { ...asked, ...period.getParameters() }, stop),
    }),
    { isIncomplete: ({ answer }) => rowsOf(answer, 'calls').length === 0 && period.last !== null },
  );
  const rows = useMemo(() => (value === null ? [] : rowsOf(value.answer, order)), [value, order]);
  const names = useRequest('names', (stop) => getJson<AttributesAnswer>('/api/v1/attributes', {}, stop));
  const keys = [...fields, ...(names.value?.attributes.map(({ name }) => name) ?? [])];
  const body = useRef<HTMLTableSectionElement>(null);
  const [at, select] = useRowSelection(body, rows.length);
  useSearchBox({
    label: 'Which spans count, for example service:checkout kind:server',
    text: q,
    isQuery: true,
    onEnter: (text) => {
      const last = lastOf(text);
      pushParameters({ q: withLast(text, null) || null, ...(last === null ? {} : { last, from: null, to: null }) });
    },
  });
  useRowShortcuts(at, select, {
    open: () => {
      const query = rows[at]?.group.query ?? null;
      if (query !== null) navigate(buildTracesLink(query));
    },
    up: () => navigate(q === '' ? '/ui/' : buildTracesLink(q)),
    ...(value === null ? {} : { copyLink: () => copyPeriodLink(value.answer.fromMs, endOf(value.answer)) }),
  });
  return (
    <div class="page">
      <header class="head">
        <h1 class="sentence">
          {value === null ? (
            error === null ? (
              'Counting spans'
            ) : (
              'The spans could not be counted.'
            )
          ) : (
            <Sentence by={value.by} answer={value.answer} words={timeWords(value.answer, period)} />
          )}
        </h1>
        <PeriodButtons />
      </header>
      <label class="by">
        Group by{' '}
        <input
          key={by}
          type="text"
          defaultValue={by}
          spellcheck={false}
          list="keys"
          onChange={({ currentTarget }) => pushParameters({ by: currentTarget.value.trim() || null })}
        />
        <datalist id="keys">
          {keys.map((key) => (
            <option key={key}>{key}</option>
          ))}
        </datalist>
      </label>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {value === null || rows.length === 0 ? null : (
        <table class="rates groups">
          <thead>
            <tr>
              <th class="name">{value.by}</th>
              <Head of="calls" order={order} />
              <th class="line">Over time</th>
              <Head of="errors" order={order} />
              <Head of="median" order={order} />
              <Head of="p95" order={order} />
              <Head of="longest" order={order} />
            </tr>
          </thead>
          <tbody ref={body}>
            {rows.map((row, index) => (
              <GroupRow key={row.id} row={row} isCurrent={index === at} />
            ))}
          </tbody>
        </table>
      )}
      {value === null ? null : <Honesty answer={value.answer} />}
    </div>
  );
}

const endOf = ({ fromMs, stepMs, groups, others, without }: GroupsAnswer): number =>
  fromMs + stepMs * ((groups[0] ?? others ?? without)?.calls.length ?? 1);

/** What has no value of its own stays at the end. */
function rowsOf({ groups, others, without }: GroupsAnswer, order: GroupOrder): Row[] {
  const row = (id: string, words: string, group: CountedGroup | null): Row[] =>
    group === null ? [] : [{ id, value: null, words, group }];
  return [
    ...groups
      .toSorted(groupOrders[order])
      .map((group) => ({ id: `=${group.value}`, value: group.value, words: 'empty', group })),
    ...row('others', 'other values', others),
    ...row('without', 'without it', without),
  ];
}

function Head({ of, order }: { readonly of: GroupOrder; readonly order: GroupOrder }) {
  return (
    <th class={of} aria-sort={of === order ? 'descending' : 'none'}>
      <button class="bare" onClick={() => replaceParameters({ sort: of === 'calls' ? null : of })}>
        {columns[of]}
      </button>
    </th>
  );
}

function GroupRow({ row: { value, words, group }, isCurrent }: { readonly row: Row; readonly isCurrent: boolean }) {
  const { query, calls, errors, p50Ns, p95Ns, longestNs } = group;
  const [total, failed] = [callsOf(group), errorsOf(group)];
  const name = value === null || value === '' ? <span class="quiet">{words}</span> : <bdi title={value}>{value}</bdi>;
  return (
    <tr {...(isCurrent ? { 'aria-current': 'true' as const } : {})}>
      <th scope="row" class="name">
        {query === null ? name : <a href={buildTracesLink(query)}>{name}</a>}
      </th>
      <td class="number">{formatCount(total)}</td>
      <td class="line">
        <Sparkline values={calls} errors={errors} />
      </td>
      <td class="number" title={`${formatCount(failed)} of ${pluralize(total, 'span')}`}>
        {query === null ? null : (
          <FailedShare failed={failed} total={total} href={buildTracesLink(failedQuery(query))} />
        )}
      </td>
      <td class="number">{p50Ns === null ? null : formatDuration(p50Ns)}</td>
      <td class="number">{p95Ns === null ? null : formatDuration(p95Ns)}</td>
      <td class="number">{formatDuration(longestNs)}</td>
    </tr>
  );
}

/** The time that the numbers are about: `in the last hour`, or less if the node had no time for the older spans. */
const timeWords = ({ summarisedFrom }: GroupsAnswer, { label }: Period): string =>
  summarisedFrom === null ? label : `since ${formatClock(summarisedFrom, settings.value.zone)}`;

/** Conditions side by side hold for the same span. The first group of several is the one that counts. */
const failedQuery = (query: string): string =>
  query.startsWith('{') ? query.replace(/^\{/, '{error ') : `${query} error`;

function Sentence(props: { readonly by: string; readonly answer: GroupsAnswer; readonly words: string }) {
  const { by, answer, words } = props;
  const { groups, others, without } = answer;
  const spans = [...groups, others, without].reduce((sum, group) => sum + (group === null ? 0 : callsOf(group)), 0);
  if (spans === 0) return <>No span matches {words}.</>;
  if (groups.length === 0 && others === null)
    return (
      <>
        None of the {pluralize(spans, 'span')} {words} has {by}.{' '}
        <button onClick={() => pushParameters({ q: `${by}=*`, over: null, upTo: null })}>
          count all spans that have it
        </button>
      </>
    );
  const slowest = slowestOf(groups);
  return (
    <>
      {others === null ? pluralize(groups.length, 'value') : `The ${pluralize(groups.length, 'largest value')}`} of {by}{' '}
      {words}.
      {slowest === null ? null : (
        <>
          {' '}
          <bdi>{slowest.value}</bdi> takes longest: half within {formatDuration(slowest.p50Ns ?? 0)}.
        </>
      )}
    </>
  );
}

/** Fewer spans can be slow by chance. */
const slowSpansMin = 10;
/** So many times as long as the next one. */
const slowFactor = 1.2;

/** The value that stands out; null: none does. */
function slowestOf(groups: GroupsAnswer['groups']): GroupsAnswer['groups'][number] | null {
  const [first, second] = groups.filter((group) => callsOf(group) >= slowSpansMin).toSorted(groupOrders.median);
  if (first === undefined || second === undefined) return null;
  return (first.p50Ns ?? 0) >= slowFactor * (second.p50Ns ?? 0) ? first : null;
}

function Honesty({ answer: { counted: how, more, summarisedFrom } }: { readonly answer: GroupsAnswer }) {
  const share = typeof how === 'object' && 'share' in how ? how.share : 1;
  return (
    <p class="quiet">
      Each row leads to its traces. A span with several values is in several rows.
      {share === 1 ? null : ` The numbers are estimates, from ${Math.max(0.1, 100 * share).toFixed(1)} % of the spans.`}
      {typeof how === 'object' && 'atMost' in how ? ' Only a part of the traces was counted.' : null}
      {more === true ? ' There are so many values that some can have more spans than it says here.' : null}
      {summarisedFrom === null ? null : ' Older spans are not counted yet: choose a shorter time.'}
    </p>
  );
}
