/** Shows an error rate as a link to the failed traces. */
import { isHighErrorRate } from '../../shared/error-rate.ts';
import { formatPercent } from './rates.ts';

interface ErrorRateLinkProps {
  readonly failed: number;
  readonly total: number;
  /** Null if no query selects these traces. */
  readonly href: string | null;
}

/** Renders nothing if there were no failures. */
export function ErrorRateLink({ failed, total, href }: ErrorRateLinkProps) {
  if (failed === 0) return null;
  const isHigh = isHighErrorRate(failed, total);
  const text = `${isHigh ? '✕ ' : ''}${formatPercent(failed, total)}`;
  const className = `failures ${isHigh ? 'error' : ''}`;
  return href === null ? (
    <span class={className}>{text}</span>
  ) : (
    <a class={className} href={href} title="View failed traces">
      {text}
    </a>
  );
}

/** A table cell with an error rate. */
export function ErrorRateCell(props: ErrorRateLinkProps & { readonly title?: string }) {
  const { failed, total, title } = props;
  return (
    <td class="number errors" title={title}>
      {failed === 0 && total > 0 ? <span class="quiet">0%</span> : <ErrorRateLink {...props} />}
    </td>
  );
}
