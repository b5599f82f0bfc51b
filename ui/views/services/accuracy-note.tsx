/** A footnote on how the numbers were counted, and why they may be incomplete. */
import { formatClock, formatCount } from '../../format.ts';
import { settings } from '../../settings.ts';
import type { TrimmedRates } from './rates.ts';
import { GapsLink } from '../../shared/manual-link.tsx';

export function AccuracyNote({ rates }: { readonly rates: TrimmedRates }) {
  const { counted: accuracy = 'all', summarisedFrom, more: isTruncated, series } = rates;
  if (series.length === 0) return null;
  const { zone } = settings.value;
  return (
    <p class="footnote">
      Calls are counted in the minute in which they started. If your applications sample traces, actual traffic is
      higher.
      {summarisedFrom === null
        ? null
        : ` Older spans are still being counted, so the numbers before ${formatClock(summarisedFrom, zone)} are incomplete.`}
      {typeof accuracy === 'object' && 'atMost' in accuracy
        ? ` Some exports were resent, so the number of distinct spans is between ${formatCount(accuracy.atLeast)} and ${formatCount(accuracy.atMost)}.`
        : null}
      {rates.hasExpired === true ? ' Older spans in this time range have expired.' : null}
      {isTruncated === true ? ' Some rows are omitted, because their names are too long or too numerous.' : null}
      {summarisedFrom !== null || rates.hasExpired === true || isTruncated === true ? <GapsLink /> : null}
    </p>
  );
}
