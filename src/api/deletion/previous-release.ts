/** Keeps a gateway or a command from sending a node of release 1.2.0 a deletion that it would interpret differently. */
import { QuorateError } from '../../common/errors.ts';
import { toLevel16Query } from '../../query/language/level-16-rules.ts';
import { parseQueryParameter } from '../parameters/query-parameter.ts';
import { canMissingDataPreventMatch } from '../../service/partial-match.ts';
import { listTypeProbes } from '../../service/deletion/condition-checks.ts';
import { rejectDoubtfulCondition } from './doubtful-conditions.ts';

/**
 * Such a node has another meaning for `to:` and the names of columns, includes the end of the time range, deletes
 * undecided traces, and checks neither the spelling of a condition nor the types of values. Throws `conflict` or
 * `bad-request`. An invalid body is left to the node.
 */
export function assertSameMeaningInPreviousRelease(
  body: unknown,
  { isVerbatim }: { readonly isVerbatim: boolean },
): void {
  const { where, to = null } = (body ?? {}) as { readonly where?: unknown; readonly to?: unknown };
  if (typeof where !== 'string') return;
  const { traces } = parseQueryParameter(where);
  if (!isVerbatim) rejectDoubtfulCondition(where);
  const differs =
    to !== null ||
    toLevel16Query(where) !== where ||
    canMissingDataPreventMatch(traces) ||
    listTypeProbes(traces).length > 0;
  if (differs)
    throw new QuorateError(
      'conflict',
      'nothing was deleted, because a node runs release 1.2.0, which could select other traces than a search does: upgrade all nodes first, or delete by ID or by plain tests such as user.id=4711, without an end time',
    );
}
