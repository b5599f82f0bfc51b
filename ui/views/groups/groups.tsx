/**
 * The groups view: span counts, errors and latency for each value of an attribute, such as customer, version or host.
 */
import '../services/rates.css';
import './groups.css';
import { useMemo, useRef } from 'preact/hooks';
import { sumCalls, sumErrors, type GroupOrder, groupOrders } from '../../../src/common/group-orders.ts';
import type { GroupStatistics, GroupsResponse } from '../../../src/common/api-types.ts';
import { replaceParameters, navigate, pushParameters, currentLocation } from '../../router.ts';
import { getJson } from '../../api.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { Sparkline } from '../../charts/sparkline.tsx';
import { formatClock, pluralize, formatCount, formatDuration } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { copyPeriodLink, type ViewPeriod, getPeriod, buildTracesLink } from '../../shared/period.ts';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { ErrorRateLink } from '../services/error-rate-link.tsx';
import { parseLastCondition, setLastCondition, ensureSpanCondition } from '../traces/search-period.ts';
import { useRowSelection } from '../../shared/use-row-selection.ts';

const columnLabels: Readonly<Record<GroupOrder, string>> = {
  calls: 'Spans',
  errors: 'Errors',
  median: 'Half within',
  p95: '95 % within',
  longest: 'Longest',
};

/** The built-in fields that spans can be grouped by. */
const builtInFields = ['service', 'version', 'operation', 'to', 'kind', 'status'];

interface AttributesResponse {
  readonly attributes: readonly { readonly name: string }[];
}

interface Row {
  readonly id: string;
  /** Null for the two catch-all rows: spans with any other value, and spans without the attribute. */
  readonly value: string | null;
  readonly fallbackLabel: string;
  readonly group: GroupStatistics;
}

export function GroupsView() {
  const { q = '', by = 'service', sort = '', over = null, upTo = null } = currentLocation.value.parameters;
  const period = getPeriod(currentLocation.value);
  const order = Object.hasOwn(groupOrders, sort) ? (sort as GroupOrder) : 'calls';
  const parameters = { q: ensureSpanCondition(q), by, over, upTo };
  const { value, error, retry } = useRequest(
    JSON.stringify([parameters, period.key]),
    async (signal) => ({
      by,
      response: await getJson<GroupsResponse>('/api/v1/groups', { ...parameters, ...period.getParameters() }, signal),
    }),
    { isIncomplete: ({ response }) => buildRows(response, 'calls').length === 0 && period.last !== null },
  );
  const rows = useMemo(() => (value === null ? [] : buildRows(value.response, order)), [value, order]);
  const attributesRequest = useRequest('names', (signal) =>
    getJson<AttributesResponse>('/api/v1/attributes', {}, signal),
  );
  const keys = [...builtInFields, ...(attributesRequest.value?.attributes.map(({ name }) => name) ?? [])];
  const tableBodyRef = useRef<HTMLTableSectionElement>(null);
  const [selectedRow, select] = useRowSelection(tableBodyRef, rows.length);
  useSearchBox({
    label: 'Which spans count, for example service:checkout kind:server',
    text: q,
    isQuery: true,
    onEnter: (text) => {
      const last = parseLastCondition(text);
      pushParameters({
        q: setLastCondition(text, null) || null,
        ...(last === null ? {} : { last, from: null, to: null }),
      });
    },
  });
  useRowShortcuts(selectedRow, select, {
    open: () => {
      const query = rows[selectedRow]?.group.query ?? null;
      if (query !== null) navigate(buildTracesLink(query));
    },
    back: () => navigate(q === '' ? '/ui/' : buildTracesLink(q)),
    ...(value === null ? {} : { copyLink: () => copyPeriodLink(value.response.fromMs, getEndMs(value.response)) }),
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
            <Headline by={value.by} response={value.response} periodLabel={describePeriod(value.response, period)} />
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
              <SortHeader column="calls" order={order} />
              <th class="line">Over time</th>
              <SortHeader column="errors" order={order} />
              <SortHeader column="median" order={order} />
              <SortHeader column="p95" order={order} />
              <SortHeader column="longest" order={order} />
            </tr>
          </thead>
          <tbody ref={tableBodyRef}>
            {rows.map((row, index) => (
              <GroupRow key={row.id} row={row} isCurrent={index === selectedRow} />
            ))}
          </tbody>
        </table>
      )}
      {value === null ? null : <AccuracyNote response={value.response} />}
    </div>
  );
}

const getEndMs = ({
  fromMs,
  stepMs,
  groups,
  others: otherValuesGroup,
  without: missingValueGroup,
}: GroupsResponse): number =>
  fromMs + stepMs * ((groups[0] ?? otherValuesGroup ?? missingValueGroup)?.calls.length ?? 1);

/** Builds the sorted rows. The two catch-all rows always come last. */
function buildRows(
  { groups, others: otherValuesGroup, without: missingValueGroup }: GroupsResponse,
  order: GroupOrder,
): Row[] {
  const createExtraRow = (id: string, fallbackLabel: string, group: GroupStatistics | null): Row[] =>
    group === null ? [] : [{ id, value: null, fallbackLabel, group }];
  return [
    ...groups
      .toSorted(groupOrders[order])
      .map((group) => ({ id: `=${group.value}`, value: group.value, fallbackLabel: 'empty', group })),
    ...createExtraRow('others', 'other values', otherValuesGroup),
    ...createExtraRow('without', 'without it', missingValueGroup),
  ];
}

