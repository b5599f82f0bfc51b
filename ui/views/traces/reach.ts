/** What the list says at its end: how much of what matches it has. */
import { formatBytes, pluralize, formatCount, formatTime, toMs, type TimeZone } from '../../format.ts';
import { isOnlyPage, type Search } from './search.ts';
import { cutTraces } from './single-spans.ts';

/** `rows`: as many as the list has. */
export function reachText({ end, traces, wanted }: Search, rows: number, zone: TimeZone): string {
  if (end === null) return '';
  const { order, isSpans = false } = wanted;
  const cut = isSpans ? cutTraces(traces) : 0;
  const sentences: string[] = [];
  const skipped = [...new Set(end.skippedFiles?.map(({ name }) => name))];
  if (isOnlyPage(order, traces))
    sentences.push(
      `These are the ${formatCount(rows)} ${order}${end.truncated === true ? ' that were found in time' : ''}.`,
    );
  else if (end.searchedTo !== null && end.next !== null)
    sentences.push(`Searched back to ${formatTime(toMs(end.searchedTo), zone, { date: true, fraction: false })}.`);
  else if (end.truncated === true && end.next === null)
    sentences.push('There was no time to find all: refresh, or choose a shorter time.');
  else if (skipped.length === 0) {
    if (traces.length === 0) sentences.push(`No ${isSpans ? 'span' : 'trace'} matches.`);
    else if (cut === 0) sentences.push('These are all.');
    if (end.expired === true) sentences.push('Older traces have expired.');
  }
  if (skipped.length > 0)
    sentences.push(
      `The list is incomplete: ${pluralize(skipped.length, 'archive file', 'archive files')} could not be read (${skipped[0]}${skipped.length > 1 ? ' and others' : ''}).`,
    );
  if (end.patternBytes !== undefined)
    sentences.push(`The pattern saw only the first ${formatBytes(end.patternBytes)} of each value.`);
  if (cut > 0)
    sentences.push(`${pluralize(cut, 'trace has', 'traces have')} more matching spans than are listed here.`);
  return sentences.join(' ');
}
