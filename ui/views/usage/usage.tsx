/** The usage view: calls, failures, tokens and cost, by model, agent, tool or user. */
import { useSignal } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import type { UsageResponse } from '../../../src/common/api-types.ts';
import { replaceParameters, navigate, currentLocation } from '../../router.ts';
import { getRangeJson } from '../../api.ts';
import type { ChartCursor } from '../../charts/time-chart.tsx';
import { formatClock, toMs } from '../../format.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { Card } from '../../shared/layout.tsx';
import { copyPeriodLink, getPeriod, buildTracesLink } from '../../shared/period.ts';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { AgentsHeader, useAgentsSearchBox } from './agents-header.tsx';
import { type UsageGrouping, type UsageRow, buildUsageQuery, buildUsageRows, sumUsage } from './usage-rows.ts';
import { UsageCharts } from './usage-charts.tsx';
import { sortUsageRows, UsageTable } from './usage-table.tsx';
import { UsageNotes, summarizeUsage } from './usage-summary.tsx';
import { useRowNavigation } from '../../shared/use-row-navigation.ts';

export function UsageView({ kind }: { readonly kind: UsageGrouping }) {
  const { q = '', sort } = currentLocation.value.parameters;
  const period = getPeriod(currentLocation.value);
  const { value, error, retry } = useRequest(
    JSON.stringify([q, kind, period.key]),
    async (signal) => ({
      q,
      kind,
      period,
      response: await getRangeJson<UsageResponse>('/api/v1/usage', { q, by: kind, ...period.getParameters() }, signal),
    }),
    { keepsPrevious: true },
  );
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
    <div class="page">
      <AgentsHeader
        kind={kind}
        headline={
          value !== null
            ? summarizeUsage(value.kind, sumUsage(value.response.usage), {
                periodLabel,
                isFiltered: value.q !== '',
                isPartial:
                  value.response.more === true ||
                  value.response.hasExpired === true ||
                  (searchedTo !== null && rows.length === 0),
              })
            : error === null
              ? 'Loading usage…'
              : 'Could not load usage.'
        }
      />
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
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
