/**
 * The view of one service: calls, errors and durations over time, overall and per operation. Enter opens the traces.
 */
import './services.css';
import { useSignal } from '@preact/signals';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { replaceParameters, navigate, currentLocation, type ViewProps } from '../../router.ts';
import { getJson } from '../../api.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { formatQueryValue } from '../../search-box/query-syntax.ts';
import { type ChartCursor, toStepRange } from '../../charts/time-chart.tsx';
import { formatClock, pluralize, formatDuration } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { copyPeriodLink, getEffectivePeriod, getPeriod, buildTracesLink } from '../../shared/period.ts';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { AccuracyNote } from './accuracy-note.tsx';
import { findFailingVersion } from './failing-version.ts';
import { fetchUntilComplete, type ServiceMap } from '../map/service-map.ts';
import { RecentChanges, reportedChanges } from '../traces/recent-changes.tsx';
import { Neighbors } from './neighbors.tsx';
import { fetchServiceRates, toOperationParameters, findSelectedRow, buildOperationRows } from './operations.ts';
import { RateCharts } from './rate-charts.tsx';
import { RateTableHead, RateRow } from './rate-row.tsx';
import {
  type CallRates,
  formatOperationLabel,
  minCallsForRate,
  type SeriesOrder,
  seriesComparators,
  formatRate,
  type SeriesSummary,
  summarizeSeries,
  type RateSeries,
  formatPercent,
  mergeSeries,
} from './rates.ts';
import { buildServicesLink, buildServiceLink } from './service-link.ts';
import { type CallFilter, buildCallQuery, buildStepTracesLink } from './call-query.ts';
import { findDeployments, getVersionLifetimes } from './versions.ts';

const pollIntervalMs = 30_000;
/** A busy node may time out on the first requests for the map. */
const mapRetryMs = 3_000;

