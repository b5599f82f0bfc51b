/**
 * The groups view: span counts, errors and latency for each value of an attribute, such as customer, version or host.
 */
import '../services/rates.css';
import './groups.css';
import { useMemo } from 'preact/hooks';
import { sumCalls, sumErrors, type GroupOrder, groupOrders } from '../../../src/common/group-orders.ts';
import type { GroupStatistics, GroupsResponse } from '../../../src/common/api-types.ts';
import { navigate, pushParameters, currentLocation } from '../../router.ts';
import { fetchAttributeKeys, getJson } from '../../api.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { formatDurationRange, parseDurationRange } from '../../charts/heatmap-grid.ts';
import { Sparkline } from '../../charts/sparkline.tsx';
import { formatClock, pluralize, formatCount, formatDuration } from '../../format.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { copyPeriodLink, type ViewPeriod, getPeriod, buildTracesLink } from '../../shared/period.ts';
import { Card, EmptyState, PageHeader } from '../../shared/layout.tsx';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { ErrorRateCell } from '../services/error-rate-link.tsx';
import { formatPercent } from '../services/rates.ts';
import { getSortProps, SortHeader } from '../services/sort-header.tsx';
import { setLastCondition, ensureSpanCondition } from '../traces/search-period.ts';
import { useRowNavigation } from '../../shared/use-row-navigation.ts';
import { toPeriodChanges } from './group-link.ts';
import { describeGroups, findSlowGroup, getSampledFraction } from './group-summary.ts';

/** The built-in fields that spans can be grouped by. */
const builtInFields = ['service', 'version', 'operation', 'to', 'kind', 'status'];

interface Row {
  readonly id: string;
  /** Null for the two catch-all rows: spans with any other value, and spans without the attribute. */
  readonly value: string | null;
  readonly fallbackLabel: string;
  readonly group: GroupStatistics;
}

export function GroupsView() {
  // `over` and `upTo` bound the span duration.
  const { q = '', by = 'service', over = null, upTo = null } = currentLocation.value.parameters;
  const period = getPeriod(currentLocation.value);
  const sortProps = getSortProps(groupOrders, 'calls');
  const { order } = sortProps;
  const parameters = { q: ensureSpanCondition(q), by, over, upTo };
  const { value, error, retry } = useRequest(
    JSON.stringify([parameters, period.key]),
    async (signal) => ({
      by,
      period,
      durationLabel: formatDurationRange(parseDurationRange({ over, upTo })),
      response: await getJson<GroupsResponse>('/api/v1/groups', { ...parameters, ...period.getParameters() }, signal),
    }),
    {
      keepsPrevious: true,
      isIncomplete: ({ response }) => buildRows(response, 'calls').length === 0 && period.last !== null,
    },
  );
  const rows = useMemo(() => (value === null ? [] : buildRows(value.response, order)), [value, order]);
  const groupKeys = [...builtInFields, ...(useRequest('keys', fetchAttributeKeys).value ?? [])];
  useSearchBox({
    label: 'Filter spans, for example service:checkout kind:server',
    text: q,
    isQuery: true,
    onEnter: (text) => pushParameters({ q: setLastCondition(text, null) || null, ...toPeriodChanges(text) }),
  });
  const getRowLink = ({ group: { query } }: Row) => (query === null ? null : buildTracesLink(query));
  const { listRef, selectedRow } = useRowNavigation(rows, getRowLink, {
    back: () => navigate(q === '' ? '/ui/' : buildTracesLink(q)),
    ...(value === null ? {} : { copyLink: () => copyPeriodLink(value.response.fromMs, getEndMs(value.response)) }),
  });
  return (
    <div class="page">
      <PageHeader
        breadcrumb={<a href={q === '' ? '/ui/' : buildTracesLink(q)}>Traces</a>}
        title={
          value === null
            ? 'Groups'
            : describeGroups(value.response, value.by, describePeriod(value.response, value.period))
        }
        actions={<PeriodButtons />}
      >
        {value === null || value.durationLabel === '' ? null : (
          <p class="sentence">Only spans with these durations are counted: {value.durationLabel}.</p>
        )}
        {value === null ? null : <SlowGroupFinding response={value.response} />}
      </PageHeader>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      <Card isFlush>
        <header>
          <label class="group-by">
            Group by
            <input
              key={by}
              type="text"
              defaultValue={by}
              spellcheck={false}
              list="keys"
              onChange={({ currentTarget }) => pushParameters({ by: currentTarget.value.trim() || null })}
            />
            <datalist id="keys">
              {groupKeys.map((key) => (
                <option key={key}>{key}</option>
              ))}
            </datalist>
          </label>
          {rows.length === 1 && rows[0]?.id === 'without' ? (
            <button onClick={() => pushParameters({ q: `${by}=*`, over: null, upTo: null })}>
              Search all spans for this attribute
            </button>
          ) : null}
        </header>
        {value === null ? (
          error === null ? (
            <EmptyState title="Counting spans…" />
          ) : null
        ) : rows.length === 0 ? (
          <EmptyState title="No spans to group">Change the query, or choose a longer time range.</EmptyState>
        ) : (
          <table class="table rates groups">
            <thead>
              <tr>
                <th class="name">{value.by}</th>
                <SortHeader column="calls" label="Spans" {...sortProps} />
                <th class="trend">Spans over time</th>
                <SortHeader column="errors" label="Error rate" {...sortProps} />
                <SortHeader column="median" label="p50" {...sortProps} />
                <SortHeader column="p95" label="p95" {...sortProps} />
                <SortHeader column="longest" label="Max" {...sortProps} />
              </tr>
            </thead>
            <tbody ref={listRef}>
              {rows.map((row, index) => (
                <GroupRow
                  key={row.id}
                  row={row}
                  isEstimate={getSampledFraction(value.response) < 1}
                  isCurrent={index === selectedRow}
                />
              ))}
            </tbody>
          </table>
        )}
      </Card>
      {value === null || rows.length === 0 ? null : <AccuracyNote response={value.response} />}
    </div>
  );
}

