/** The footer of the list, which states how complete the results are. */
import { formatBytes, pluralize, formatCount, formatTime, toMs, type TimeZone } from '../../format.ts';
import { isCappedList, type SearchState } from './search.ts';
import { countTruncatedTraces } from './span-list.ts';

export function describeSearchCoverage(
  { trailer, traces, criteria }: SearchState,
  rowCount: number,
  zone: TimeZone,
): string {
  if (trailer === null) return '';
  const { order, isSpanList = false } = criteria;
  const truncatedCount = isSpanList ? countTruncatedTraces(traces) : 0;
  const sentences: string[] = [];
  const skippedFileNames = [...new Set(trailer.skippedFiles?.map(({ name }) => name))];
  if (isCappedList(order, traces))
    sentences.push(
      `These are the ${formatCount(rowCount)} ${order}${trailer.truncated === true ? ' that were found in time' : ''}.`,
    );
  else if (trailer.searchedTo !== null && trailer.next !== null)
    sentences.push(`Searched back to ${formatTime(toMs(trailer.searchedTo), zone, { date: true, fraction: false })}.`);
  else if (trailer.truncated === true && trailer.next === null)
    sentences.push('There was no time to find all: refresh, or choose a shorter time.');
  else if (skippedFileNames.length === 0) {
    if (traces.length === 0) sentences.push(`No ${isSpanList ? 'span' : 'trace'} matches.`);
    else if (truncatedCount === 0) sentences.push('These are all.');
    if (trailer.expired === true) sentences.push('Older traces have expired.');
  }
  if (skippedFileNames.length > 0)
    sentences.push(
      `The list is incomplete: ${pluralize(skippedFileNames.length, 'archive file', 'archive files')} could not be read (${skippedFileNames[0]}${skippedFileNames.length > 1 ? ' and others' : ''}).`,
    );
  if (trailer.patternBytes !== undefined)
    sentences.push(`The pattern saw only the first ${formatBytes(trailer.patternBytes)} of each value.`);
  if (truncatedCount > 0)
    sentences.push(
      `${pluralize(truncatedCount, 'trace has', 'traces have')} more matching spans than are listed here.`,
    );
  return sentences.join(' ');
}
