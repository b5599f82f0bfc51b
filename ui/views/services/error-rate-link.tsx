/** Shows an error rate as a link to the failed traces. */
import { isHighErrorRate } from '../../shared/error-rate.ts';
import { formatPercent } from './rates.ts';

export function ErrorRateLink(props: { readonly failed: number; readonly total: number; readonly href: string }) {
  const { failed, total, href } = props;
  return failed === 0 ? null : (
    <a
      class={`failures ${isHighErrorRate(failed, total) ? 'error' : 'quiet'}`}
      href={href}
      title="Show the failed traces"
    >
      ✕ {formatPercent(failed, total)}
    </a>
  );
}