export function ServiceView({ path }: ViewProps) {
  const name = path['name'] ?? '';
  const { parameters } = currentLocation.value;
  const { zone } = settings.value;
  const period = getPeriod(currentLocation.value);
  const order = Object.hasOwn(seriesComparators, parameters['sort'] ?? '')
    ? (parameters['sort'] as SeriesOrder)
    : 'calls';
  const pollOptions = { pollIntervalMs: period.last === null ? 0 : pollIntervalMs };
  const { value, error, retry } = useRequest(period.key, (signal) => fetchServiceRates(name, period, signal), {
    ...pollOptions,
    isIncomplete: ({ rates: latestRates }) => latestRates.series.length === 0 && period.last !== null,
  });
  // The map and the versions are optional: their errors are not shown, and a later poll may succeed.
  const [hasMap, setHasMap] = useState(false);
  const mapRequest = useRequest<ServiceMap>(
    period.key,
    (signal, onPartial) =>
      fetchUntilComplete(
        () => getJson('/api/v1/map', { ...period.getParameters(), at: name, hops: 1 }, signal),
        onPartial,
      ),
    hasMap ? pollOptions : { pollIntervalMs: mapRetryMs },
  );
  useEffect(() => setHasMap(mapRequest.value !== null), [mapRequest.value]);
  const versionsRequest = useRequest(
    period.key,
    (signal) =>
      getJson<CallRates>(
        `/api/v1/services/${encodeURIComponent(name)}/red`,
        { ...period.getParameters(), by: 'version' },
        signal,
      ),
    pollOptions,
  );
  const cursor = useSignal<ChartCursor | null>(null);
  const tableRef = useRef<HTMLTableElement>(null);

  const { rates = null, overall = mergeSeries(name, []), isCalled = false } = value ?? {};
  const { find: searchText = '' } = parameters;
  const { periodLabel, rows, overallSummary } = useMemo(() => {
    const effectivePeriod = getEffectivePeriod(period, rates?.firstMs ?? null);
    return {
      periodLabel: effectivePeriod.label,
      rows: rates === null ? [] : buildOperationRows(rates, effectivePeriod.durationMs, { find: searchText, order }),
      overallSummary: {
        ...summarizeSeries(overall, effectivePeriod.durationMs),
        name: isCalled ? 'All calls that came in' : 'All calls',
      },
    };
  }, [value, searchText, order]);
  const isCalling = rates?.series.some((series) => series.kind === 'client' || series.kind === 'producer') === true;
  const selectedRow = findSelectedRow(rows, parameters);
  const displayedSeries: RateSeries = rows[selectedRow]?.summary ?? overall;
  const callFilter: CallFilter = {
    service: name,
    operation: selectedRow === -1 ? null : toOperation(displayedSeries),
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
    label: 'Find an operation, or paste a trace id',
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
    ...(rates === null ? {} : { copyLink: () => copyPeriodLink(fromMs, fromMs + durationMs) }),
  });
  if (rates !== null && rates.series.length === 0)
    return (
      <div class="page">
        <header class="head">
          <h1 class="sentence">
            <bdi>{name}</bdi> sent no spans {period.label}. Choose a longer time, or{' '}
            <a href={buildServicesLink()}>go to all services</a>.
          </h1>
          <PeriodButtons />
        </header>
      </div>
    );
  const marks =
    versionsRequest.value === null
      ? []
      : findDeployments(getVersionLifetimes(versionsRequest.value), versionsRequest.value.stepMs);
  const latestDeployment = marks.at(-1);
  const failingVersion = versionsRequest.value === null ? null : findFailingVersion(versionsRequest.value.series);
  const isAlreadyReported = reportedChanges.value.some(
    ({ service, attribute }) => service === name && attribute?.value === failingVersion?.version,
  );
  const formatMinute = (ms: number): string => formatClock(ms, zone);
  return (
    <div class="page">
      <RecentChanges service={name} />
      <header class="head">
        <h1 class="sentence">
          <b>
            <bdi>{name || 'Without a name'}</bdi>
          </b>
          {rates === null ? null : ` ${describeService(overallSummary, periodLabel, isCalled)}`}
          {latestDeployment === undefined ? null : (
            <>
              {' '}
              At {formatMinute(latestDeployment.atMs)} <bdi>{latestDeployment.text}</bdi>.
            </>
          )}
          {failingVersion === null || isAlreadyReported ? null : (
            <>
              {' '}
              Version <bdi>{failingVersion.version}</bdi> fails most:{' '}
              <a class="plain" href={buildTracesLink(buildVersionErrorQuery(name, failingVersion.version))}>
                {formatPercent(failingVersion.failed, failingVersion.total)} of its spans
              </a>
              , and {formatPercent(failingVersion.othersFailed, failingVersion.othersTotal)} of the others.
            </>
          )}
        </h1>
        <PeriodButtons />
      </header>
      <Neighbors name={name} map={rates === null ? null : mapRequest.value} isCalled={isCalled} isCalling={isCalling} />
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {rates === null ? (
        <div class="charts" />
      ) : (
        <>
          <RateCharts series={displayedSeries} rates={rates} marks={marks} cursor={cursor} callFilter={callFilter} />
          <p>
            <a class="button" href={tracesHref}>
              Show the traces of <bdi>{selectedRow === -1 ? name : formatOperationLabel(displayedSeries)}</bdi>
              {cursorSteps === null
                ? ` ${period.label}`
                : ` from ${formatMinute(fromMs + cursorSteps.from * stepMs)} to ${formatMinute(fromMs + cursorSteps.to * stepMs)}`}
            </a>{' '}
            <kbd>Enter</kbd>
          </p>
          <table ref={tableRef} class="rates">
            <RateTableHead
              nameLabel="Operation"
              order={order}
              onSort={(sort) => replaceParameters({ sort: sort === 'calls' ? null : sort })}
            />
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
                  href={buildTracesLink(buildCallQuery({ ...callFilter, operation: toOperation(summary) }))}
                  failedHref={buildTracesLink(
                    buildCallQuery({ ...callFilter, operation: toOperation(summary), isFailed: true }),
                  )}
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
          <AccuracyNote rates={rates} />
        </>
      )}
    </div>
  );
}

const buildVersionErrorQuery = (service: string, version: string): string =>
  `service:${formatQueryValue(service)} version:${formatQueryValue(version)} error`;

const toOperation = ({ name, kind = '', to = '' }: RateSeries): CallFilter['operation'] => ({ name, kind, to });

function describeService(
  { total, failed, perSecond, p50Ns, p95Ns }: SeriesSummary,
  periodLabel: string,
  isCalled: boolean,
): string {
  const verb = isCalled ? 'had' : 'made';
  const callsLabel = total < minCallsForRate ? pluralize(total, 'call') : `${formatRate(perSecond)} calls/s`;
  const failureClause =
    failed === 0 ? 'none failed' : `${total < minCallsForRate ? failed : formatPercent(failed, total)} failed`;
  const latencySentence =
    p50Ns === null || p95Ns === null
      ? ''
      : total === 1
        ? ` It took ${formatDuration(p95Ns)}.`
        : ` Half took up to ${formatDuration(p50Ns)}, 95 % up to ${formatDuration(p95Ns)}.`;
  return `${verb} ${callsLabel} ${periodLabel}, ${failureClause}.${latencySentence}`;
}
