/**
 * The view of one service: calls, errors and durations over time, overall and per operation. Enter opens the traces.
 */
import './services.css';
import { useSignal } from '@preact/signals';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { minuteMs } from '../../../src/common/units.ts';
import { replaceParameters, navigate, currentLocation, type ViewProps } from '../../router.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { formatQueryValue } from '../../search-box/query-syntax.ts';
import { type ChartCursor, toStepRange } from '../../charts/time-chart.tsx';
import { formatClock, formatDuration, pluralize } from '../../format.ts';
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
import { settings } from '../../settings.ts';
import { AccuracyNote } from './accuracy-note.tsx';
import { type FailingVersion, findFailingVersion } from './failing-version.ts';
import { fetchServiceMap, type ServiceMap } from '../map/service-map.ts';
import { includesRecentHours, RecentChanges, reportedChanges } from '../traces/recent-changes.tsx';
import { Neighbors } from './neighbors.tsx';
import {
  countUnlistedCalls,
  fetchServiceRates,
  type ServiceRates,
  toOperationParameters,
  findSelectedRow,
  buildOperationRows,
} from './operations.ts';
import { RateCharts } from './rate-charts.tsx';
import { RateTableHead, RateRow } from './rate-row.tsx';
import {
  formatOperationLabel,
  minCallsForRate,
  seriesComparators,
  formatFailures,
  formatTraffic,
  getCoveredMs,
  isComplete,
  type SeriesSummary,
  summarizeSeries,
  type RateSeries,
  type TrimmedRates,
  formatPercent,
  formatQuantile,
  mergeSeries,
} from './rates.ts';
import { buildExceptionsLink, buildMapLink, buildServicesLink, buildServiceLink } from './service-link.ts';
import { getSortProps } from './sort-header.tsx';
import { type CallFilter, buildCallQuery, buildStepTracesLink } from './call-query.ts';
import { fetchVersionRates, findDeployments, getVersionLifetimes } from './versions.ts';
import { IncompleteCount } from './no-spans.tsx';

const pollIntervalMs = 30_000;
/** The poll interval until the map has loaded. A busy node may time out on the first requests for it. */
const mapRetryMs = 3_000;

