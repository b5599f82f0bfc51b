/** Maps the gaps of a result to the warnings and the exit code of a command. */
import { describeGaps, type Gap, isArchivedGap, isRecoverableGap } from '../../common/gaps.ts';
import { archiveRepairHint } from '../client/fetch-json.ts';
import { sanitizeForTerminal } from './terminal-text.ts';

const hints: Readonly<Partial<Record<Gap['kind'], string>>> = {
  'archive-unreachable': 'Retry later.',
  'faulty-file': archiveRepairHint,
};

export const isFailureGap = (gap: Gap): boolean => isRecoverableGap(gap) || isArchivedGap(gap);

/** `archive` is the parameter of the request. After `--archive=false`, the archive is not missing from the result. */
export const listFailureGaps = (gaps: readonly Gap[], archive: string | null): Gap[] =>
  gaps.filter((gap) => isFailureGap(gap) && !(archive === 'false' && isArchivedGap(gap)));

/** Returns null if there are no gaps. */
export function formatGapWarning(gaps: readonly Gap[], subject: 'trace' | 'time range'): string | null {
  const remedies = new Set(gaps.flatMap(({ kind }) => hints[kind] ?? []));
  return gaps.length === 0 ? null : sanitizeForTerminal([...describeGaps(gaps, subject), ...remedies].join(' '));
}

/** Removes the gaps that the HTTP client reports for every command. */
export const omitCellGaps = (gaps: readonly Gap[]): Gap[] =>
  gaps.filter(({ kind }) => kind !== 'cell-unreachable' && kind !== 'cell-gone');

/** Warns on stderr about the gaps of a time range, and sets the exit code to 1 if one of them is a failure. */
export function reportRangeGaps(gaps: readonly Gap[], archive: string | null): void {
  const warning = formatGapWarning(omitCellGaps(gaps), 'time range');
  if (warning !== null) process.stderr.write(`${warning}\n`);
  if (listFailureGaps(gaps, archive).length > 0) process.exitCode = 1;
}
