/** The share of calls that failed. It leads to the traces in which they did. */
import { isHighErrorRate } from '../../shared/error-rate.ts';
import { shareText } from './rates.ts';

export function FailedShare(props: { readonly failed: number; readonly total: number; readonly href: string }) {
  const { failed, total, href } = props;
  return failed === 0 ? null : (
    <a
      class={`failures ${isHighErrorRate(failed, total) ? 'error' : 'quiet'}`}
      href={href}
      title="Show the failed traces"
    >
      ✕ {shareText(failed, total)}
    </a>
  );
}
