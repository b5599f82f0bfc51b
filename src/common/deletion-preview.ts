/** Reads and describes the preview of a deletion, so that the CLI and the web UI delete and report the same. */
import type { DeletionCoverage, DeletionGap, DeletionPreview, DeletionPreviewChunk } from './api-types.ts';
import { pluralize } from './format.ts';

/** Passes each batch of trace IDs to `onChunk`, and returns the totals. Returns null if the stream was cut off. */
export async function readDeletionPreview(
  lines: AsyncIterable<unknown>,
  onChunk: (chunk: DeletionPreviewChunk) => void,
): Promise<DeletionPreview | null> {
  for await (const value of lines) {
    const line = value as DeletionPreviewChunk | DeletionPreview;
    if (!('traceIds' in line)) return line;
    onChunk(line);
  }
  return null;
}

/** Whether the preview found traces, or an earlier deletion that some cells have yet to record. */
export const hasTracesToDelete = ({ traces, unfinished }: DeletionPreview): boolean =>
  traces > 0 || unfinished !== undefined;

/** Returns the number that confirms these previews: that of the matches, or else that of the unfinished deletions. */
export function countTracesToConfirm(previews: readonly DeletionPreview[]): number {
  const matchCount = previews.reduce((total, { traces }) => total + traces, 0);
  return matchCount > 0
    ? matchCount
    : previews.reduce((total, { unfinished }) => total + (unfinished?.confirm ?? 0), 0);
}

/** Removes duplicates, and puts the gaps that make a deletion incomplete first. */
export function summarizeGaps(allGaps: readonly DeletionGap[]): DeletionCoverage {
  const distinctGaps = new Map(allGaps.map((gap) => [JSON.stringify([gap.cell, gap.reason, gap.message]), gap]));
  const gaps = [...distinctGaps.values()].toSorted((a, b) => Number(b.mayRemainReadable) - Number(a.mayRemainReadable));
  return { complete: !gaps.some((gap) => gap.mayRemainReadable), gaps };
}

export function describeDeletionGap({ mayRemainReadable, cell, message }: DeletionGap): string {
  const label = mayRemainReadable ? 'Incomplete' : 'Note';
  return `${label}${cell === undefined ? '' : ` (cell ${cell})`}: ${message}`;
}

/** Returns a phrase such as `312 traces with 4,870 spans`. */
export const formatTraceCount = (traceCount: number, spanCount: number | null = null): string =>
  `${pluralize(traceCount, 'trace')}${spanCount === null ? '' : ` with ${pluralize(spanCount, 'span')}`}`;

export function describeNoMatch(gaps: readonly DeletionGap[]): string {
  if (!summarizeGaps(gaps).complete) return 'No matching trace was found, but the search was incomplete.';
  if (gaps.some(({ reason }) => reason === 'time-range')) return 'No trace matches in this time range.';
  if (gaps.some(({ reason }) => reason === 'hash-key')) return 'No trace matches the value or its current hash.';
  return 'No trace matches, so there is nothing to delete.';
}

/** Returns one line for the matches, and one for an unfinished deletion, if there are any. */
export function describeMatches({ traces, spans, matching, unfinished }: DeletionPreview): string[] {
  const lines: string[] = [];
  if (traces > 0 && spans === 0)
    lines.push(
      traces === 1
        ? '1 trace matches. It has only log records, which will be deleted.'
        : `${formatTraceCount(traces)} match. They have only log records, which will be deleted.`,
    );
  else if (traces > 0) {
    const matches = `${pluralize(matching, 'span')} in ${formatTraceCount(traces)} ${matching === 1 ? 'matches' : 'match'}.`;
    const subject =
      spans === 1 ? 'It' : `All ${pluralize(spans, 'span')} of ${traces === 1 ? 'this trace' : 'these traces'}`;
    lines.push(`${matches} ${subject} will be deleted.`);
  }
  if (unfinished !== undefined) {
    const cells = `${unfinished.cells.length === 1 ? 'cell' : 'cells'} ${unfinished.cells.join(', ')}`;
    lines.push(
      `An earlier deletion of ${formatTraceCount(unfinished.traces)} is unfinished in ${cells}, and will be completed.`,
    );
  }
  return lines;
}
