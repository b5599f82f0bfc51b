/** Maps the gaps of a result to the warnings and the exit code of a command. */
import { describeGaps, type Gap, isArchivedGap } from '../../common/gaps.ts';
import { archiveRepairHint } from '../client/fetch-json.ts';
import { sanitizeForTerminal } from './terminal-text.ts';

/** A command fails if data exists that a retry or a repair would return. */
const outcomes: Readonly<Record<Gap['kind'], { readonly isFailure: boolean; readonly hint?: string }>> = {
  'more-pages': { isFailure: true },
  expired: { isFailure: false },
  'expiry-unknown': { isFailure: false },
  lost: { isFailure: false },
  'archive-unreachable': { isFailure: true, hint: 'Retry later.' },
  'faulty-file': { isFailure: true, hint: archiveRepairHint },
  'cell-unreachable': { isFailure: true },
  'cell-gone': { isFailure: true },
  // Mode ap does not promise these spans to a read on another node.
  unreplicated: { isFailure: false },
  'records-omitted': { isFailure: true },
  'split-records': { isFailure: true },
  disputed: { isFailure: true },
  'not-searched': { isFailure: true },
  unrecognized: { isFailure: true },
};

export const isFailureGap = (gap: Gap): boolean => outcomes[gap.kind].isFailure || isArchivedGap(gap);

/** `archive` is the parameter of the request. After `--archive=false`, the archive is not missing from the result. */
export const listFailureGaps = (gaps: readonly Gap[], archive: string | null): Gap[] =>
  gaps.filter((gap) => isFailureGap(gap) && !(archive === 'false' && isArchivedGap(gap)));

/** Returns null if there are no gaps. */
export function formatGapWarning(gaps: readonly Gap[], subject: 'trace' | 'time range'): string | null {
  const hints = new Set(gaps.flatMap(({ kind }) => outcomes[kind].hint ?? []));
  return gaps.length === 0 ? null : sanitizeForTerminal([...describeGaps(gaps, subject), ...hints].join(' '));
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