function SortHeader({ column, order }: { readonly column: GroupOrder; readonly order: GroupOrder }) {
  return (
    <th class={column} aria-sort={column === order ? 'descending' : 'none'}>
      <button class="bare" onClick={() => replaceParameters({ sort: column === 'calls' ? null : column })}>
        {columnLabels[column]}
      </button>
    </th>
  );
}

function GroupRow({
  row: { value, fallbackLabel, group },
  isCurrent,
}: {
  readonly row: Row;
  readonly isCurrent: boolean;
}) {
  const { query, calls, errors, p50Ns, p95Ns, longestNs } = group;
  const [total, errorCount] = [sumCalls(group), sumErrors(group)];
  const name =
    value === null || value === '' ? <span class="quiet">{fallbackLabel}</span> : <bdi title={value}>{value}</bdi>;
  return (
    <tr {...(isCurrent ? { 'aria-current': 'true' as const } : {})}>
      <th scope="row" class="name">
        {query === null ? name : <a href={buildTracesLink(query)}>{name}</a>}
      </th>
      <td class="number">{formatCount(total)}</td>
      <td class="line">
        <Sparkline values={calls} errors={errors} />
      </td>
      <td class="number" title={`${formatCount(errorCount)} of ${pluralize(total, 'span')}`}>
        {query === null ? null : (
          <ErrorRateLink failed={errorCount} total={total} href={buildTracesLink(addErrorCondition(query))} />
        )}
      </td>
      <td class="number">{p50Ns === null ? null : formatDuration(p50Ns)}</td>
      <td class="number">{p95Ns === null ? null : formatDuration(p95Ns)}</td>
      <td class="number">{formatDuration(longestNs)}</td>
    </tr>
  );
}

/** Describes the period that was counted, which is shorter than requested if older spans are not summarized yet. */
const describePeriod = ({ summarisedFrom }: GroupsResponse, { label }: ViewPeriod): string =>
  summarisedFrom === null ? label : `since ${formatClock(summarisedFrom, settings.value.zone)}`;

/**
 * Restricts a query to failed spans. If the query has several `{...}` groups, the condition goes into the first, which
 * selects the counted spans.
 */
const addErrorCondition = (query: string): string =>
  query.startsWith('{') ? query.replace(/^\{/, '{error ') : `${query} error`;

function Headline(props: { readonly by: string; readonly response: GroupsResponse; readonly periodLabel: string }) {
  const { by, response, periodLabel } = props;
  const { groups, others: otherValuesGroup, without: missingValueGroup } = response;
  const spanCount = [...groups, otherValuesGroup, missingValueGroup].reduce(
    (sum, group) => sum + (group === null ? 0 : sumCalls(group)),
    0,
  );
  if (spanCount === 0) return <>No span matches {periodLabel}.</>;
  if (groups.length === 0 && otherValuesGroup === null)
    return (
      <>
        None of the {pluralize(spanCount, 'span')} {periodLabel} has {by}.{' '}
        <button onClick={() => pushParameters({ q: `${by}=*`, over: null, upTo: null })}>
          count all spans that have it
        </button>
      </>
    );
  const slowestGroup = findSlowOutlier(groups);
  return (
    <>
      {otherValuesGroup === null
        ? pluralize(groups.length, 'value')
        : `The ${pluralize(groups.length, 'largest value')}`}{' '}
      of {by} {periodLabel}.
      {slowestGroup === null ? null : (
        <>
          {' '}
          <bdi>{slowestGroup.value}</bdi> takes longest: half within {formatDuration(slowestGroup.p50Ns ?? 0)}.
        </>
      )}
    </>
  );
}

/** A smaller group can be slow by chance. */
const minSpansForOutlier = 10;
/** Minimum ratio of the slowest median to the second slowest. */
const outlierFactor = 1.2;

/** Returns the group that is clearly the slowest, or null if there is none. */
function findSlowOutlier(groups: GroupsResponse['groups']): GroupsResponse['groups'][number] | null {
  const [slowestGroup, runnerUp] = groups
    .filter((group) => sumCalls(group) >= minSpansForOutlier)
    .toSorted(groupOrders.median);
  if (slowestGroup === undefined || runnerUp === undefined) return null;
  return (slowestGroup.p50Ns ?? 0) >= outlierFactor * (runnerUp.p50Ns ?? 0) ? slowestGroup : null;
}

function AccuracyNote({
  response: { counted: accuracy, more: isTruncated, summarisedFrom },
}: {
  readonly response: GroupsResponse;
}) {
  const sampledFraction = typeof accuracy === 'object' && 'share' in accuracy ? accuracy.share : 1;
  return (
    <p class="quiet">
      Each row leads to its traces. A span with several values is in several rows.
      {sampledFraction === 1
        ? null
        : ` The numbers are estimates, from ${Math.max(0.1, 100 * sampledFraction).toFixed(1)} % of the spans.`}
      {typeof accuracy === 'object' && 'atMost' in accuracy ? ' Only a part of the traces was counted.' : null}
      {isTruncated === true ? ' There are so many values that some can have more spans than it says here.' : null}
      {summarisedFrom === null ? null : ' Older spans are not counted yet: choose a shorter time.'}
    </p>
  );
}
