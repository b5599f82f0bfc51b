/** What the list of single spans says first. The chart counts the same spans. */
import { formatDurationRange, sumHistogram } from '../../charts/heatmap-grid.ts';
import { pluralize } from '../../format.ts';
import { boundOf, durationsIn, failedWords, type Known, rounded, timeWords } from './headline.ts';
import { withLast } from './last.ts';

export function spanHeadline({ wanted, histogram, search, hasFailed = false, zone }: Known): string {
  const searching = hasFailed ? 'The spans could not be counted.' : 'Searching for spans';
  if (histogram === null || search === null) return searching;
  const chosen = durationsIn(wanted);
  const time = [formatDurationRange(chosen), timeWords(wanted, zone)].filter((text) => text !== '').join(' ');
  const [count, failed] = sumHistogram(histogram, chosen);
  const unit = withLast(wanted.q, null) === '' ? 'span' : 'matching span';
  const listed = search.traces.reduce((sum, { matches = 0 }) => sum + matches, 0);
  // A sample can lack what is rare. One of whole traces is no estimate.
  if (count === 0 || histogram.sample?.traces !== undefined) {
    const least = Math.max(count, listed);
    if (least > 0) return `At least ${pluralize(least, unit)}.`;
    return search.end === null ? searching : `No ${unit}s ${time}.`;
  }
  if (histogram.sample === undefined)
    return `${capital(boundOf(histogram))}${pluralize(count, unit)} ${time}, ${failedWords(failed, count)}.`;
  const about = failed === 0 || failed === count ? '' : 'about ';
  return `About ${pluralize(rounded(count), unit)} ${time}, ${about}${failedWords(rounded(failed), rounded(count))}.`;
}

const capital = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);
