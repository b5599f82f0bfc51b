/** A footnote on which numbers are estimates, and why others are incomplete or inexact, if they are. */
import { formatClock, formatCount } from '../../format.ts';
import { settings } from '../../settings.ts';
import type { TrimmedRates } from './rates.ts';
import { GapsLink } from '../../shared/manual-link.tsx';

export function AccuracyNote({ rates }: { readonly rates: TrimmedRates }) {
  const { counted: accuracy, summarisedFrom, more: isTruncated, series } = rates;
  const notes = [
    'Percentiles (~) are estimates, which can be up to 6.25% too high.',
    summarisedFrom === null
      ? null
      : `Older spans are still being counted, so the numbers before ${formatClock(summarisedFrom, settings.value.zone)} are incomplete.`,
    typeof accuracy === 'object' && 'atMost' in accuracy
      ? `Some exports were resent, so the number of distinct spans is between ${formatCount(accuracy.atLeast)} and ${formatCount(accuracy.atMost)}.`
      : null,
    rates.hasExpired === true ? 'Older spans in this time range have expired from the log.' : null,
    isTruncated === true ? 'Some rows are omitted, because their names are too long or too numerous.' : null,
  ].filter((note) => note !== null);
  if (series.length === 0) return null;
  return (
    <p class="footnote">
      {notes.join(' ')}
      {summarisedFrom !== null || rates.hasExpired === true || isTruncated === true ? <GapsLink /> : null}
    </p>
  );
}
