/** Rejects the aggregations and exports that would need whole traces from the archive, which has no index for joins. */
import { badRequest } from '../common/errors.ts';
import { hasOnlySpanConditions } from './language/query-rewrites.ts';
import type { TraceCondition } from './language/query.ts';

/** Throws `bad-request`. */
export function requireArchiveSupport(traces: TraceCondition, needsWholeTraces: boolean): void {
  if (needsWholeTraces || !hasOnlySpanConditions(traces))
    throw badRequest(
      'with the archive, only conditions, keys and measures of single spans are supported, and not several `{...}` groups, `trace>`, `root.KEY` or `cost`: query the files with SQL instead (see `quorate archive files`)',
    );
}
