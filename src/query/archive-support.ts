/** Rejects the reads that the archive cannot answer. */
import { QuorateError } from '../common/errors.ts';
import { hasOnlySpanConditions } from './language/query-rewrites.ts';
import type { TraceCondition } from './language/query.ts';

/** A `bad-request` for a read that works on the log. `service/read-sources.ts` adds the range that the log covers. */
export class ArchiveUnsupportedError extends QuorateError {
  constructor(message: string) {
    super('bad-request', message);
  }
}

export const createNoArchiveError = (): ArchiveUnsupportedError =>
  new ArchiveUnsupportedError('this node has no archive: start all nodes with --archive');

export const createArchivedSpansError = (): ArchiveUnsupportedError =>
  new ArchiveUnsupportedError(
    'a gateway with several cells cannot export the spans of their archives: send the request to a node of each cell',
  );

/** Throws for the aggregations and exports that need whole traces, because the archive has no index for joins. */
export function requireArchiveSupport(traces: TraceCondition, needsWholeTraces: boolean): void {
  if (needsWholeTraces || !hasOnlySpanConditions(traces))
    throw new ArchiveUnsupportedError(
      'with the archive, only conditions, keys and measures of single spans are supported, and not several `{...}` groups, `trace>`, `parent_service:`, `callee:`, `caller:`, `root.KEY` or `cost`: query the files with SQL instead (see `quorate archive files`)',
    );
}
