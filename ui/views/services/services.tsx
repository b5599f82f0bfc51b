/** The services view: rate, errors and latency of every service. The headline points out the likeliest problems. */
import { signal } from '@preact/signals';
import { useMemo, useRef } from 'preact/hooks';
import { minuteMs } from '../../../src/common/units.ts';
import { replaceParameters, navigate, currentLocation } from '../../router.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { pluralize, formatDuration } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import {
  copyPeriodLink,
  formatPeriodSuffix,
  getEffectivePeriod,
  getPeriod,
  buildTracesLink,
} from '../../shared/period.ts';
import { Card, EmptyState, PageHeader } from '../../shared/layout.tsx';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { QueryProgress } from '../../shared/query-progress.tsx';
import { useLongQuery } from '../../shared/use-long-query.ts';
import { includesRecentHours, RecentChanges } from '../traces/recent-changes.tsx';
import { RateTableHead, RateRow } from './rate-row.tsx';
import {
  type CallRates,
  formatFailures,
  formatPercent,
  formatQuantile,
  formatTraffic,
  getCoveredMs,
  isComplete,
  minCallsForRate,
  seriesComparators,
  sumValues,
  type SeriesSummary,
  summarizeSeries,
  type TrimmedRates,
  trimRates,
} from './rates.ts';
import { fetchRates } from './fetch-rates.ts';
import { AccuracyNote } from './accuracy-note.tsx';
import { NoSpans } from './no-spans.tsx';
import { buildExceptionsLink, buildServiceLink } from './service-link.ts';
import { getSortProps } from './sort-header.tsx';
import { findMostFailing, findLargestSlowdown, hasHighestErrorRate } from './outliers.ts';
import { buildCallQuery } from './call-query.ts';
import { getServerTimeMs } from '../../server-clock.ts';

const pollIntervalMs = 30_000;
/** Module-level, so that the selection survives navigating away and back. */
const selectedService = signal<string | null>(null);

export function ServicesView() {
  const { find: searchText = '' } = currentLocation.value.parameters;
  const period = getPeriod(currentLocation.value);
  const { order, onSort } = getSortProps(seriesComparators, 'calls');
  const trim = (rates: CallRates): TrimmedRates => trimRates(rates, getServerTimeMs(), period);
  const request = useLongQuery<TrimmedRates>(
    period.key,
    async (control, onPartial) =>
      trim(await fetchRates('/api/v1/services', period.getParameters(), control, (rates) => onPartial(trim(rates)))),
    {
      keepsPrevious: true,
      pollIntervalMs: period.last === null ? 0 : pollIntervalMs,
      isIncomplete: ({ series }) => series.length === 0 && period.last !== null,
    },
  );
  const { value, error, retry } = request;
  const { summaries, periodLabel } = useMemo(
    () => ({
      summaries: value?.series.map((series) => summarizeSeries(series, getCoveredMs(value))) ?? [],
      periodLabel: getEffectivePeriod(period, value?.firstMs ?? null).label,
    }),
    [value],
  );
  const term = searchText.toLowerCase();
  const rows = summaries.filter(({ name }) => name.toLowerCase().includes(term)).toSorted(seriesComparators[order]);
  const selectedRow = Math.max(
    0,
    rows.findIndex(({ name }) => name === selectedService.value),
  );
  const tableBodyRef = useRef<HTMLTableSectionElement>(null);
  const select = (row: number): void => {
    const clampedRow = Math.min(Math.max(row, 0), rows.length - 1);
    selectedService.value = rows[clampedRow]?.name ?? null;
    tableBodyRef.current?.children[clampedRow]?.scrollIntoView({ block: 'nearest' });
  };
  const openSelectedRow = (): void => {
    const row = rows[selectedRow];
    if (row !== undefined) navigate(buildServiceLink(row.name));
  };
  useSearchBox({
    label: 'Find a service, or paste a trace ID',
    text: searchText,
    onType: (text) => replaceParameters({ find: text === '' ? null : text }),
    onEnter: openSelectedRow,
  });
  useRowShortcuts(selectedRow, select, {
    open: openSelectedRow,
    ...(searchText === '' ? {} : { back: () => replaceParameters({ find: null }) }),
    ...(value === null ? {} : { copyLink: () => copyPeriodLink(value.fromMs, value.fromMs + value.durationMs) }),
  });
  return (
    <div class="page">
      <PageHeader
        title={value === null ? 'Services' : describeServices(summaries, value, periodLabel)}
        actions={<PeriodButtons />}
      >
        {value === null || summaries.length === 0 ? null : <Findings summaries={summaries} rates={value} />}
      </PageHeader>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      <QueryProgress queries={[request]} />
      {includesRecentHours(period) ? <RecentChanges /> : null}
      {value === null ? null : summaries.length === 0 ? (
        <NoSpans coverage={value} />
      ) : (
        <Card
          title="Services"
          isFlush
          actions={
            <a class="button" href={buildExceptionsLink(null)}>
              View exceptions
            </a>
          }
        >
          {rows.length === 0 ? (
            <EmptyState title={`No service name contains “${searchText}”`}>
              <button onClick={() => replaceParameters({ find: null })}>Clear filter</button>
            </EmptyState>
          ) : (
            <table class="table rates">
              <RateTableHead nameLabel="Service" order={order} onSort={onSort} />
              <tbody ref={tableBodyRef}>
                {rows.map((summary, row) => (
                  <RateRow
                    key={summary.name}
                    summary={summary}
                    rates={value}
                    href={buildServiceLink(summary.name)}
                    failedHref={buildFailedTracesLink(summary.name)}
                    isService
                    isCurrent={row === selectedRow}
                  />
                ))}
              </tbody>
            </table>
          )}
        </Card>
      )}
      {value === null ? null : <AccuracyNote rates={value} />}
    </div>
  );
}

