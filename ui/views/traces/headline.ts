/** The headline of the traces view: how many traces match, and how many of them failed. */
import { parseDurationRange, type TraceHistogram, sumHistogram } from '../../charts/heatmap-grid.ts';
import { capitalize, pluralize, formatCount, toNs } from '../../format.ts';
import { ensureSpanCondition, hasNoStart, isRootOnlyQuery } from './search-period.ts';
import { hasArchivedGap, type SearchState, type SearchCriteria } from './search.ts';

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
  fromMs: number,
): ListCounts {
  const fromNs = BigInt(toNs(fromMs));
  const tracesInRange = traces.filter(({ rankNs }) => BigInt(rankNs) >= fromNs);
  return {
    count: tracesInRange.length,
    failedCount: tracesInRange.filter(({ errors }) => errors > 0).length,
    isComplete:
      trailer !== null &&
      (trailer.skippedFiles ?? []).length === 0 &&
      ((trailer.next === null && !trailer.truncated) ||
        (trailer.searchedTo !== null && BigInt(trailer.searchedTo) < fromNs)),
  };
}

/** Whether the list has no start, and is complete. The headline then counts its rows, however old they are. */
export function isWholeList({ criteria, search }: Pick<HeadlineInput, 'criteria' | 'search'>): boolean {
  if (search?.trailer == null || !hasNoStart(criteria)) return false;
  return countListedTraces(search, 0).isComplete && !hasArchivedGap(search.trailer);
}

/** Names the time that the headline counts, if the list reaches further back. Otherwise the picker shows it. */
export function describeCountedHour(input: Pick<HeadlineInput, 'criteria' | 'search'>): string | null {
  if (input.search?.trailer == null || !hasNoStart(input.criteria) || isWholeList(input)) return null;
  return input.criteria.to === null ? 'last hour' : 'final hour';
}

export function formatHourSuffix(input: HeadlineInput): string {
  const hour = describeCountedHour(input);
  return hour === null ? '' : ` (${hour})`;
}

/** Without span conditions, the chart counts root spans. Returns a note on the listed traces that it therefore omits. */
export function describeUncountedTraces({ criteria, histogram, search }: HeadlineInput): string {
  const { q, isSpanList = false } = criteria;
  if (histogram === null || search === null || isSpanList || ensureSpanCondition(q) === q) return '';
  const count = search.traces.filter(({ root }) => root === null).length;
  return count === 0 || countListedTraces(search, histogram.fromMs).isComplete
    ? ''
    : `The count above omits traces without a root span, of which this list has ${formatCount(count)}.`;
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
  const listCounts = countListedTraces(search, isWholeList(input) ? 0 : histogram.fromMs);
  const suffix = formatHourSuffix(input);
  const countQualifier = getCountQualifier(histogram);
  // Prefer a complete list, which has no duplicates, and includes older traces and those without a root span.
  const shouldUseHistogram = !listCounts.isComplete || (countQualifier !== 'at most ' && count === listCounts.count);
  const total = listCounts.isComplete ? null : formatTraceCount(input.traceCount, listCounts.count);
  if (isRootOnlyQuery(q) && count > 0 && shouldUseHistogram)
    return `${capitalize(countQualifier)}${pluralize(count, 'trace')}${formatFailedClause(histogram, failedCount, count)}${suffix}`;
  if (listCounts.count === 0 && total === null) {
    if (search.trailer === null) return pendingMessage;
    // Without a start, the list reaches further back than the chart.
    if (search.traces.length > 0) return `At least ${pluralize(search.traces.length, 'trace')}`;
    if (!listCounts.isComplete) return 'No traces found so far';
    return hasExpiredTime(input) ? 'The traces may have expired' : 'No traces';
  }
  const isExact = listCounts.isComplete && (search.trailer?.includesArchive === true || !hasExpiredTime(input));
  const qualifier = isExact ? '' : search.trailer === null && !hasFailed ? 'So far, ' : 'At least ';
  const errorClause = isExact ? `, ${describeFailedCount(listCounts.failedCount, listCounts.count)} with errors` : '';
  const lowerBound = Math.max(
    listCounts.count,
    listCounts.isComplete || input.traceCount?.isApproximate !== false ? 0 : input.traceCount.count,
  );
  return `${total ?? qualifier + pluralize(lowerBound, 'trace')}${errorClause}${suffix}`;
}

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
