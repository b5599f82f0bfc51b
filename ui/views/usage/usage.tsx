/** The usage view: calls, failures, tokens and cost, by model, agent, tool or user. */
import { useSignal } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import type { UsageResponse } from '../../../src/common/api-types.ts';
import { replaceParameters, navigate, currentLocation } from '../../router.ts';
import type { MarkedBody } from '../../long-query.ts';
import type { ChartCursor } from '../../charts/time-chart.tsx';
import { formatClock, toMs } from '../../format.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { Card } from '../../shared/layout.tsx';
import { copyPeriodLink, getPeriod, buildTracesLink, type ViewPeriod } from '../../shared/period.ts';
import { QueryProgress } from '../../shared/query-progress.tsx';
import { useLongQuery } from '../../shared/use-long-query.ts';
import { settings } from '../../settings.ts';
import { AgentsHeader, useAgentsSearchBox } from './agents-header.tsx';
import { type UsageGrouping, type UsageRow, buildUsageQuery, buildUsageRows, sumUsage } from './usage-rows.ts';
import { UsageCharts } from './usage-charts.tsx';
import { sortUsageRows, UsageTable } from './usage-table.tsx';
import { UsageNotes, summarizeUsage } from './usage-summary.tsx';
import { useRowNavigation } from '../../shared/use-row-navigation.ts';
import { fetchUsage } from './fetch-usage.ts';
import { getHatchStyle } from '../../shared/expired-time.ts';

interface UsageResult {
  readonly q: string;
  readonly kind: UsageGrouping;
  readonly period: ViewPeriod;
  readonly response: MarkedBody<UsageResponse>;
}

export function UsageView({ kind }: { readonly kind: UsageGrouping }) {
  const { q = '', sort } = currentLocation.value.parameters;
  const period = getPeriod(currentLocation.value);
  const request = useLongQuery<UsageResult>(
    JSON.stringify([q, kind, period.key]),
    async (control, onPartial) => {
      const toResult = (response: UsageResponse): UsageResult => ({ q, kind, period, response });
      const parameters = { q, by: kind, ...period.getParameters() };
      return toResult(
        await fetchUsage(parameters, control, (partial) => {
          if (partial.usage.length > 0) onPartial(toResult({ ...partial, searchedTo: null }));
        }),
      );
    },
    { keepsPrevious: true },
  );
  const { value, error, retry } = request;
  const rows = useMemo(
    () => (value === null ? [] : sortUsageRows(buildUsageRows(value.response.usage), value.kind, sort)),
    [value, sort],
  );
  const cursor = useSignal<ChartCursor | null>(null);
  useAgentsSearchBox('Filter calls, for example agent:support service:shop');
  const getRowLink = (row: UsageRow): string | null => {
    const query = value && buildUsageQuery({ kind: value.kind, value: row.value, q: value.q });
    return query === null ? null : buildTracesLink(query);
  };
  const { listRef, selectedRow } = useRowNavigation(rows, getRowLink, {
    back: () => (q === '' ? navigate('/ui/') : replaceParameters({ q: null })),
    ...(value === null ? {} : { copyLink: () => copyPeriodLink(value.response.fromMs, getEndMs(value.response)) }),
  });
  const searchedTo = value?.response.searchedTo ?? null;
  const periodLabel =
    searchedTo === null || rows.length === 0
      ? (value?.period ?? period).label
      : `since ${formatClock(toMs(searchedTo), settings.value.zone)}`;
  return (
    <div class="page" style={value === null ? {} : getHatchStyle(value.response, value.response.overTime.calls.length)}>
      <AgentsHeader
        kind={kind}
        headline={
          value !== null
            ? summarizeUsage(value.kind, sumUsage(value.response.usage), {
                periodLabel,
                isFiltered: value.q !== '',
                isPartial:
                  request.isPartial ||
                  value.response.more === true ||
                  value.response.hasExpired === true ||
                  (searchedTo !== null && rows.length === 0),
              })
            : error === null
              ? request.isCancelled
                ? 'Usage'
                : 'Loading usage…'
              : 'Could not load usage.'
        }
      />
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      <QueryProgress queries={[request]} />
      {value === null || rows.length === 0 ? null : (
        <>
          <UsageCharts response={value.response} cursor={cursor} />
          <Card isFlush>
            <UsageTable
              kind={value.kind}
              rows={rows}
              sort={sort}
              q={value.q}
              selectedRow={selectedRow}
              body={listRef}
            />
          </Card>
          <UsageNotes kind={value.kind} response={value.response} />
        </>
      )}
    </div>
  );
}

const getEndMs = ({ fromMs, stepMs, overTime }: UsageResponse): number => fromMs + stepMs * overTime.calls.length;