function describeServices(summaries: readonly SeriesSummary[], rates: TrimmedRates, periodLabel: string): string {
  const periodSuffix = formatPeriodSuffix(periodLabel);
  if (summaries.length === 0) return `${isComplete(rates) ? 'No services' : 'No spans counted'}${periodSuffix}`;
  const traffic = formatTraffic(
    sumValues(summaries.map(({ total }) => total)),
    sumValues(summaries.map(({ perSecond }) => perSecond)),
  );
  const servicesLabel = pluralize(summaries.length, 'service');
  return `${servicesLabel}, ${isComplete(rates) ? '' : 'at least '}${traffic}${periodSuffix}`;
}

/** Points out the service that fails most, and the one that slowed down most. */
function Findings({
  summaries,
  rates,
}: {
  readonly summaries: readonly SeriesSummary[];
  readonly rates: TrimmedRates;
}) {
  const { failing, slowdown } = useMemo(
    () => ({
      failing: findMostFailing(summaries),
      // A slowdown is relative to the older calls, so all of them must have been counted.
      slowdown: rates.summarisedFrom === null && rates.isPart !== true ? findLargestSlowdown(summaries) : null,
    }),
    [summaries],
  );
  const describeRecentTime = (recentStepCount: number): string => {
    const earlierMs = ((summaries[0]?.calls.length ?? 0) - recentStepCount) * rates.stepMs;
    return formatDuration(Math.max(1, Math.round((rates.durationMs - earlierMs) / minuteMs)) * minuteMs * 1e6);
  };
  return (
    <p class="sentence">
      {failing === null ? (
        isComplete(rates) ? (
          'No incoming calls failed.'
        ) : (
          'Not all calls were counted, so failures may be missing.'
        )
      ) : isComplete(rates) && failing.total >= minCallsForRate && hasHighestErrorRate(failing, summaries) ? (
        <>
          <ServiceName name={failing.name} /> had the highest error rate:{' '}
          <a href={buildFailedTracesLink(failing.name)}>{formatPercent(failing.failed, failing.total)}</a>.
        </>
      ) : (
        <>
          <a href={buildFailedTracesLink(failing.name)}>{formatFailures(failing.failed, failing.total)}</a> to{' '}
          <ServiceName name={failing.name} /> failed{isComplete(rates) ? '' : ', among those counted'}.
        </>
      )}
      {slowdown === null ? null : (
        <>
          {' '}
          <ServiceName name={slowdown.name} /> slowed down: its p{100 * slowdown.quantile} latency was{' '}
          {formatQuantile(slowdown.recentNs)} in the final {describeRecentTime(slowdown.recentStepCount)}, up from{' '}
          {formatQuantile(slowdown.beforeNs)}.
        </>
      )}
    </p>
  );
}

const buildFailedTracesLink = (service: string): string =>
  buildTracesLink(buildCallQuery({ service, isCalled: true, operation: null, isFailed: true }));

const ServiceName = ({ name }: { readonly name: string }) => (
  <a href={buildServiceLink(name)}>
    <bdi>{name || '(unnamed service)'}</bdi>
  </a>
);
