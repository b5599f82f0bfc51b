/** The services view: rate, errors and latency of every service. The headline points out the likeliest problems. */
import { signal } from '@preact/signals';
import { useMemo, useRef } from 'preact/hooks';
import { replaceParameters, navigate, currentLocation } from '../../router.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { pluralize, formatDuration } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { copyPeriodLink, getEffectivePeriod, getPeriod, buildTracesLink } from '../../shared/period.ts';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { buildExceptionsLink } from '../exceptions/exceptions-link.ts';
import { RecentChanges } from '../traces/recent-changes.tsx';
import { RateTableHead, RateRow } from './rate-row.tsx';
import {
  formatFailures,
  minCallsForRate,
  type SeriesOrder,
  seriesComparators,
  formatRate,
  type SeriesSummary,
  summarizeSeries,
  type TrimmedRates,
  trimRates,
} from './rates.ts';
import { fetchRates } from './fetch-rates.ts';
import { AccuracyNote } from './accuracy-note.tsx';
import { buildServiceLink } from './service-link.ts';
import { findMostFailing, findLargestSlowdown } from './outliers.ts';
import { buildCallQuery } from './call-query.ts';

const pollIntervalMs = 30_000;
/** Module-level, so that the selection survives navigating away and back. */
const selectedService = signal<string | null>(null);

export function ServicesView() {
  const { parameters } = currentLocation.value;
  const period = getPeriod(currentLocation.value);
  const searchText = parameters['find'] ?? '';
  const order = Object.hasOwn(seriesComparators, parameters['sort'] ?? '')
    ? (parameters['sort'] as SeriesOrder)
    : 'calls';
  const { value, error, retry } = useRequest(
    period.key,
    async (abortSignal) =>
      trimRates(await fetchRates('/api/v1/services', period.getParameters(), abortSignal), Date.now()),
    period.last === null ? {} : { pollIntervalMs, isIncomplete: ({ series }) => series.length === 0 },
  );
  const { summaries, periodLabel } = useMemo(() => {
    const effectivePeriod = getEffectivePeriod(period, value?.firstMs ?? null);
    return {
      summaries: value?.series.map((series) => summarizeSeries(series, effectivePeriod.durationMs)) ?? [],
      periodLabel: effectivePeriod.label,
    };
  }, [value]);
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
    label: 'Find a service, or paste a trace id',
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
      <RecentChanges />
      <header class="head">
        <h1 class="sentence">
          {value === null ? 'Services' : <Headline summaries={summaries} rates={value} periodLabel={periodLabel} />}
        </h1>
        <PeriodButtons />
      </header>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {value === null || summaries.length === 0 ? null : rows.length === 0 ? (
        <p>
          No service has “{searchText}” in its name.{' '}
          <button onClick={() => replaceParameters({ find: null })}>show all</button>
        </p>
      ) : (
        <table class="rates">
          <RateTableHead
            nameLabel="Service"
            order={order}
            onSort={(sort) => replaceParameters({ sort: sort === 'calls' ? null : sort })}
          />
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
      {value === null ? null : <AccuracyNote rates={value} />}
    </div>
  );
}

function Headline({
  summaries,
  rates,
  periodLabel,
}: {
  readonly summaries: readonly SeriesSummary[];
  readonly rates: TrimmedRates;
  readonly periodLabel: string;
}) {
  const { failingService, slowdown } = useMemo(
    () => ({ failingService: findMostFailing(summaries), slowdown: findLargestSlowdown(summaries) }),
    [summaries],
  );
  if (summaries.length === 0)
    return (
      <>
        No service sent spans {periodLabel}. Choose a longer time, or <a href="/ui/send">see how to send some</a>.
      </>
    );
  const callsPerSecond = summaries.reduce((sum, { perSecond }) => sum + perSecond, 0);
  return (
    <>
      {pluralize(summaries.length, 'service')}, {formatRate(callsPerSecond)} calls/s {periodLabel}.{' '}
      {failingService === null ? (
        'No call failed.'
      ) : (
        <>
          <ServiceName name={failingService.name} /> fails most:{' '}
          <a class="plain" href={buildFailedTracesLink(failingService.name)}>
            {formatFailures(failingService.failed, failingService.total)}
            {failingService.total < minCallsForRate ? '' : ' of its calls'}
          </a>
          .
        </>
      )}{' '}
      <a class="plain" href={buildExceptionsLink(null)}>
        All exceptions
      </a>
      .{' '}
      {slowdown === null ? null : (
        <>
          <ServiceName name={slowdown.name} /> got slower: {slowdown.quantile === 0.5 ? 'half' : '95 %'} of its calls
          took up to {formatDuration(slowdown.beforeNs)}, and in the last{' '}
          {formatDuration(slowdown.recentStepCount * rates.stepMs * 1e6)} up to {formatDuration(slowdown.recentNs)}.
        </>
      )}
    </>
  );
}

const buildFailedTracesLink = (service: string): string =>
  buildTracesLink(buildCallQuery({ service, isCalled: true, operation: null, isFailed: true }));

const ServiceName = ({ name }: { readonly name: string }) => (
  <a class="plain" href={buildServiceLink(name)}>
    <bdi>{name || 'the service without a name'}</bdi>
  </a>
);
