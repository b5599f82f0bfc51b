/**
 * The exceptions view: messages, counts, and first and last occurrence, by service and type. Each row links to its
 * traces.
 */
import '../services/rates.css';
import './exceptions.css';
import { useRef } from 'preact/hooks';
import { replaceParameters, navigate, currentLocation } from '../../router.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { Sparkline } from '../../charts/sparkline.tsx';
import { formatClock, pluralize, formatCount, formatDuration } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { copyPeriodLink, type ViewPeriod, getPeriod, buildTracesLink } from '../../shared/period.ts';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { buildServicesLink, buildServiceLink } from '../services/service-link.ts';
import { fetchExceptions, type ExceptionGroup, buildExceptionQuery } from './fetch-exceptions.ts';
import { buildExceptionsLink } from './exceptions-link.ts';
import { useRowSelection } from '../../shared/use-row-selection.ts';

const comparators = {
  count: (a: ExceptionGroup, b: ExceptionGroup) => b.total - a.total,
  first: (a: ExceptionGroup, b: ExceptionGroup) => b.firstMs - a.firstMs,
  last: (a: ExceptionGroup, b: ExceptionGroup) => b.lastMs - a.lastMs,
} as const;
type SortOrder = keyof typeof comparators;

/** A longer message would not fit in a query. */
const maxLinkedMessageLength = 500;

export function ExceptionsView() {
  const { service = null, find: searchText = '', sort = '' } = currentLocation.value.parameters;
  const period = getPeriod(currentLocation.value);
  const order = Object.hasOwn(comparators, sort) ? (sort as SortOrder) : 'count';
  const { value, error, retry } = useRequest(
    JSON.stringify([service, period.key]),
    (signal) => fetchExceptions(service, period, signal),
    { isIncomplete: ({ groups }) => groups.length === 0 && period.last !== null },
  );
  const term = searchText.toLowerCase();
  const rows = (value?.groups ?? [])
    .filter((exception) =>
      [exception.service, exception.type, exception.message].some((text) => text?.toLowerCase().includes(term)),
    )
    .toSorted(comparators[order]);
  const tableBodyRef = useRef<HTMLTableSectionElement>(null);
  const [selectedRow, select] = useRowSelection(tableBodyRef, rows.length);
  useSearchBox({
    label: 'Find an exception, or paste a trace id',
    text: searchText,
    onType: (text) => replaceParameters({ find: text === '' ? null : text }),
    onEnter: () => select(0),
  });
  useRowShortcuts(selectedRow, select, {
    open: () => {
      const row = rows[selectedRow];
      if (row !== undefined) navigate(buildTracesLink(buildExceptionQuery(row)));
    },
    back: () => {
      if (searchText !== '') replaceParameters({ find: null });
      else navigate(service === null ? buildServicesLink() : buildServiceLink(service));
    },
    copyLink: () => copyPeriodLink((period.endMs ?? Date.now()) - period.durationMs, period.endMs ?? Date.now()),
  });
  const renderHeader = (column: SortOrder, label: string) => (
    <th class={column} aria-sort={column === order ? 'descending' : 'none'}>
      <button class="bare" onClick={() => replaceParameters({ sort: column === 'count' ? null : column })}>
        {label}
      </button>
    </th>
  );
  return (
    <div class="page">
      <header class="head">
        <h1 class="sentence">
          {value !== null ? (
            <Headline groups={value.groups} service={service} period={period} />
          ) : error === null ? (
            'Counting exceptions'
          ) : (
            'The exceptions could not be counted.'
          )}
        </h1>
        <PeriodButtons />
      </header>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {value === null || value.groups.length === 0 ? null : rows.length === 0 ? (
        <p>
          No exception has “{searchText}” in its name or message.{' '}
          <button onClick={() => replaceParameters({ find: null })}>show all</button>
        </p>
      ) : (
        <table class="rates exceptions">
          <thead>
            <tr>
              <th class="name">Exception</th>
              <th class="service">Service</th>
              {renderHeader('count', 'Spans')}
              <th class="line">Over time</th>
              {renderHeader('first', 'First')}
              {renderHeader('last', 'Last')}
            </tr>
          </thead>
          <tbody ref={tableBodyRef}>
            {rows.map((row, index) => (
              <ExceptionRow key={`${row.service} ${row.type}`} row={row} isCurrent={index === selectedRow} />
            ))}
          </tbody>
        </table>
      )}
      {value === null || value.groups.length === 0 ? null : (
        <p class="quiet">
          A span counts with the first exception that it has noted. First and last are right to{' '}
          {formatDuration(value.stepMs * 1e6)}.
          {value.isPartial ? ' The time was not enough for the older ones: choose a shorter time.' : ''}
        </p>
      )}
    </div>
  );
}

function ExceptionRow({ row, isCurrent }: { readonly row: ExceptionGroup; readonly isCurrent: boolean }) {
  const { service, type, message, otherMessageCount, total, counts, firstMs, lastMs } = row;
  const { zone } = settings.value;
  return (
    <tr {...(isCurrent ? { 'aria-current': 'true' as const } : {})}>
      <th scope="row" class="name">
        <a href={buildTracesLink(buildExceptionQuery(row))}>
          <bdi title={type ?? ''}>{type ?? 'without a type'}</bdi>
        </a>
        <small>
          {message === null ? (
            'without a message'
          ) : message.length > maxLinkedMessageLength ? (
            <bdi title={message}>{message}</bdi>
          ) : (
            <a class="own" href={buildTracesLink(buildExceptionQuery(row, message))}>
              <bdi title={message}>{message}</bdi>
            </a>
          )}
          {otherMessageCount === 0 ? null : `, and ${pluralize(otherMessageCount, 'other message')}`}
        </small>
      </th>
      <td class="service" aria-label={service}>
        <a class="own" href={buildServiceLink(service)}>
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

function Headline({
  groups,
  service,
  period,
}: {
  readonly groups: readonly ExceptionGroup[];
  readonly service: string | null;
  readonly period: ViewPeriod;
}) {
  const [topException] = groups;
  const serviceSuffix =
    service === null ? null : (
      <>
        {' '}
        of{' '}
        <a class="plain" href={buildServiceLink(service)}>
          <bdi>{service}</bdi>
        </a>
      </>
    );
  if (topException === undefined)
    return (
      <>
        No span{serviceSuffix} has noted an exception {period.label}.
        {service === null ? null : (
          <>
            {' '}
            <a class="plain" href={buildExceptionsLink(null)}>
              See those of all services
            </a>
            .
          </>
        )}
      </>
    );
  return (
    <>
      {pluralize(groups.length, 'exception')}
      {serviceSuffix} {period.label}. <bdi>{topException.type ?? topException.message}</bdi> in{' '}
      <bdi>{topException.service}</bdi> comes most:{' '}
      <a class="plain" href={buildTracesLink(buildExceptionQuery(topException))}>
        {pluralize(topException.total, 'time')}
      </a>
      .
    </>
  );
}
