/** The headline of the span list. The chart counts the same spans. */
import { parseDurationRange, sumHistogram } from '../../charts/heatmap-grid.ts';
import { capitalize, pluralize } from '../../format.ts';
import {
  getCountQualifier,
  formatFailedClause,
  formatHourSuffix,
  hasExpiredTime,
  isWholeList,
  type HeadlineInput,
} from './headline.ts';
import { setLastCondition } from './search-period.ts';

export function buildSpanHeadline(input: HeadlineInput): string {
  const { criteria, histogram, search, hasFailed = false } = input;
  const pendingMessage = hasFailed ? 'The spans could not be counted' : 'Searching for spans…';
  if (histogram === null || search === null) return pendingMessage;
  const [count, failedCount] = sumHistogram(histogram, parseDurationRange(criteria));
  const unit = setLastCondition(criteria.q, null) === '' ? 'span' : 'matching span';
  const listedSpanCount = search.traces.reduce((sum, { matches = 0 }) => sum + matches, 0);
  if (isWholeList(input) && listedSpanCount > count) return pluralize(listedSpanCount, unit);
  if (count > 0)
    return `${capitalize(getCountQualifier(histogram))}${pluralize(count, unit)}${formatFailedClause(histogram, failedCount, count)}${formatHourSuffix(input)}`;
  if (listedSpanCount > 0) return `At least ${pluralize(listedSpanCount, unit)}`;
  if (search.trailer === null) return pendingMessage;
  if (hasExpiredTime(input)) return 'The spans may have expired';
  return `No ${unit}s${histogram.searchedTo === null ? '' : ' found so far'}`;
}
