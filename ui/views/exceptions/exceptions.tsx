/**
 * The exceptions view: messages, counts, and first and last occurrence, by service and type. Each row links to its
 * traces.
 */
import '../services/rates.css';
import './exceptions.css';
import { replaceParameters, navigate, currentLocation } from '../../router.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { Sparkline } from '../../charts/sparkline.tsx';
import { getServiceColor } from '../../colors.ts';
import { pluralize, formatCount, formatDuration, formatTime, type TimeZone } from '../../format.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { copyPeriodLink, formatPeriodSuffix, getPeriod, buildTracesLink } from '../../shared/period.ts';
import { Card, EmptyState, PageHeader } from '../../shared/layout.tsx';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { QueryProgress } from '../../shared/query-progress.tsx';
import { useLongQuery } from '../../shared/use-long-query.ts';
import { settings } from '../../settings.ts';
import { buildExceptionsLink, buildServicesLink, buildServiceLink } from '../services/service-link.ts';
import { getSortProps, SortHeader } from '../services/sort-header.tsx';
import {
  fetchExceptions,
  filterExceptions,
  type ExceptionGroup,
  type ExceptionReport,
  buildExceptionQuery,
} from './fetch-exceptions.ts';
import { useRowNavigation } from '../../shared/use-row-navigation.ts';
import { getServerTimeMs } from '../../server-clock.ts';
import { GapsLink } from '../../shared/manual-link.tsx';

const comparators = {
  count: (a: ExceptionGroup, b: ExceptionGroup) => b.total - a.total,
  first: (a: ExceptionGroup, b: ExceptionGroup) => b.firstMs - a.firstMs,
  last: (a: ExceptionGroup, b: ExceptionGroup) => b.lastMs - a.lastMs,
} as const;

/** A longer message would not fit in a query. */
const maxLinkedMessageLength = 500;

export function ExceptionsView() {
  const { service = null, find: searchText = '' } = currentLocation.value.parameters;
  const period = getPeriod(currentLocation.value);
  const sortProps = getSortProps(comparators, 'count');
  const request = useLongQuery<ExceptionReport & { readonly service: string | null }>(
    JSON.stringify([service, period.key]),
    async (control, onPartial) => ({
      service,
      ...(await fetchExceptions(service, period, control, (report) => onPartial({ service, ...report }))),
    }),
    { keepsPrevious: true, isIncomplete: ({ groups }) => groups.length === 0 && period.last !== null },
  );
  const { value, error, retry } = request;
  const rows = filterExceptions(value?.groups ?? [], searchText).toSorted(comparators[sortProps.order]);
  useSearchBox({
    label: 'Find an exception, or paste a trace ID',
    text: searchText,
    onType: (text) => replaceParameters({ find: text === '' ? null : text }),
    onEnter: () => select(0),
  });
  const { listRef, selectedRow, select } = useRowNavigation(rows, (row) => buildTracesLink(buildExceptionQuery(row)), {
    back: () => {
      if (searchText !== '') replaceParameters({ find: null });
      else navigate(service === null ? buildServicesLink() : buildServiceLink(service));
    },
    copyLink: () =>
      copyPeriodLink((period.endMs ?? getServerTimeMs()) - period.durationMs, period.endMs ?? getServerTimeMs()),
  });
  const allServicesButton =
    service === null ? undefined : (
      <a class="button" href={buildExceptionsLink(null)}>
        Show all services
      </a>
    );
  return (
    <div style={value?.hatchStyle ?? {}} class="page">
      <PageHeader
        breadcrumb={<a href={buildServicesLink()}>Services</a>}
        title={value === null ? 'Exceptions' : <Headline report={value} service={value.service} />}
        actions={<PeriodButtons />}
      />
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      <QueryProgress queries={[request]} />
      {value === null && (error !== null || request.isCancelled) ? null : (
        <Card title="Exceptions" isFlush actions={allServicesButton}>
          {value === null ? (
            <EmptyState title="Counting exceptions…" />
          ) : value.groups.length === 0 && value.others === null ? (
            <EmptyState title={value.isPartial ? 'The count is incomplete' : 'No exceptions found'}>
              Spans with an error status appear here only if they also record an exception event.
            </EmptyState>
          ) : rows.length === 0 && searchText !== '' ? (
            <EmptyState title={`No listed exception contains “${searchText}”`}>
              <button onClick={() => replaceParameters({ find: null })}>Clear filter</button>
            </EmptyState>
          ) : (
            <table class="table rates exceptions">
              <thead>
                <tr>
                  <th class="name">Exception</th>
                  <th class="service">Service</th>
                  <SortHeader column="count" label="Spans" {...sortProps} />
                  <th class="trend">Spans over time</th>
                  <SortHeader column="first" label="First seen" {...sortProps} />
                  <SortHeader column="last" label="Last seen" {...sortProps} />
                </tr>
              </thead>
              <tbody ref={listRef}>
                {rows.map((row, index) => (
                  <ExceptionRow
                    key={`${row.service} ${row.type}`}
                    row={row}
                    hasAllMessages={value.hasAllMessages}
                    stepMs={value.stepMs}
                    isCurrent={index === selectedRow}
                  />
                ))}
                {value.others === null || searchText !== '' ? null : <OthersRow {...value.others} />}
              </tbody>
            </table>
          )}
        </Card>
      )}
      {value === null || request.isPartial || (value.groups.length === 0 && !value.isPartial) ? null : (
        <p class="footnote">
          {value.repeatedCount <= 0
            ? null
            : `The rows add up to ${formatCount(value.spanCount + value.repeatedCount)}, because a span counts once for each type of its exceptions. `}
          Times are accurate to {formatDuration(value.stepMs * 1e6)}.
          {value.isPartial
            ? ' Not all exceptions could be counted: choose a shorter time range or a single service.'
            : value.hasAllMessages
              ? null
              : ' Not all messages could be listed.'}
          {value.isPartial ? <GapsLink /> : null}
        </p>
      )}
    </div>
  );
}

