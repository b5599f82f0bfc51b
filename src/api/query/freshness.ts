/** How fresh an answer must be, as requests say it, and how fresh it is, as answers say it. */
import { badRequest } from '../../common/errors.ts';
import type { NodeId } from '../../raft/types.ts';
import type { Consistency, Freshness } from '../../service/consistency.ts';

/** null: the client leaves it to the mode of the cluster. Throws `bad-request`. */
export function parseConsistency(consistency: unknown): Consistency | null {
  if (consistency === undefined) return null;
  if (consistency === 'linearizable' || consistency === 'stale') return consistency;
  throw badRequest(`consistency must be linearizable or stale, not ${JSON.stringify(consistency).slice(0, 64)}`);
}

/** For answers whose form has no place for `counted`: so many of the spans may count twice, because their export came again. */
export const repeatedHeaders = (spans: number): Record<string, string> =>
  spans === 0 ? {} : { 'quorate-repeated': String(spans) };

export function freshnessHeaders(
  node: NodeId,
  { mode, consistency, applied, unsettled }: Freshness,
): Record<string, string> {
  return {
    'quorate-node': node,
    'quorate-mode': mode,
    'quorate-consistency': consistency,
    'quorate-applied-index': String(applied),
    ...(unsettled.length === 0 ? {} : { 'quorate-unsettled': unsettled.join(', ') }),
  };
}
