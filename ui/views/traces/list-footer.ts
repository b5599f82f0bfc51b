/** The footer of the list, which states how complete the results are. */
import { parseGapFields } from '../../../src/common/gap-encoding.ts';
import { hasGap, isArchivedGap, isUndecidedGap, undecidedTracesMessage } from '../../../src/common/gaps.ts';
import { pluralize, formatCount, formatTime, toMs, type TimeZone } from '../../format.ts';
import type { SearchState } from './search.ts';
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
  if (order !== 'newest' && trailer.next !== null)
    sentences.push(`Showing the ${formatCount(rowCount)} ${order} ${isSpanList ? 'spans' : 'traces'}.`);
  else if (trailer.isArchiveNext === true) sentences.push('The archive may have older matches.');
  else if (trailer.searchedTo !== null && trailer.next !== null)
    sentences.push(`Searched back to ${formatTime(toMs(trailer.searchedTo), zone, { date: true, fraction: false })}.`);
  else if (trailer.truncated && trailer.next === null)
    sentences.push('The search timed out, so results may be missing. Refresh or narrow the time range.');
  else if (skippedFileNames.length === 0) {
    if (trailer.next !== null && traces.length === 0) sentences.push('The search is incomplete.');
    else if (traces.length === 0) sentences.push(`No matching ${isSpanList ? 'spans' : 'traces'}.`);
    else if (truncatedCount === 0) sentences.push('End of results.');
  }
  const gaps = parseGapFields(trailer);
  if (hasGap(gaps, 'lost')) sentences.push('An archive file of this period was lost.');
  else if (gaps.some(isArchivedGap)) sentences.push('The archive was not searched.');
  else if (hasGap(gaps, 'expired') && skippedFileNames.length === 0) sentences.push('Older traces have expired.');
  if (gaps.some(isUndecidedGap)) sentences.push(undecidedTracesMessage);
  if (skippedFileNames.length > 0)
    sentences.push(
      `The list is incomplete: ${pluralize(skippedFileNames.length, 'archive file', 'archive files')} could not be read (${skippedFileNames[0]}${skippedFileNames.length > 1 ? ' and others' : ''}).`,
    );
  sentences.push(...(trailer.warnings ?? []));
  if (truncatedCount > 0)
    sentences.push(
      `${pluralize(truncatedCount, 'trace has', 'traces have')} more matching spans than are listed here.`,
    );
  return sentences.join(' ');
}
