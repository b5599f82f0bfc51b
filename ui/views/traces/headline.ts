/** The headline of the traces view: how many traces match, and how many of them failed. The picker shows the range. */
import { parseDurationRange, type TraceHistogram, sumHistogram } from '../../charts/heatmap-grid.ts';
import { capitalize, pluralize, formatCount, toNs } from '../../format.ts';
import { isRootOnlyQuery } from './search-period.ts';
import { isCappedList, type SearchState, type SearchCriteria } from './search.ts';

/** The distinct count of the matching traces. */
export interface TraceCount {
  readonly count: number;
  readonly isComplete: boolean;
  readonly isApproximate: boolean;
  /** Spans before this time have expired. 0 if none in the time range have. */
  readonly expiredToMs: number;
}

export interface HeadlineInput {
  readonly traceCount?: TraceCount | null;
  readonly criteria: SearchCriteria;
  /** The histogram of this query, or null while it is loading. */
  readonly histogram: TraceHistogram | null;
  readonly search: Pick<SearchState, 'traces' | 'trailer'> | null;
  /** Whether a request failed, so that missing data will not arrive. */
  readonly hasFailed?: boolean;
}

/** Counts of the listed traces that fall within the chart's time range. */
interface ListCounts {
  readonly count: number;
  readonly failedCount: number;
  /** Whether the list has all traces in that range. */
  readonly isComplete: boolean;
}

export function countListedTraces(
  { traces, trailer }: Pick<SearchState, 'traces' | 'trailer'>,
  { order }: SearchCriteria,
  fromMs: number,
): ListCounts {
  const fromNs = BigInt(toNs(fromMs));
  const tracesInRange = traces.filter(({ rankNs }) => BigInt(rankNs) >= fromNs);
  return {
    count: tracesInRange.length,
    failedCount: tracesInRange.filter(({ errors }) => errors > 0).length,
    isComplete:
      trailer !== null &&
      !isCappedList(order, traces) &&
      (trailer.skippedFiles ?? []).length === 0 &&
      ((trailer.next === null && !trailer.truncated) ||
        (trailer.searchedTo !== null && BigInt(trailer.searchedTo) < fromNs)),
  };
}

/**
 * Builds the headline, which counts traces rather than spans. The histogram counts traces only if the query selects
 * root spans. If the histogram counts other spans, the headline uses the distinct count or the list.
 */
export function buildTraceHeadline(input: HeadlineInput): string {
  const { criteria, histogram, search, hasFailed = false } = input;
  const pendingMessage = hasFailed ? 'The traces could not be counted' : 'Searching for traces…';
  if (histogram === null || search === null) return pendingMessage;
  const { q } = criteria;
  const [count, failedCount] = sumHistogram(histogram, parseDurationRange(criteria));
  const listCounts = countListedTraces(search, criteria, histogram.fromMs);
  const countQualifier = getCountQualifier(histogram);
  // Prefer a complete list to an inexact histogram, because the list has no duplicates.
  const shouldUseHistogram = countQualifier !== 'at most ' || !listCounts.isComplete;
  const total = listCounts.isComplete ? null : formatTraceCount(input.traceCount, listCounts.count);
  if (isRootOnlyQuery(q) && count > 0 && shouldUseHistogram)
    return `${capitalize(countQualifier)}${pluralize(count, 'trace')}${formatFailedClause(histogram, failedCount, count)}`;
  if (listCounts.count === 0 && total === null) {
    if (search.trailer === null) return pendingMessage;
    if (!listCounts.isComplete) return 'No traces found so far';
    if (hasExpiredTime(input)) return 'The traces may have expired';
    // Without a time range, the list reaches further back than the chart.
    return search.traces.length === 0 ? 'No traces' : describeOlderTraces(criteria);
  }
  const isExact = listCounts.isComplete && (search.trailer?.includesArchive === true || !hasExpiredTime(input));
  const qualifier = isExact ? '' : search.trailer === null && !hasFailed ? 'So far, ' : 'At least ';
  const errorClause = isExact ? `, ${describeFailedCount(listCounts.failedCount, listCounts.count)} with errors` : '';
  const lowerBound = Math.max(
    listCounts.count,
    listCounts.isComplete || input.traceCount?.isApproximate !== false ? 0 : input.traceCount.count,
  );
  return `${total ?? qualifier + pluralize(lowerBound, 'trace')}${errorClause}`;
}

const describeOlderTraces = ({ to }: SearchCriteria): string =>
  to === null ? 'No traces in the last hour' : 'No traces in the final hour';

/** Returns null unless the count covers the whole time range, and agrees with the list. */
function formatTraceCount(traceCount: HeadlineInput['traceCount'], listedCount: number): string | null {
  if (traceCount?.isComplete !== true || traceCount.count < Math.max(1, listedCount)) return null;
  const { count, isApproximate } = traceCount;
  return isApproximate ? `About ${pluralize(roundEstimate(count), 'trace')}` : pluralize(count, 'trace');
}

/** Whether part of the chart's range has expired. The list's flag does not show this, as it can reach further back. */
export const hasExpiredTime = ({ histogram, traceCount }: HeadlineInput): boolean =>
  histogram?.hasExpired === true || (traceCount?.expiredToMs ?? 0) > 0;

/** An incomplete count cannot show that none or all failed. */
export function formatFailedClause(
  { searchedTo, hasExpired }: TraceHistogram,
  failedCount: number,
  count: number,
): string {
  if (searchedTo === null && hasExpired !== true) return `, ${describeFailedCount(failedCount, count)} failed`;
  return failedCount === 0 ? '' : `, ${formatCount(failedCount)} failed`;
}

/** Returns the prefix for an inexact count: older spans may be missing, and resent exports may be counted twice. */
export function getCountQualifier({ counted: accuracy, counts, searchedTo, hasExpired }: TraceHistogram) {
  const hasDuplicates = typeof accuracy === 'object' && 'atMost' in accuracy && accuracy.atLeast < accuracy.atMost;
  // Log records in another cell than their spans can make a count too low as well.
  if (hasDuplicates && accuracy.atLeast === 0 && accuracy.atMost > counts.reduce((a, b) => a + b, 0)) return 'about ';
  if (searchedTo === null && hasExpired !== true) return hasDuplicates ? 'at most ' : '';
  return hasDuplicates ? 'about ' : 'at least ';
}

/** Rounds to two significant digits, to avoid false precision. */
const roundEstimate = (count: number): number => Number(count.toPrecision(2));

/** Returns `none`, `all`, or the number of failures. */
const describeFailedCount = (failedCount: number, count: number): string =>
  failedCount === 0 ? 'none' : failedCount === count && count > 1 ? 'all' : formatCount(failedCount);