export function ServiceView({ path }: ViewProps) {
  const { parameters } = currentLocation.value;
  const name = path['name'] ?? parameters['name'] ?? '';
  const { zone } = settings.value;
  const period = getPeriod(currentLocation.value);
  const { order, onSort } = getSortProps(seriesComparators, 'calls');
  const pollOptions = { pollIntervalMs: period.last === null ? 0 : pollIntervalMs };
  const request = useLongQuery<ServiceRates>(
    period.key,
    (control, onPartial) => fetchServiceRates(name, period, control, onPartial),
    {
      ...pollOptions,
      keepsPrevious: true,
      isIncomplete: ({ rates: latestRates }) => latestRates.series.length === 0 && period.last !== null,
    },
  );
  const { value, error, retry } = request;
  // The map and the versions are optional: their errors are not shown, and a later poll may succeed.
  const [hasMap, setHasMap] = useState(false);
  const mapRequest = useLongQuery<ServiceMap>(
    period.key,
    (control) => fetchServiceMap({ ...period.getParameters(), at: name, hops: 1 }, control),
    hasMap ? pollOptions : { pollIntervalMs: mapRetryMs },
  );
  useEffect(() => setHasMap(mapRequest.value !== null), [mapRequest.value]);
  const versionsRequest = useLongQuery(
    period.key,
    (control) => fetchVersionRates(name, period.getParameters(), control),
    pollOptions,
  );
  const versionRates = versionsRequest.value;
  const progress = <QueryProgress queries={[request, mapRequest, versionsRequest]} />;
  const cursor = useSignal<ChartCursor | null>(null);
  const tableRef = useRef<HTMLTableElement>(null);

  const { rates = null, overall = mergeSeries(name, []), isCalled = false } = value ?? {};
  const { find: searchText = '' } = parameters;
  // The label changes with the response, so that it never describes the numbers of another period.
  const periodLabel = useMemo(() => getEffectivePeriod(period, rates?.firstMs ?? null).label, [value]);
  const { rows, overallSummary } = useMemo(() => {
    const coveredMs = rates === null ? period.durationMs : getCoveredMs(rates);
    return {
      rows: rates === null ? [] : buildOperationRows(rates, coveredMs, { find: searchText, order }),
      overallSummary: { ...summarizeSeries(overall, coveredMs), name: isCalled ? 'All incoming calls' : 'All spans' },
    };
  }, [value, searchText, order]);
  const isCalling = rates?.series.some((series) => series.kind === 'client' || series.kind === 'producer') === true;
  const selectedRow = findSelectedRow(rows, parameters);
  const displayedSeries: RateSeries = rows[selectedRow]?.summary ?? overall;
  const callFilter: CallFilter = {
    service: name,
    operation: selectedRow === -1 ? null : displayedSeries,
    operations: rates?.series ?? [],
    isCalled,
  };
  const select = (row: number): void => {
    const clampedRow = Math.max(-1, Math.min(row, rows.length - 1));
    replaceParameters(toOperationParameters(rows, clampedRow));
    tableRef.current?.querySelectorAll('tbody tr.operation')[clampedRow + 1]?.scrollIntoView({ block: 'nearest' });
  };
  const stepCount = displayedSeries.calls.length;
  /**
   * Moves the chart cursor by `delta` steps. If `isExtending` is set, the anchor stays in place, which extends the
   * selection.
   */
  const moveCursor = (delta: number, isExtending = false): void => {
    const head = Math.min(stepCount - 1, Math.max(0, (cursor.value?.head ?? stepCount) + delta));
    cursor.value = { anchor: isExtending ? (cursor.value?.anchor ?? head) : head, head };
  };
  const { fromMs = 0, stepMs = 1, durationMs = 1 } = rates ?? {};
  const cursorSteps = cursor.value === null ? null : toStepRange(cursor.value);
  const tracesHref =
    cursorSteps === null
      ? buildTracesLink(buildCallQuery(callFilter))
      : buildStepTracesLink(callFilter, { fromMs, stepMs }, cursorSteps);
  useSearchBox({
    label: 'Find an operation, or paste a trace ID',
    text: searchText,
    onType: (text) => replaceParameters({ ...toOperationParameters(rows, -1), find: text === '' ? null : text }),
    onEnter: () => select(0),
  });
  // The first row is the service as a whole.
  useRowShortcuts(selectedRow + 1, (row) => select(row - 1), {
    earlier: () => moveCursor(-1),
    later: () => moveCursor(1),
    widen: (keyChord) => moveCursor(keyChord === 'Shift+ArrowLeft' ? -1 : 1, true),
    ...(rates === null ? {} : { open: () => navigate(tracesHref) }),
    back: () => {
      if (cursor.value !== null) cursor.value = null;
      else if (searchText !== '') replaceParameters({ find: null });
      else if (parameters['op'] === undefined) navigate(buildServicesLink());
      else select(-1);
    },
    ...(rates === null
      ? {}
      : { copyLink: () => copyPeriodLink(Math.min(fromMs, rates.firstMs ?? fromMs), fromMs + durationMs) }),
  });
  const breadcrumb = <a href={buildServicesLink()}>Services</a>;
  const serviceName = <bdi>{name || '(unnamed service)'}</bdi>;
  if (rates !== null && rates.series.length === 0)
    return (
      <div class="page">
        <PageHeader
          breadcrumb={breadcrumb}
          title={
            <>
              {serviceName} {isComplete(rates) ? 'sent no spans' : 'has no counted spans'}
              {formatPeriodSuffix(periodLabel)}
            </>
          }
          actions={<PeriodButtons />}
        />
        {error === null ? null : <ErrorMessage error={error} retry={retry} />}
        {progress}
        <Card>
          {isComplete(rates) ? (
            <EmptyState title="No spans in this time range">
              <p>Choose a longer time range, or check the name of the service.</p>
              <a class="button" href={buildServicesLink()}>
                View all services
              </a>
            </EmptyState>
          ) : (
            <IncompleteCount coverage={rates} />
          )}
        </Card>
      </div>
    );
  const marks = versionRates === null ? [] : findDeployments(getVersionLifetimes(versionRates), versionRates.stepMs);
  const latestDeployment = marks.at(-1);
  const failingVersion =
    versionRates === null || !isComplete(versionRates) ? null : findFailingVersion(versionRates.series);
  const isAlreadyReported =
    includesRecentHours(period) &&
    reportedChanges.value.some(
      ({ service, attribute }) => service === name && attribute?.value === failingVersion?.version,
    );
  const unlistedCallCount = value === null ? 0 : countUnlistedCalls(value);
  const formatMinute = (ms: number): string => formatClock(ms, zone);
  return (
    <div class="page">
      <PageHeader breadcrumb={breadcrumb} title={serviceName} actions={<PeriodButtons />}>
        <p class="sentence">
          {rates === null ? null : describeTraffic(overallSummary, rates, periodLabel, isCalled)}{' '}
          {describeLatency(overallSummary)}
          {latestDeployment === undefined ? null : (
            <>
              {' '}
              Version <bdi>{latestDeployment.version}</bdi> was {latestDeployment.event}{' '}
              {versionRates?.stepMs === minuteMs ? 'at' : 'around'} {formatMinute(latestDeployment.atMs)}.
            </>
          )}
        </p>
      </PageHeader>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {progress}
      {includesRecentHours(period) ? <RecentChanges service={name} /> : null}
      {failingVersion === null || isAlreadyReported ? null : (
        <FailingVersionNotice service={name} {...failingVersion} />
      )}
      {rates === null ? null : (
        <>
          <RateCharts series={displayedSeries} rates={rates} marks={marks} cursor={cursor} callFilter={callFilter} />
          <Neighbors name={name} map={mapRequest.value} isCalled={isCalled} isCalling={isCalling} />
          <Card
            title="Operations"
            class="operations"
            isFlush
            actions={
              <>
                <a class="button" href={buildMapLink(name)}>
                  View map
                </a>
                <a class="button" href={buildExceptionsLink(name)}>
                  View exceptions
                </a>
                <a class="button primary truncate" href={tracesHref} title="Enter">
                  View traces
                  {selectedRow === -1 ? null : (
                    <>
                      {' '}
                      of <bdi>{formatOperationLabel(displayedSeries)}</bdi>
                    </>
                  )}
                  {cursorSteps === null
                    ? null
                    : ` from ${formatMinute(fromMs + cursorSteps.from * stepMs)} to ${formatMinute(fromMs + cursorSteps.to * stepMs)}`}
                </a>
              </>
            }
          >
            <table ref={tableRef} class="table rates">
              <RateTableHead nameLabel="Operation" order={order} onSort={onSort} />
              <tbody>
                <RateRow
                  summary={overallSummary}
                  rates={rates}
                  href={buildServiceLink(name)}
                  failedHref={buildTracesLink(buildCallQuery({ ...callFilter, operation: null, isFailed: true }))}
                  isCurrent={selectedRow === -1}
                  onSelect={(event) => {
                    event.preventDefault();
                    select(-1);
                  }}
                />
                {rows.flatMap(({ summary, heading }, row) => [
                  heading === null ? null : (
                    <tr key={heading} class="heading">
                      <th scope="rowgroup">{heading}</th>
                    </tr>
                  ),
                  <RateRow
                    key={`${summary.kind} ${formatOperationLabel(summary)}`}
                    summary={summary}
                    rates={rates}
                    href={buildTracesLink(buildCallQuery({ ...callFilter, operation: summary }))}
                    failedHref={buildTracesLink(buildCallQuery({ ...callFilter, operation: summary, isFailed: true }))}
                    isCurrent={row === selectedRow}
                    onSelect={(event) => {
                      if (event.ctrlKey || event.metaKey || event.shiftKey) return;
                      event.preventDefault();
                      select(row);
                    }}
                  />,
                ])}
              </tbody>
            </table>
            {rows.length === 0 ? <p class="quiet">No operation name contains “{searchText}”.</p> : null}
          </Card>
          {unlistedCallCount === 0 ? null : (
            <p class="footnote">
              “All incoming calls” includes {pluralize(unlistedCallCount, 'call')} not listed under “Incoming calls”. A
              root span counts as an incoming call, but is listed by its kind.
            </p>
          )}
          <AccuracyNote rates={rates} />
        </>
      )}
    </div>
  );
}

