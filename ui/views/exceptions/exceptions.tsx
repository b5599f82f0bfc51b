/** Exceptions, by service and type: what they say, how many there were, and since when. Each leads to its traces. */
import '../services/rates.css';
import './exceptions.css';
import { useRef } from 'preact/hooks';
import { replaceParameters, navigate, currentLocation } from '../../router.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { Sparkline } from '../../charts/sparkline.tsx';
import { formatClock, pluralize, formatCount, formatDuration } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { copyPeriodLink, type Period, getPeriod, buildTracesLink } from '../../shared/period.ts';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { allServices, serviceLink } from '../services/service-link.ts';
import { askExceptions, type Exception, queryFor } from './ask-exceptions.ts';
import { exceptionsLink } from './exceptions-link.ts';
import { useRowSelection } from '../../shared/use-row-selection.ts';

const orders = {
  count: (a: Exception, b: Exception) => b.total - a.total,
  first: (a: Exception, b: Exception) => b.firstMs - a.firstMs,
  last: (a: Exception, b: Exception) => b.lastMs - a.lastMs,
} as const;
type Order = keyof typeof orders;

/** Characters. A query cannot have any message. */
const linkedMax = 500;

export function ExceptionsView() {
  const { service = null, find = '', sort = '' } = currentLocation.value.parameters;
  const period = getPeriod(currentLocation.value);
  const order = Object.hasOwn(orders, sort) ? (sort as Order) : 'count';
  const { value, error, retry } = useRequest(
    JSON.stringify([service, period.key]),
    (stop) => askExceptions(service, period, stop),
    { isIncomplete: ({ all }) => all.length === 0 && period.last !== null },
  );
  const wanted = find.toLowerCase();
  const rows = (value?.all ?? [])
    .filter((one) => [one.service, one.type, one.message].some((text) => text?.toLowerCase().includes(wanted)))
    .toSorted(orders[order]);
  const body = useRef<HTMLTableSectionElement>(null);
  const [at, select] = useRowSelection(body, rows.length);
  useSearchBox({
    label: 'Find an exception, or paste a trace id',
    text: find,
    onType: (text) => replaceParameters({ find: text === '' ? null : text }),
    onEnter: () => select(0),
  });
  useRowShortcuts(at, select, {
    open: () => {
      const row = rows[at];
      if (row !== undefined) navigate(buildTracesLink(queryFor(row)));
    },
    up: () => {
      if (find !== '') replaceParameters({ find: null });
      else navigate(service === null ? allServices() : serviceLink(service));
    },
    copyLink: () => copyPeriodLink((period.endMs ?? Date.now()) - period.lengthMs, period.endMs ?? Date.now()),
  });
  const head = (one: Order, word: string) => (
    <th class={one} aria-sort={one === order ? 'descending' : 'none'}>
      <button class="bare" onClick={() => replaceParameters({ sort: one === 'count' ? null : one })}>
        {word}
      </button>
    </th>
  );
  return (
    <div class="page">
      <header class="head">
        <h1 class="sentence">
          {value !== null ? (
            <Sentence all={value.all} service={service} period={period} />
          ) : error === null ? (
            'Counting exceptions'
          ) : (
            'The exceptions could not be counted.'
          )}
        </h1>
        <PeriodButtons />
      </header>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {value === null || value.all.length === 0 ? null : rows.length === 0 ? (
        <p>
          No exception has “{find}” in its name or message.{' '}
          <button onClick={() => replaceParameters({ find: null })}>show all</button>
        </p>
      ) : (
        <table class="rates exceptions">
          <thead>
            <tr>
              <th class="name">Exception</th>
              <th class="service">Service</th>
              {head('count', 'Spans')}
              <th class="line">Over time</th>
              {head('first', 'First')}
              {head('last', 'Last')}
            </tr>
          </thead>
          <tbody ref={body}>
            {rows.map((row, index) => (
              <ExceptionRow key={`${row.service} ${row.type}`} row={row} isCurrent={index === at} />
            ))}
          </tbody>
        </table>
      )}
      {value === null || value.all.length === 0 ? null : (
        <p class="quiet">
          A span counts with the first exception that it has noted. First and last are right to{' '}
          {formatDuration(value.stepMs * 1e6)}.
          {value.isPart ? ' The time was not enough for the older ones: choose a shorter time.' : ''}
        </p>
      )}
    </div>
  );
}

function ExceptionRow({ row, isCurrent }: { readonly row: Exception; readonly isCurrent: boolean }) {
  const { service, type, message, otherMessages, total, counts, firstMs, lastMs } = row;
  const { zone } = settings.value;
  return (
    <tr {...(isCurrent ? { 'aria-current': 'true' as const } : {})}>
      <th scope="row" class="name">
        <a href={buildTracesLink(queryFor(row))}>
          <bdi title={type ?? ''}>{type ?? 'without a type'}</bdi>
        </a>
        <small>
          {message === null ? (
            'without a message'
          ) : message.length > linkedMax ? (
            <bdi title={message}>{message}</bdi>
          ) : (
            <a class="own" href={buildTracesLink(queryFor(row, message))}>
              <bdi title={message}>{message}</bdi>
            </a>
          )}
          {otherMessages === 0 ? null : `, and ${pluralize(otherMessages, 'other message')}`}
        </small>
      </th>
      <td class="service" aria-label={service}>
        <a class="own" href={serviceLink(service)}>
          <bdi>{service || 'without a name'}</bdi>
        </a>
      </td>
      <td class="number">{formatCount(total)}</td>
      <td class="line">
        <Sparkline values={counts} />
      </td>
      <td class="number first">{formatClock(firstMs, zone)}</td>
      <td class="number">{formatClock(Math.min(lastMs, Date.now()), zone)}</td>
    </tr>
  );
}

function Sentence({
  all,
  service,
  period,
}: {
  readonly all: readonly Exception[];
  readonly service: string | null;
  readonly period: Period;
}) {
  const [most] = all;
  const whose =
    service === null ? null : (
      <>
        {' '}
        of{' '}
        <a class="plain" href={serviceLink(service)}>
          <bdi>{service}</bdi>
        </a>
      </>
    );
  if (most === undefined)
    return (
      <>
        No span{whose} has noted an exception {period.label}.
        {service === null ? null : (
          <>
            {' '}
            <a class="plain" href={exceptionsLink(null)}>
              See those of all services
            </a>
            .
          </>
        )}
      </>
    );
  return (
    <>
      {pluralize(all.length, 'exception')}
      {whose} {period.label}. <bdi>{most.type ?? most.message}</bdi> in <bdi>{most.service}</bdi> comes most:{' '}
      <a class="plain" href={buildTracesLink(queryFor(most))}>
        {pluralize(most.total, 'time')}
      </a>
      .
    </>
  );
}
