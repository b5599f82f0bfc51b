/** A footnote on how the numbers were counted, and why they may be incomplete. */
import { formatClock, formatCount } from '../../format.ts';
import { settings } from '../../settings.ts';
import type { TrimmedRates } from './rates.ts';

export function AccuracyNote({
  rates: { counted: accuracy = 'all', summarisedFrom, more: isTruncated, series },
}: {
  readonly rates: TrimmedRates;
}) {
  if (series.length === 0) return null;
  const { zone } = settings.value;
  return (
    <p class="quiet">
      A call counts in the minute in which it started. If your applications sample, there were more calls.
      {summarisedFrom === null
        ? null
        : ` Older spans are still being counted: the numbers are complete from ${formatClock(summarisedFrom, zone)} on.`}
      {typeof accuracy === 'object' && 'atMost' in accuracy
        ? ` Some exports came twice: these are between ${formatCount(accuracy.atLeast)} and ${formatCount(accuracy.atMost)} spans.`
        : null}
      {isTruncated === true ? ' Some calls are missing: their names are too long, or there are too many names.' : null}
    </p>
  );
}