function FailingVersionNotice(props: FailingVersion & { readonly service: string }) {
  const { service, version, failed, total, othersFailed, othersTotal } = props;
  return (
    <div class="notice error toolbar">
      <p class="sentence">
        ✕ In version <bdi>{version}</bdi>, {formatFailures(failed, total, 'span')} failed, compared with{' '}
        {formatPercent(othersFailed, othersTotal)} in other versions.
      </p>
      <a class="button" href={buildTracesLink(buildVersionErrorQuery(service, version))}>
        View failed traces
      </a>
    </div>
  );
}

const buildVersionErrorQuery = (service: string, version: string): string =>
  `service:${formatQueryValue(service)} version:${formatQueryValue(version)} error`;

function describeTraffic(
  { total, failed, perSecond }: SeriesSummary,
  rates: TrimmedRates,
  periodLabel: string,
  isCalled: boolean,
): string {
  // Omitted operations do not affect the total of the incoming calls.
  const { more: _more, ...totalCoverage } = rates;
  const isExact = isComplete(isCalled ? totalCoverage : rates);
  const traffic = `${isExact ? '' : 'at least '}${formatTraffic(total, perSecond, isCalled ? 'call' : 'span')}`;
  const clause = `${isCalled ? 'Handled' : 'Recorded'} ${traffic}${formatPeriodSuffix(periodLabel)}`;
  if (failed === 0) return isExact ? `${clause}, with no errors.` : `${clause}.`;
  if (total < minCallsForRate) return `${clause}, of which ${failed} failed.`;
  return `${clause}, with an error rate of ${isExact ? '' : 'about '}${formatPercent(failed, total)}.`;
}

function describeLatency({ total, p50Ns, p95Ns }: SeriesSummary): string {
  if (p50Ns === null || p95Ns === null) return '';
  return total === 1
    ? `It took ${formatDuration(p95Ns)}.`
    : `Latency was ${formatQuantile(p50Ns)} at p50 and ${formatQuantile(p95Ns)} at p95.`;
}
