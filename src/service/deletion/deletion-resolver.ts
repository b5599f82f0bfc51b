/** Resolves a deletion request to trace IDs, and checks them against the count that the client confirmed. */
import type { DeletionCommand } from './deletions.ts';
import { summarizeGaps } from '../../common/deletion-preview.ts';
import { QuorateError } from '../../common/errors.ts';
import type {
  DeletionPreviewChunk,
  DeletionPreview,
  DeletionCoverage,
  DeletionGap,
  DeletionGapReason,
} from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import type { DeletionCriteria } from './traces-to-delete.ts';
import { TraceIdList } from '../trace-id-list.ts';
import type { DeletionMatches } from './deletion-backend.ts';

/** The traces to delete, and the gaps of the search that found them. */
export interface ResolvedDeletion extends Omit<DeletionCommand, 'by' | 'tenant'> {
  readonly gaps: readonly DeletionGap[];
  /** For a deletion by ID, whether the trace has spans or log records. */
  readonly found?: boolean;
}

type FindMatches = (selection: DeletionCriteria) => AsyncGenerator<DeletionMatches, void, void>;

/** These gaps do not affect a deletion by ID, because a tombstone applies wherever the trace's spans are stored. */
export const gapsCoveredByTombstone: ReadonlySet<DeletionGapReason> = new Set([
  'uncopied-spans',
  'stale-read',
  'expired',
  'backup-not-searched',
]);

export interface DeletionRequest {
  /** Null for a deletion by condition. */
  readonly traceId: string | null;
  readonly selection: DeletionCriteria;
  /** The number of traces that the client expects to match. */
  readonly confirmedCount: number | undefined;
  readonly ticket: string | null;
}

/** Finds the traces to delete. Rejects with `conflict` if their number differs from the confirmed one. */
export async function resolveDeletion(
  { traceId, selection, confirmedCount, ticket }: DeletionRequest,
  find: FindMatches,
): Promise<ResolvedDeletion> {
  const traceIds = new TraceIdList();
  const totals = await collectTotals(accumulateMatches(find(selection), traceIds));
  const foundField = traceId === null ? {} : { found: traceIds.size > 0 };
  // A trace that has expired from the cluster can still exist in backups, from which only a tombstone removes it.
  if (traceId !== null && traceIds.size === 0) traceIds.add([traceId]);
  const coverage = {
    ...(totals.tenants && { tenants: totals.tenants }),
    ...summarizeGaps(totals.gaps.filter((gap) => traceId === null || !gapsCoveredByTombstone.has(gap.reason))),
  };
  if (traceIds.size === 0 && totals.unfinished === undefined) throw createNoMatchError(coverage);
  if (confirmedCount === undefined || confirmedCount === traceIds.size || confirmedCount === totals.unfinished?.confirm)
    return { traceIds: traceIds.bytes, spans: totals.spans, ticket, gaps: coverage.gaps, ...foundField };
  throw new QuorateError(
    'conflict',
    `nothing was deleted because the number of matching traces is ${traceIds.size}, not the confirmed ${confirmedCount}: preview the deletion again`,
    { details: { ...coverage } },
  );
}

/** Only a complete search may report that nothing matches: clients treat `not-found` as "already deleted". */
function createNoMatchError(coverage: DeletionCoverage): QuorateError {
  const details = { ...coverage };
  if (coverage.complete)
    return new QuorateError('not-found', 'no trace matches, so nothing was deleted: check the condition', { details });
  const reasons = new Set(coverage.gaps.filter((gap) => gap.mayRemainReadable).map(({ reason }) => reason));
  return new QuorateError(
    'conflict',
    `nothing was deleted, but the search was incomplete (${[...reasons].join(', ')}) and may have missed matching traces: see "gaps"`,
    { details },
  );
}

/** Yields each batch with the running totals, and adds its trace IDs to `traceIds`. */
export async function* accumulateMatches(
  batches: AsyncGenerator<DeletionMatches, void, void>,
  traceIds: TraceIdList | null = null,
): AsyncGenerator<DeletionPreviewChunk, void, void> {
  let [traceCount, spanCount, matchingSpanCount] = [0, 0, 0];
  for await (const batch of batches) {
    traceIds?.add(batch.traceIds);
    traceCount += batch.traceIds.length;
    spanCount += batch.spans;
    matchingSpanCount += batch.matching;
    const searchedTo = batch.searchedToNs === null ? null : String(batch.searchedToNs);
    yield {
      traceIds: batch.traceIds,
      ...pickTotals({ ...batch, traces: traceCount, spans: spanCount, matching: matchingSpanCount }),
      searchedTo,
    };
    if (traceCount > limits.deletionTracesMax)
      throw new QuorateError(
        'too-large',
        `more than ${limits.deletionTracesMax} traces match: use "from" and "to" to delete them in batches`,
        { limit: 'deletionTracesMax' },
      );
  }
}

/** Consumes all batches, and returns the final totals. */
export async function collectTotals(
  batches: AsyncGenerator<DeletionPreviewChunk, void, void>,
): Promise<DeletionPreview> {
  let totals: DeletionPreview = { traces: 0, spans: 0, matching: 0, uncopied: [], gaps: [] };
  for await (const batch of batches) totals = pickTotals(batch);
  return totals;
}

export function pickTotals(preview: DeletionPreview): DeletionPreview {
  const { traces, spans, matching, uncopied, unfinished, tenants } = preview;
  return {
    traces,
    spans,
    matching,
    uncopied,
    ...(tenants && { tenants }),
    ...(unfinished && { unfinished }),
    ...summarizeGaps(preview.gaps),
  };
}