const getEndMs = ({ fromMs, stepMs, groups, others, without }: GroupsResponse): number =>
  fromMs + stepMs * ((groups[0] ?? others ?? without)?.calls.length ?? 1);

/** Builds the sorted rows. The two catch-all rows always come last. */
function buildRows({ groups, others, without }: GroupsResponse, order: GroupOrder): Row[] {
  const createCatchAllRow = (id: string, fallbackLabel: string, group: GroupStatistics | null): Row[] =>
    group === null ? [] : [{ id, value: null, fallbackLabel, group }];
  return [
    ...groups
      .toSorted(groupOrders[order])
      .map((group) => ({ id: `=${group.value}`, value: group.value, fallbackLabel: '(empty)', group })),
    ...createCatchAllRow('others', '(other values)', others),
    ...createCatchAllRow('without', '(not set)', without),
  ];
}

interface GroupRowProps {
  readonly row: Row;
  readonly isEstimate: boolean;
  readonly isCurrent: boolean;
}

function GroupRow({ row: { value, fallbackLabel, group }, isEstimate, isCurrent }: GroupRowProps) {
  const { query, calls, errors, p50Ns, p95Ns, longestNs } = group;
  const [total, errorCount] = [sumCalls(group), sumErrors(group)];
  const name =
    value === null || value === '' ? <span class="quiet">{fallbackLabel}</span> : <bdi title={value}>{value}</bdi>;
  return (
    <tr aria-current={isCurrent || undefined}>
      <th scope="row" class="name">
        {query === null ? name : <a href={buildTracesLink(query)}>{name}</a>}
      </th>
      <td class="number">
        {isEstimate ? '~' : ''}
        {formatCount(total)}
      </td>
      <td class="trend">
        <Sparkline values={calls} errors={errors} />
      </td>
      <ErrorRateCell
        failed={errorCount}
        total={total}
        isEstimate={isEstimate}
        href={query === null ? null : buildTracesLink(addErrorCondition(query))}
        title={`${isEstimate ? 'About ' : ''}${formatCount(errorCount)} of ${pluralize(total, 'span')} failed`}
      />
      <td class="number median">{p50Ns === null ? null : formatDuration(p50Ns)}</td>
      <td class="number p95">{p95Ns === null ? null : formatDuration(p95Ns)}</td>
      <td class="number longest">{formatDuration(longestNs)}</td>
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

function SlowGroupFinding({ response }: { readonly response: GroupsResponse }) {
  const slowGroup = findSlowGroup(response);
  if (slowGroup === null) return null;
  const { value, p50Ns, othersP50Ns } = slowGroup;
  return (
    <p class="sentence">
      {response.counted === 'all' && response.more !== true ? null : 'In a sample of the spans, '}
      <b>
        <bdi>{value || '(empty)'}</bdi>
      </b>{' '}
      is slower than the rest: its p50 latency is {formatDuration(p50Ns)}, compared with {formatDuration(othersP50Ns)}.
    </p>
  );
}

function AccuracyNote({ response }: { readonly response: GroupsResponse }) {
  const { counted: accuracy, more: isTruncated, summarisedFrom, others, groups } = response;
  const sampledFraction = getSampledFraction(response);
  return (
    <p class="footnote">
      Select a row to view its traces. A span with several values is counted in each of their rows.
      {others === null ? null : ` Only the ${pluralize(groups.length, 'most frequent value')} can be listed.`}
      {sampledFraction === 1
        ? null
        : ` The numbers are estimated from ${formatPercent(sampledFraction, 1)} of the spans.`}
      {typeof accuracy === 'object' && 'atMost' in accuracy
        ? ` The counts are approximate: between ${formatCount(accuracy.atLeast)} and ${formatCount(accuracy.atMost)} spans match.`
        : null}
      {isTruncated === true ? ' There are too many values to count exactly, so some counts may be too low.' : null}
      {summarisedFrom === null ? null : ' Older spans have not been counted yet: choose a shorter time range.'}
    </p>
  );
}
