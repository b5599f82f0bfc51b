/** The headline of the span list. The chart counts the same spans. */
import { parseDurationRange, sumHistogram } from '../../charts/heatmap-grid.ts';
import { capitalize, pluralize } from '../../format.ts';
import {
  getCountQualifier,
  describeEstimatedFailures,
  formatFailedClause,
  hasExpiredTime,
  type HeadlineInput,
  roundEstimate,
} from './headline.ts';
import { setLastCondition } from './search-period.ts';

export function buildSpanHeadline(input: HeadlineInput): string {
  const { criteria, histogram, search, hasFailed = false } = input;
  const pendingMessage = hasFailed ? 'The spans could not be counted' : 'Searching for spans…';
  if (histogram === null || search === null) return pendingMessage;
  const [count, failedCount] = sumHistogram(histogram, parseDurationRange(criteria));
  const unit = setLastCondition(criteria.q, null) === '' ? 'span' : 'matching span';
  const listedSpanCount = search.traces.reduce((sum, { matches = 0 }) => sum + matches, 0);
  // A sample can miss rare spans, and a sample of whole traces gives only a lower bound.
  if (count === 0 || histogram.sample?.traces !== undefined) {
    const lowerBound = Math.max(count, listedSpanCount);
    if (lowerBound > 0) return `At least ${pluralize(lowerBound, unit)}`;
    if (search.trailer === null) return pendingMessage;
    if (hasExpiredTime(input)) return 'The spans may have expired';
    const isComplete =
      histogram.sample === undefined
        ? histogram.searchedTo === null
        : search.trailer.next === null && !search.trailer.truncated;
    return `No ${unit}s${isComplete ? '' : ' found so far'}`;
  }
  if (histogram.sample === undefined)
    return `${capitalize(getCountQualifier(histogram))}${pluralize(count, unit)}${formatFailedClause(histogram, failedCount, count)}`;
  return `About ${pluralize(roundEstimate(count), unit)}, ${describeEstimatedFailures(failedCount, count)}`;
}
