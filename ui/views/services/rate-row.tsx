/** A table row for a service or an operation: rate, errors and latency, with sparklines. */
import './rates.css';
import { useMemo } from 'preact/hooks';
import { computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { Sparkline } from '../../charts/sparkline.tsx';
import { getServiceColor } from '../../colors.ts';
import { pluralize, formatCount } from '../../format.ts';
import { ErrorRateCell } from './error-rate-link.tsx';
import {
  formatOperationLabel,
  type SeriesOrder,
  toRatesPerSecond,
  formatCalls,
  formatQuantile,
  type SeriesSummary,
  type TrimmedRates,
} from './rates.ts';
import { SortHeader, type SortProps } from './sort-header.tsx';
import { getHatchStyle } from '../../shared/expired-time.ts';

/** The table header. Clicking a column sorts by it. */
export function RateTableHead({ nameLabel, ...sortProps }: SortProps<SeriesOrder> & { readonly nameLabel: string }) {
  return (
    <thead>
      <tr>
        <SortHeader column="name" label={nameLabel} {...sortProps} />
        <SortHeader column="calls" label="Calls" {...sortProps} />
        <th class="trend">Calls over time</th>
        <SortHeader column="errors" label="Error rate" {...sortProps} />
        <SortHeader column="median" label="p50" {...sortProps} />
        <SortHeader column="p95" label="p95" {...sortProps} />
        <th class="trend">p95 over time</th>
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
    <tr class={isService ? 'service' : 'operation'} aria-current={isCurrent || undefined}>
      <th scope="row" class="name">
        {isService ? <i class="swatch" style={{ background: getServiceColor(name) }} /> : null}
        <a href={href} onClick={onSelect}>
          <bdi>
            {formatOperationLabel({ ...summary, name: name || (isService ? '(unnamed service)' : '(unnamed)') })}
          </bdi>
        </a>
      </th>
      {cells}
    </tr>
  );
}

function renderCells(summary: SeriesSummary, rates: TrimmedRates, failedHref: string) {
  const { total, failed, p50Ns, p95Ns } = summary;
  const callRates = toRatesPerSecond(summary.calls, rates);
  return (
    <>
      <td class="number" title={pluralize(total, 'call')}>
        {total === 0 ? <span class="quiet">0</span> : formatCalls(total, summary.perSecond)}
      </td>
      <td class="trend" style={getHatchStyle(rates, callRates.length)}>
        <Sparkline values={callRates} errors={toRatesPerSecond(summary.errors, rates)} />
      </td>
      <ErrorRateCell
        failed={failed}
        total={total}
        href={failedHref}
        title={`${formatCount(failed)} of ${pluralize(total, 'call')} failed`}
      />
      <td class="number median">{p50Ns === null ? null : formatQuantile(p50Ns)}</td>
      <td class="number p95">{p95Ns === null ? null : formatQuantile(p95Ns)}</td>
      <td class="trend" style={getHatchStyle(rates, callRates.length)}>
        <Sparkline
          values={summary.fineDurations.slice(0, callRates.length).map((step) => step && computeQuantileNs(step, 0.95))}
        />
      </td>
    </>
  );
}
