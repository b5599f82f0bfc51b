/** A service or an operation as a row: rate, errors and durations, and how they changed over time. */
import './rates.css';
import { useMemo } from 'preact/hooks';
import { withinNs } from '../../../src/common/duration-quantile.ts';
import { Sparkline } from '../../charts/sparkline.tsx';
import { getServiceColor } from '../../colors.ts';
import { pluralize, formatCount, formatDuration } from '../../format.ts';
import { FailedShare } from './failed-share.tsx';
import { callText, type Order, perSecond, perSecondText, type Rate, type Rates } from './rates.ts';

const columns: Readonly<Record<Exclude<Order, 'name'>, string>> = {
  calls: 'Calls/s',
  errors: 'Errors',
  median: 'Half within',
  p95: '95 % within',
};
const explained: Readonly<Partial<Record<Order, string>>> = {
  median: 'Half of the calls took at most this long',
  p95: '95 of 100 calls took at most this long, and the others longer',
};

/** The head of the table. Its words sort the rows. */
export function RateHead(props: {
  readonly of: string;
  readonly order: Order;
  readonly onOrder: (order: Order) => void;
}) {
  const head = (order: Order, word: string) => (
    <th
      key={order}
      class={order}
      aria-sort={props.order !== order ? 'none' : order === 'name' ? 'ascending' : 'descending'}
    >
      <button class="bare" title={explained[order]} onClick={() => props.onOrder(order)}>
        {word}
      </button>
    </th>
  );
  return (
    <thead>
      <tr>
        {head('name', props.of)}
        {head('calls', columns.calls)}
        <th class="line">Calls over time</th>
        {head('errors', columns.errors)}
        {head('median', columns.median)}
        {head('p95', columns.p95)}
        <th class="line">95 % within, over time</th>
      </tr>
    </thead>
  );
}

export interface RateRowProps {
  readonly rate: Rate;
  readonly rates: Rates;
  readonly href: string;
  /** To the traces in which its calls failed. */
  readonly failedHref: string;
  /** A service has its colour. */
  readonly isService?: boolean;
  readonly isCurrent: boolean;
  readonly onChoose?: (event: MouseEvent) => void;
}

export function RateRow({ rate, rates, href, failedHref, isService = false, isCurrent, onChoose }: RateRowProps) {
  const { name } = rate;
  // Made once: with hundreds of rows, a key would take long otherwise.
  const cells = useMemo(() => cellsOf(rate, rates, failedHref), [rate, rates, failedHref]);
  return (
    <tr class={isService ? 'service' : 'operation'} {...(isCurrent ? { 'aria-current': 'true' as const } : {})}>
      <th scope="row" class="name">
        {isService ? <i style={{ background: getServiceColor(name) }} /> : null}
        <a href={href} onClick={onChoose}>
          <bdi>{callText({ ...rate, name: name || (isService ? 'without a name' : 'no name') })}</bdi>
        </a>
      </th>
      {cells}
    </tr>
  );
}

function cellsOf(rate: Rate, rates: Rates, failedHref: string) {
  const { total, failed, p50Ns, p95Ns } = rate;
  const calls = perSecond(rate.calls, rates);
  return (
    <>
      <td class="number" title={pluralize(total, 'call')}>
        {total === 0 ? <span class="quiet">none</span> : perSecondText(rate.perSecond)}
      </td>
      <td class="line">
        <Sparkline values={calls} errors={perSecond(rate.errors, rates)} />
      </td>
      <td class="number" title={`${formatCount(failed)} of ${pluralize(total, 'call')}`}>
        <FailedShare failed={failed} total={total} href={failedHref} />
      </td>
      <td class="number">{p50Ns === null ? null : formatDuration(p50Ns)}</td>
      <td class="number">{p95Ns === null ? null : formatDuration(p95Ns)}</td>
      <td class="line">
        <Sparkline values={rate.fineDurations.slice(0, calls.length).map((step) => step && withinNs(step, 0.95))} />
      </td>
    </>
  );
}
