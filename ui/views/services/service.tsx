/** One service: calls, errors and durations over time, and the same for each of its operations. Enter shows the traces. */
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
import { Honesty } from './honesty.tsx';
import { failingVersion } from './failing-version.ts';
import { fetchUntilComplete, type ServiceMap } from '../map/service-map.ts';
import { ChangedLines, told } from '../traces/changed-lines.tsx';
import { Neighbours } from './neighbours.tsx';
import { askService, choiceOf, chosenRow, operationRows } from './operations.ts';
import { RateCharts } from './rate-charts.tsx';
import { RateHead, RateRow } from './rate-row.tsx';
import {
  type CallRates,
  callText,
  fewCalls,
  type Order,
  orders,
  perSecondText,
  type Rate,
  rateOf,
  type Series,
  shareText,
  together,
} from './rates.ts';
import { allServices, serviceLink } from './service-link.ts';
import { type Behind, queryFor, tracesBetween } from './traces-of.ts';
import { deployments, versionsIn } from './versions.ts';

const everyMs = 30_000;
/** A busy node has no time for the map at first. */
const soonMs = 3_000;

export function ServiceView({ path }: ViewProps) {
  const name = path['name'] ?? '';
  const { parameters } = currentLocation.value;
  const { zone } = settings.value;
  const period = getPeriod(currentLocation.value);
  const order = Object.hasOwn(orders, parameters['sort'] ?? '') ? (parameters['sort'] as Order) : 'calls';
  const often = { pollIntervalMs: period.last === null ? 0 : everyMs };
  const { value, error, retry } = useRequest(period.key, (stop) => askService(name, period, stop), {
    ...often,
    isIncomplete: ({ rates: its }) => its.series.length === 0 && period.last !== null,
  });
  // These are worth waiting for, but not needed: their errors are not shown, and the next answer can be there.
  const [hasMap, setHasMap] = useState(false);
  const map = useRequest<ServiceMap>(
    period.key,
    (stop, takePart) =>
      fetchUntilComplete(
        () => getJson('/api/v1/map', { ...period.getParameters(), at: name, hops: 1 }, stop),
        takePart,
      ),
    hasMap ? often : { pollIntervalMs: soonMs },
  );
  useEffect(() => setHasMap(map.value !== null), [map.value]);
  const versions = useRequest(
    period.key,
    (stop) =>
      getJson<CallRates>(
        `/api/v1/services/${encodeURIComponent(name)}/red`,
        { ...period.getParameters(), by: 'version' },
        stop,
      ),
    often,
  );
  const cursor = useSignal<ChartCursor | null>(null);
  const body = useRef<HTMLTableElement>(null);

  const { rates = null, whole = together(name, []), isCalled = false } = value ?? {};
  const { find = '' } = parameters;
  const { time, rows, all } = useMemo(() => {
    const its = getEffectivePeriod(period, rates?.firstMs ?? null);
    return {
      time: its,
      rows: rates === null ? [] : operationRows(rates, its.ms, { find, order }),
      all: { ...rateOf(whole, its.ms), name: isCalled ? 'All calls that came in' : 'All calls' },
    };
  }, [value, find, order]);
  const isCalling = rates?.series.some((one) => one.kind === 'client' || one.kind === 'producer') === true;
  const at = chosenRow(rows, parameters);
  const shown: Series = rows[at]?.rate ?? whole;
  const behind: Behind = {
    service: name,
    operation: at === -1 ? null : operationOf(shown),
    isCalled,
  };
  const select = (row: number): void => {
    const next = Math.max(-1, Math.min(row, rows.length - 1));
    replaceParameters(choiceOf(rows, next));
    body.current?.querySelectorAll('tbody tr.operation')[next + 1]?.scrollIntoView({ block: 'nearest' });
  };
  const steps = shown.calls.length;
  /** Moves the cursor, or only its end. */
  const point = (by: number, isWider = false): void => {
    const to = Math.min(steps - 1, Math.max(0, (cursor.value?.to ?? steps) + by));
    cursor.value = { anchor: isWider ? (cursor.value?.anchor ?? to) : to, to };
  };
  const { fromMs = 0, stepMs = 1, lengthMs = 1 } = rates ?? {};
  const pointed = cursor.value === null ? null : toStepRange(cursor.value);
  const traces =
    pointed === null ? buildTracesLink(queryFor(behind)) : tracesBetween(behind, { fromMs, stepMs }, pointed);
  useSearchBox({
    label: 'Find an operation, or paste a trace id',
    text: find,
    onType: (text) => replaceParameters({ ...choiceOf(rows, -1), find: text === '' ? null : text }),
    onEnter: () => select(0),
  });
  // The first row is that of the whole service.
  useRowShortcuts(at + 1, (row) => select(row - 1), {
    earlier: () => point(-1),
    later: () => point(1),
    widen: (press) => point(press === 'Shift+ArrowLeft' ? -1 : 1, true),
    ...(rates === null ? {} : { open: () => navigate(traces) }),
    up: () => {
      if (cursor.value !== null) cursor.value = null;
      else if (find !== '') replaceParameters({ find: null });
      else if (parameters['op'] === undefined) navigate(allServices());
      else select(-1);
    },
    ...(rates === null ? {} : { copyLink: () => copyPeriodLink(fromMs, fromMs + lengthMs) }),
  });
  if (rates !== null && rates.series.length === 0)
    return (
      <div class="page">
        <header class="head">
          <h1 class="sentence">
            <bdi>{name}</bdi> sent no spans {period.label}. Choose a longer time, or{' '}
            <a href={allServices()}>go to all services</a>.
          </h1>
          <PeriodButtons />
        </header>
      </div>
    );
  const marks = versions.value === null ? [] : deployments(versionsIn(versions.value), versions.value.stepMs);
  const newest = marks.at(-1);
  const failing = versions.value === null ? null : failingVersion(versions.value.series);
  const isTold = told.value.some(({ service, attribute }) => service === name && attribute?.value === failing?.version);
  const clock = (ms: number): string => formatClock(ms, zone);
  return (
    <div class="page">
      <ChangedLines service={name} />
      <header class="head">
        <h1 class="sentence">
          <b>
            <bdi>{name || 'Without a name'}</bdi>
          </b>
          {rates === null ? null : ` ${wordsOf(all, time.label, isCalled)}`}
          {newest === undefined ? null : (
            <>
              {' '}
              At {clock(newest.atMs)} <bdi>{newest.text}</bdi>.
            </>
          )}
          {failing === null || isTold ? null : (
            <>
              {' '}
              Version <bdi>{failing.version}</bdi> fails most:{' '}
              <a class="plain" href={buildTracesLink(versionQuery(name, failing.version))}>
                {shareText(failing.failed, failing.total)} of its spans
              </a>
              , and {shareText(failing.othersFailed, failing.othersTotal)} of the others.
            </>
          )}
        </h1>
        <PeriodButtons />
      </header>
      <Neighbours name={name} map={rates === null ? null : map.value} isCalled={isCalled} isCalling={isCalling} />
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {rates === null ? (
        <div class="charts" />
      ) : (
        <>
          <RateCharts series={shown} rates={rates} marks={marks} cursor={cursor} behind={behind} />
          <p>
            <a class="button" href={traces}>
              Show the traces of <bdi>{at === -1 ? name : callText(shown)}</bdi>
              {pointed === null
                ? ` ${period.label}`
                : ` from ${clock(fromMs + pointed.from * stepMs)} to ${clock(fromMs + pointed.to * stepMs)}`}
            </a>{' '}
            <kbd>Enter</kbd>
          </p>
          <table ref={body} class="rates">
            <RateHead
              of="Operation"
              order={order}
              onOrder={(sort) => replaceParameters({ sort: sort === 'calls' ? null : sort })}
            />
            <tbody>
              <RateRow
                rate={all}
                rates={rates}
                href={serviceLink(name)}
                failedHref={buildTracesLink(queryFor({ ...behind, operation: null, isFailed: true }))}
                isCurrent={at === -1}
                onChoose={(event) => {
                  event.preventDefault();
                  select(-1);
                }}
              />
              {rows.flatMap(({ rate, heading }, row) => [
                heading === null ? null : (
                  <tr key={heading} class="heading">
                    <th scope="rowgroup">{heading}</th>
                  </tr>
                ),
                <RateRow
                  key={`${rate.kind} ${callText(rate)}`}
                  rate={rate}
                  rates={rates}
                  href={buildTracesLink(queryFor({ ...behind, operation: operationOf(rate) }))}
                  failedHref={buildTracesLink(queryFor({ ...behind, operation: operationOf(rate), isFailed: true }))}
                  isCurrent={row === at}
                  onChoose={(event) => {
                    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
                    event.preventDefault();
                    select(row);
                  }}
                />,
              ])}
            </tbody>
          </table>
          <Honesty rates={rates} />
        </>
      )}
    </div>
  );
}

const versionQuery = (service: string, version: string): string =>
  `service:${formatQueryValue(service)} version:${formatQueryValue(version)} error`;

const operationOf = ({ name, kind = '', to = '' }: Series): Behind['operation'] => ({ name, kind, to });

function wordsOf({ total, failed, perSecond, p50Ns, p95Ns }: Rate, period: string, isCalled: boolean): string {
  const what = isCalled ? 'had' : 'made';
  const calls = total < fewCalls ? pluralize(total, 'call') : `${perSecondText(perSecond)} calls/s`;
  const failures = failed === 0 ? 'none failed' : `${total < fewCalls ? failed : shareText(failed, total)} failed`;
  const times =
    p50Ns === null || p95Ns === null
      ? ''
      : total === 1
        ? ` It took ${formatDuration(p95Ns)}.`
        : ` Half took up to ${formatDuration(p50Ns)}, 95 % up to ${formatDuration(p95Ns)}.`;
  return `${what} ${calls} ${period}, ${failures}.${times}`;
}