interface ExceptionRowProps {
  readonly row: ExceptionGroup;
  readonly hasAllMessages: boolean;
  readonly stepMs: number;
  readonly isCurrent: boolean;
}

function ExceptionRow({ row, hasAllMessages, stepMs, isCurrent }: ExceptionRowProps) {
  const { service, type, messages, hasUnlistedMessages, total, counts, firstMs, lastMs } = row;
  const [message, ...otherMessages] = messages;
  return (
    <tr aria-current={isCurrent || undefined}>
      <th scope="row" class="name">
        <a href={buildTracesLink(buildExceptionQuery(row))}>
          <bdi title={type ?? ''}>{type ?? '(no type)'}</bdi>
        </a>
        <small>
          {message === undefined ? (
            '(messages too long or too varied to list)'
          ) : message === null ? (
            '(no message)'
          ) : message.length > maxLinkedMessageLength ? (
            <bdi title={message}>{message}</bdi>
          ) : (
            <a class="own" href={buildTracesLink(buildExceptionQuery(row, message))}>
              <bdi title={message}>{message}</bdi>
            </a>
          )}
          {otherMessages.length > 0
            ? ` and ${hasAllMessages ? '' : 'at least '}${pluralize(otherMessages.length, 'other message')}`
            : hasUnlistedMessages && message !== undefined
              ? ' and other messages'
              : null}
        </small>
      </th>
      <td class="service" aria-label={service}>
        <i class="swatch" style={{ background: getServiceColor(service) }} />
        <a class="own" href={buildServiceLink(service)}>
          <bdi>{service || '(unnamed service)'}</bdi>
        </a>
      </td>
      <td class="number count">{formatCount(total)}</td>
      <td class="trend">
        <Sparkline values={counts} />
      </td>
      <SeenTimeCell class="first" fromMs={firstMs} toMs={firstMs + stepMs} />
      <SeenTimeCell class="last" fromMs={lastMs - stepMs} toMs={lastMs} />
    </tr>
  );
}

function OthersRow({ spans, query }: NonNullable<ExceptionReport['others']>) {
  const label = '(others)';
  return (
    <tr>
      <th scope="row" class="name">
        {query === null ? label : <a href={buildTracesLink(query)}>{label}</a>}
        <small>Types that are too long or too rare to list</small>
      </th>
      <td class="service quiet">–</td>
      <td class="number count">{formatCount(spans)}</td>
      <td class="trend quiet">–</td>
      <td class="number first quiet">–</td>
      <td class="number last quiet">–</td>
    </tr>
  );
}

interface SeenTimeCellProps {
  readonly class: string;
  /** The step in which the exception occurred. */
  readonly fromMs: number;
  readonly toMs: number;
}

/** Shows the middle of the step as an estimate, unless the step lies within one minute. */
function SeenTimeCell({ class: className, fromMs, toMs }: SeenTimeCellProps) {
  const format = (ms: number): string => formatSeenTime(ms, settings.value.zone);
  const latestMs = Math.max(fromMs, Math.min(toMs - 1, getServerTimeMs()));
  if (format(fromMs) === format(latestMs)) return <td class={`number ${className}`}>{format(fromMs)}</td>;
  return (
    <td class={`number ${className}`} title={`Between ${format(fromMs)} and ${format(latestMs)}`}>
      ~{format((fromMs + latestMs) / 2)}
    </td>
  );
}

function Headline({ report, service }: { readonly report: ExceptionReport; readonly service: string | null }) {
  const { spanCount, isPartial, periodLabel } = report;
  if (spanCount === 0 && isPartial) return <>Not all exceptions could be counted{formatPeriodSuffix(periodLabel)}</>;
  return (
    <>
      {spanCount === 0 ? 'No spans' : `${isPartial ? 'At least ' : ''}${pluralize(spanCount, 'span')}`}
      {service === null ? null : (
        <>
          {' '}
          in{' '}
          <a href={buildServiceLink(service)}>
            <bdi>{service}</bdi>
          </a>
        </>
      )}{' '}
      recorded an exception{formatPeriodSuffix(periodLabel)}
    </>
  );
}

/** Returns `14:21`, with the date unless it is today. */
export function formatSeenTime(ms: number, zone: TimeZone, nowMs = getServerTimeMs()): string {
  const [date, time = ''] = formatTime(ms, zone, { date: true }).slice(0, 16).split(' ');
  return formatTime(nowMs, zone, { date: true }).startsWith(`${date} `) ? time : `${date} ${time}`;
}
