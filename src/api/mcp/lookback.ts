/** The time ranges of the MCP tools that end now. */
import { badRequest } from '../../common/errors.ts';
import { hourMs, nsPerMs } from '../../common/units.ts';
import { formatQueryDuration } from '../../query/language/format-value.ts';
import type { Query } from '../../query/language/query.ts';
import { parseQueryParameter } from '../parameters/query-parameter.ts';

/** Parses the argument `last`, and returns milliseconds. Throws `bad-request`. */
export function parseLast(text: string): number {
  // The query parser would accept further conditions, which would then have no effect.
  const { lastMs = null } = /^[\w.µ]+$/.test(text.trim()) ? parseQueryParameter(`last:${text.trim()}`) : {};
  if (lastMs === null) throw badRequest('last must be a duration such as 15m, 1h or 7d.');
  return lastMs;
}

/** For example, `the last 1h`. */
export const describeLookback = ({ lastMs }: Pick<Query, 'lastMs'>): string =>
  `the last ${formatQueryDuration(BigInt(lastMs ?? hourMs) * nsPerMs)}`;
