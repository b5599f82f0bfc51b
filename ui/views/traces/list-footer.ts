/** The footer of the list, which states how complete the results are. */
import { formatBytes, pluralize, formatCount, formatTime, toMs, type TimeZone } from '../../format.ts';
import { isCappedList, type SearchState } from './search.ts';
import { countTruncatedTraces } from './span-list.ts';

export function describeSearchCoverage(
  { end, traces, criteria }: SearchState,
  rowCount: number,
  zone: TimeZone,
): string {
  if (end === null) return '';
  const { order, isSpanList = false } = criteria;
  const truncatedCount = isSpanList ? countTruncatedTraces(traces) : 0;
  const sentences: string[] = [];
  const skippedFileNames = [...new Set(end.skippedFiles?.map(({ name }) => name))];
  if (isCappedList(order, traces))
    sentences.push(
      `These are the ${formatCount(rowCount)} ${order}${end.truncated === true ? ' that were found in time' : ''}.`,
    );
  else if (end.searchedTo !== null && end.next !== null)
    sentences.push(`Searched back to ${formatTime(toMs(end.searchedTo), zone, { date: true, fraction: false })}.`);
  else if (end.truncated === true && end.next === null)
    sentences.push('There was no time to find all: refresh, or choose a shorter time.');
  else if (skippedFileNames.length === 0) {
    if (traces.length === 0) sentences.push(`No ${isSpanList ? 'span' : 'trace'} matches.`);
    else if (truncatedCount === 0) sentences.push('These are all.');
    if (end.expired === true) sentences.push('Older traces have expired.');
  }
  if (skippedFileNames.length > 0)
    sentences.push(
      `The list is incomplete: ${pluralize(skippedFileNames.length, 'archive file', 'archive files')} could not be read (${skippedFileNames[0]}${skippedFileNames.length > 1 ? ' and others' : ''}).`,
    );
  if (end.patternBytes !== undefined)
    sentences.push(`The pattern saw only the first ${formatBytes(end.patternBytes)} of each value.`);
  if (truncatedCount > 0)
    sentences.push(
      `${pluralize(truncatedCount, 'trace has', 'traces have')} more matching spans than are listed here.`,
    );
  return sentences.join(' ');
}
