/** All services: how often each is called, how often it fails, and how long it takes. The sentence says where to look first. */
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
import { ChangedLines } from '../traces/changed-lines.tsx';
import { RateHead, RateRow } from './rate-row.tsx';
import {
  failedText,
  fewCalls,
  type Order,
  orders,
  perSecondText,
  type Rate,
  rateOf,
  type Rates,
  untilNow,
} from './rates.ts';
import { askRates } from './ask-rates.ts';
import { Honesty } from './honesty.tsx';
import { serviceLink } from './service-link.ts';
import { mostFailing, mostSlowed } from './stands-out.ts';
import { queryFor } from './traces-of.ts';

const everyMs = 30_000;
/** The service that the reader was at. It stays when he comes back. */
const chosen = signal<string | null>(null);

export function ServicesView() {
  const { parameters } = currentLocation.value;
  const period = getPeriod(currentLocation.value);
  const find = parameters['find'] ?? '';
  const order = Object.hasOwn(orders, parameters['sort'] ?? '') ? (parameters['sort'] as Order) : 'calls';
  const { value, error, retry } = useRequest(
    period.key,
    async (stop) => untilNow(await askRates('/api/v1/services', period.getParameters(), stop), Date.now()),
    period.last === null ? {} : { pollIntervalMs: everyMs, isIncomplete: ({ series }) => series.length === 0 },
  );
  const { all, words } = useMemo(() => {
    const time = getEffectivePeriod(period, value?.firstMs ?? null);
    return { all: value?.series.map((series) => rateOf(series, time.ms)) ?? [], words: time.label };
  }, [value]);
  const wanted = find.toLowerCase();
  const rows = all.filter(({ name }) => name.toLowerCase().includes(wanted)).toSorted(orders[order]);
  const at = Math.max(
    0,
    rows.findIndex(({ name }) => name === chosen.value),
  );
  const body = useRef<HTMLTableSectionElement>(null);
  const select = (row: number): void => {
    const next = Math.min(Math.max(row, 0), rows.length - 1);
    chosen.value = rows[next]?.name ?? null;
    body.current?.children[next]?.scrollIntoView({ block: 'nearest' });
  };
  const open = (): void => {
    const row = rows[at];
    if (row !== undefined) navigate(serviceLink(row.name));
  };
  useSearchBox({
    label: 'Find a service, or paste a trace id',
    text: find,
    onType: (text) => replaceParameters({ find: text === '' ? null : text }),
    onEnter: open,
  });
  useRowShortcuts(at, select, {
    open,
    ...(find === '' ? {} : { up: () => replaceParameters({ find: null }) }),
    ...(value === null ? {} : { copyLink: () => copyPeriodLink(value.fromMs, value.fromMs + value.lengthMs) }),
  });
  return (
    <div class="page">
      <ChangedLines />
      <header class="head">
        <h1 class="sentence">{value === null ? 'Services' : <Sentence all={all} rates={value} words={words} />}</h1>
        <PeriodButtons />
      </header>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {value === null || all.length === 0 ? null : rows.length === 0 ? (
        <p>
          No service has “{find}” in its name.{' '}
          <button onClick={() => replaceParameters({ find: null })}>show all</button>
        </p>
      ) : (
        <table class="rates">
          <RateHead
            of="Service"
            order={order}
            onOrder={(sort) => replaceParameters({ sort: sort === 'calls' ? null : sort })}
          />
          <tbody ref={body}>
            {rows.map((rate, row) => (
              <RateRow
                key={rate.name}
                rate={rate}
                rates={value}
                href={serviceLink(rate.name)}
                failedHref={failedTraces(rate.name)}
                isService
                isCurrent={row === at}
              />
            ))}
          </tbody>
        </table>
      )}
      {value === null ? null : <Honesty rates={value} />}
    </div>
  );
}

function Sentence({
  all,
  rates,
  words,
}: {
  readonly all: readonly Rate[];
  readonly rates: Rates;
  readonly words: string;
}) {
  const { failing, slowed } = useMemo(() => ({ failing: mostFailing(all), slowed: mostSlowed(all) }), [all]);
  if (all.length === 0)
    return (
      <>
        No service sent spans {words}. Choose a longer time, or <a href="/ui/send">see how to send some</a>.
      </>
    );
  const calls = all.reduce((sum, { perSecond }) => sum + perSecond, 0);
  return (
    <>
      {pluralize(all.length, 'service')}, {perSecondText(calls)} calls/s {words}.{' '}
      {failing === null ? (
        'No call failed.'
      ) : (
        <>
          <ServiceName name={failing.name} /> fails most:{' '}
          <a class="plain" href={failedTraces(failing.name)}>
            {failedText(failing.failed, failing.total)}
            {failing.total < fewCalls ? '' : ' of its calls'}
          </a>
          .
        </>
      )}{' '}
      <a class="plain" href={buildExceptionsLink(null)}>
        All exceptions
      </a>
      .{' '}
      {slowed === null ? null : (
        <>
          <ServiceName name={slowed.name} /> got slower: {slowed.share === 0.5 ? 'half' : '95 %'} of its calls took up
          to {formatDuration(slowed.beforeNs)}, and in the last {formatDuration(slowed.steps * rates.stepMs * 1e6)} up
          to {formatDuration(slowed.nowNs)}.
        </>
      )}
    </>
  );
}

const failedTraces = (service: string): string =>
  buildTracesLink(queryFor({ service, isCalled: true, operation: null, isFailed: true }));

const ServiceName = ({ name }: { readonly name: string }) => (
  <a class="plain" href={serviceLink(name)}>
    <bdi>{name || 'the service without a name'}</bdi>
  </a>
);
