/** Returns the headline of the span list. The chart counts the same spans. */
import { formatDurationRange, sumHistogram } from '../../charts/heatmap-grid.ts';
import { pluralize } from '../../format.ts';
import {
  getCountQualifier,
  getDurationRange,
  describeFailedCount,
  type HeadlineInput,
  roundEstimate,
  describeSearchPeriod,
} from './headline.ts';
import { setLastCondition } from './search-period.ts';

export function buildSpanHeadline({ criteria, histogram, search, hasFailed = false, zone }: HeadlineInput): string {
  const searching = hasFailed ? 'The spans could not be counted.' : 'Searching for spans';
  if (histogram === null || search === null) return searching;
  const durations = getDurationRange(criteria);
  const time = [formatDurationRange(durations), describeSearchPeriod(criteria, zone)]
    .filter((text) => text !== '')
    .join(' ');
  const [count, failed] = sumHistogram(histogram, durations);
  const unit = setLastCondition(criteria.q, null) === '' ? 'span' : 'matching span';
  const listed = search.traces.reduce((sum, { matches = 0 }) => sum + matches, 0);
  // A sample can miss rare spans, and a sample of whole traces gives only a lower bound.
  if (count === 0 || histogram.sample?.traces !== undefined) {
    const lowerBound = Math.max(count, listed);
    if (lowerBound > 0) return `At least ${pluralize(lowerBound, unit)}.`;
    return search.end === null ? searching : `No ${unit}s ${time}.`;
  }
  if (histogram.sample === undefined)
    return `${capitalize(getCountQualifier(histogram))}${pluralize(count, unit)} ${time}, ${describeFailedCount(failed, count)}.`;
  const qualifier = failed === 0 || failed === count ? '' : 'about ';
  return `About ${pluralize(roundEstimate(count), unit)} ${time}, ${qualifier}${describeFailedCount(roundEstimate(failed), roundEstimate(count))}.`;
}

const capitalize = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);
