/**
 * Coverage gaps of a deletion: the locations that it did not reach, and the reasons why it may have missed a match.
 * docs/gaps.md lists them.
 *
 * A response without `gaps` comes from a release that does not report them, so it never counts as complete.
 */
import type { DeletionGap, DeletionGapReason } from '../../common/api-types.ts';
import { summarizeGaps } from '../../common/deletion-preview.ts';
import { QuorateError } from '../../common/errors.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { canMissingDataPreventMatch } from '../partial-match.ts';

/** Whether a gap can leave a match readable in the cluster, its archive or a known backup. */
const mayRemainReadableByReason: Readonly<Record<DeletionGapReason, boolean>> = {
  'hashed-attribute': true,
  'removed-attribute': true,
  'masked-value': true,
  'pattern-limit': true,
  'json-string': true,
  'log-source': true,
  'absent-source': true,
  undecided: true,
  'uncopied-spans': true,
  'stale-read': true,
  'node-behind': true,
  'archive-unreadable': true,
  'archive-stopped': true,
  'archive-not-adopted': true,
  cell: true,
  'backup-not-searched': true,
  'other-tenants': true,
  'unknown-tenant': true,
  'hash-key': false,
  'node-down': false,
  'time-range': false,
  expired: false,
  backups: false,
};

export function createGap(reason: DeletionGapReason, names: readonly string[], message: string): DeletionGap {
  return { reason, mayRemainReadable: mayRemainReadableByReason[reason], names, message };
}

/**
 * Throws `conflict` if the data behind `gaps` could exclude a trace from the deletion, as it could for `!{error}`. A
 * missed trace can be deleted later, but a deleted one cannot be restored.
 */
export function assertGapsCannotChangeMatches(condition: TraceCondition, gaps: readonly DeletionGap[]): void {
  if (gaps.length === 0 || !canMissingDataPreventMatch(condition)) return;
  const reasons = [...new Set(gaps.map(({ reason, names }) => [reason, ...names].join(' ')))].join(', ');
  throw new QuorateError(
    'conflict',
    `nothing was deleted, because some data is unavailable (${reasons}) and could change which traces match: retry when it is available, or use a condition without negations or upper bounds`,
    { details: { ...summarizeGaps(gaps) } },
  );
}
