/** What the traces view says first: how many traces there are, and how many of them failed. */
import { type DurationRange, formatDurationRange, type Histogram, sumHistogram } from '../../charts/heatmap-grid.ts';
import { pluralize, formatCount, type TimeZone, formatClock, toMs, toNs } from '../../format.ts';
import { periodPresets as periods } from '../../shared/period.ts';
import { isAboutTraces, lastOf } from './last.ts';
import { isOnlyPage, type Search, type Wanted } from './search.ts';

/** What `last:` can be set to by a click. */
export const lengths = { '15m': '15 min', '1h': '1 hour', '6h': '6 h', '1d': '1 day', '7d': '7 days' } as const;

export interface Known {
  readonly wanted: Wanted;
  /** Of this query; null: it is not there yet. */
  readonly histogram: Histogram | null;
  readonly search: Pick<Search, 'traces' | 'end'> | null;
  /** What is not there does not come any more. */
  readonly hasFailed?: boolean;
  /** Nothing came before this time, in ms; null: the chart begins where the time does. */
  readonly firstMs: number | null;
  readonly zone: TimeZone;
}

export const durationsIn = ({ over, upTo }: Wanted): DurationRange => ({
  over: over === null ? null : Number(over),
  upTo: upTo === null ? null : Number(upTo),
});

/** Traces of the list that are in the time of the chart. */
interface Listed {
  readonly count: number;
  readonly failed: number;
  /** The time has no others. */
  readonly isAll: boolean;
}

function listedIn({ traces, end }: Pick<Search, 'traces' | 'end'>, { order }: Wanted, fromMs: number): Listed {
  const fromNs = BigInt(toNs(fromMs));
  const inTime = traces.filter(({ rankNs }) => BigInt(rankNs) >= fromNs);
  return {
    count: inTime.length,
    failed: inTime.filter(({ errors }) => errors > 0).length,
    isAll:
      end !== null &&
      !isOnlyPage(order, traces) &&
      (end.skippedFiles ?? []).length === 0 &&
      ((end.next === null && end.truncated !== true) || (end.searchedTo !== null && BigInt(end.searchedTo) < fromNs)),
  };
}

/**
 * It is about traces, as the list is. The chart counts them only if the query is about roots. Otherwise it counts spans or a
 * sample, and so the traces of the list count.
 */
export function headline({ wanted, histogram, search, hasFailed = false, firstMs, zone }: Known): string {
  const searching = hasFailed ? 'The traces could not be counted.' : 'Searching for traces';
  if (histogram === null || search === null) return searching;
  const { q } = wanted;
  const chosen = durationsIn(wanted);
  const time = [formatDurationRange(chosen), timeWords(wanted, zone)].filter((text) => text !== '').join(' ');
  const first = firstMs === null ? '' : `, none before ${formatClock(firstMs, zone)}`;
  const [count, failed] = sumHistogram(histogram, chosen);
  const { sample } = histogram;
  const listed = listedIn(search, wanted, histogram.fromMs);
  const bound = boundOf(histogram);
  // The list has each trace once.
  const isCounted =
    sample === undefined ? bound !== 'at most ' || !listed.isAll : sample.traces === undefined && !listed.isAll;
  if (isAboutTraces(q) && count > 0 && isCounted)
    return sample === undefined
      ? `${capital(bound)}${pluralize(count, 'trace')} ${time}, ${failedWords(failed, count)}${first}.`
      : `About ${pluralize(rounded(count), 'trace')} ${time}, ${failed === 0 || failed === count ? '' : 'about '}${failedWords(rounded(failed), rounded(count))}${first}.`;
  if (listed.count === 0) return search.end === null ? searching : `No traces ${time}.`;
  const least = listed.isAll ? '' : search.end === null && !hasFailed ? 'So far, ' : 'At least ';
  const spans =
    isAboutTraces(q) || count === 0 || sample?.traces !== undefined
      ? ''
      : `. ${capital(`${sample === undefined ? bound : 'about '}${pluralize(sample === undefined ? count : rounded(count), 'span matches', 'spans match')}`)}`;
  const errors = listed.isAll ? `, ${errorWords(listed)}${first}` : '';
  const most = Math.max(listed.count, sample?.traces ?? 0);
  return `${least}${pluralize(most, 'trace')} ${time}${errors}${spans}.`;
}

const capital = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

/** What stands before a count that is not exact: older spans are missing, or some exports came twice. */
export function boundOf({ counted: how, searchedTo }: Histogram): '' | 'at least ' | 'at most ' | 'about ' {
  const isRepeated = typeof how === 'object' && 'atMost' in how && how.atLeast < how.atMost;
  if (searchedTo === null) return isRepeated ? 'at most ' : '';
  return isRepeated ? 'about ' : 'at least ';
}

/** More digits of an estimate would say what nobody knows. */
export const rounded = (count: number): number => Number(count.toPrecision(2));

export const failedWords = (failed: number, count: number): string =>
  failed === 0 ? 'none failed' : failed === count ? 'all failed' : `${formatCount(failed)} failed`;

const errorWords = ({ failed, count }: Listed): string =>
  failed === 0 ? 'none with errors' : failed === count ? 'all with errors' : `${formatCount(failed)} with errors`;

export function timeWords({ q, from, to }: Wanted, zone: TimeZone): string {
  if (from !== null && to !== null && /^\d+$/.test(from + to))
    // A time that ends just before a minute ends with it.
    return `from ${formatClock(toMs(from), zone)} to ${formatClock(toMs(to) + 1, zone)}`;
  const last = lastOf(q);
  if (last === null && to !== null && /^\d+$/.test(to)) return `in the hour before ${formatClock(toMs(to), zone)}`;
  return `in the last ${last === null ? 'hour' : (periods[last as keyof typeof periods]?.words ?? last)}`;
}
