/** A table row for a service or an operation: rate, errors and latency, with sparklines. */
import './rates.css';
import { useMemo } from 'preact/hooks';
import { computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { Sparkline } from '../../charts/sparkline.tsx';
import { getServiceColor } from '../../colors.ts';
import { pluralize, formatCount, formatDuration } from '../../format.ts';
import { ErrorRateLink } from './error-rate-link.tsx';
import {
  formatOperationLabel,
  type SeriesOrder,
  toRatesPerSecond,
  formatRate,
  type SeriesSummary,
  type TrimmedRates,
} from './rates.ts';

const columnLabels: Readonly<Record<Exclude<SeriesOrder, 'name'>, string>> = {
  calls: 'Calls/s',
  errors: 'Errors',
  median: 'Half within',
  p95: '95 % within',
};
const columnTooltips: Readonly<Partial<Record<SeriesOrder, string>>> = {
  median: 'Half of the calls took at most this long',
  p95: '95 of 100 calls took at most this long, and the others longer',
};

/** The table header. Clicking a column sorts by it. */
export function RateTableHead(props: {
  readonly nameLabel: string;
  readonly order: SeriesOrder;
  readonly onSort: (order: SeriesOrder) => void;
}) {
  const renderHeader = (order: SeriesOrder, label: string) => (
    <th
      key={order}
      class={order}
      aria-sort={props.order !== order ? 'none' : order === 'name' ? 'ascending' : 'descending'}
    >
      <button class="bare" title={columnTooltips[order]} onClick={() => props.onSort(order)}>
        {label}
      </button>
    </th>
  );
  return (
    <thead>
      <tr>
        {renderHeader('name', props.nameLabel)}
        {renderHeader('calls', columnLabels.calls)}
        <th class="line">Calls over time</th>
        {renderHeader('errors', columnLabels.errors)}
        {renderHeader('median', columnLabels.median)}
        {renderHeader('p95', columnLabels.p95)}
        <th class="line">95 % within, over time</th>
      </tr>
    </thead>
  );
}

export interface RateRowProps {
  readonly summary: SeriesSummary;
  readonly rates: TrimmedRates;
  readonly href: string;
  /** Link to the traces with failed calls. */
  readonly failedHref: string;
  /** Services get a color swatch. */
  readonly isService?: boolean;
  readonly isCurrent: boolean;
  readonly onSelect?: (event: MouseEvent) => void;
}

export function RateRow({ summary, rates, href, failedHref, isService = false, isCurrent, onSelect }: RateRowProps) {
  const { name } = summary;
  // Memoized, because rendering hundreds of rows on each key press would be slow.
  const cells = useMemo(() => renderCells(summary, rates, failedHref), [summary, rates, failedHref]);
  return (
    <tr class={isService ? 'service' : 'operation'} {...(isCurrent ? { 'aria-current': 'true' as const } : {})}>
      <th scope="row" class="name">
        {isService ? <i style={{ background: getServiceColor(name) }} /> : null}
        <a href={href} onClick={onSelect}>
          <bdi>{formatOperationLabel({ ...summary, name: name || (isService ? 'without a name' : 'no name') })}</bdi>
        </a>
      </th>
      {cells}
    </tr>
  );
}

function renderCells(summary: SeriesSummary, rates: TrimmedRates, failedHref: string) {
  const { total, failed, p50Ns, p95Ns } = summary;
  const calls = toRatesPerSecond(summary.calls, rates);
  return (
    <>
      <td class="number" title={pluralize(total, 'call')}>
        {total === 0 ? <span class="quiet">none</span> : formatRate(summary.perSecond)}
      </td>
      <td class="line">
        <Sparkline values={calls} errors={toRatesPerSecond(summary.errors, rates)} />
      </td>
      <td class="number" title={`${formatCount(failed)} of ${pluralize(total, 'call')}`}>
        <ErrorRateLink failed={failed} total={total} href={failedHref} />
      </td>
      <td class="number">{p50Ns === null ? null : formatDuration(p50Ns)}</td>
      <td class="number">{p95Ns === null ? null : formatDuration(p95Ns)}</td>
      <td class="line">
        <Sparkline
          values={summary.fineDurations.slice(0, calls.length).map((step) => step && computeQuantileNs(step, 0.95))}
        />
      </td>
    </>
  );
}
