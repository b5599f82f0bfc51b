/** What a request wants to delete. */
import type { DeletionOrder } from '../../service/deletion/deletions.ts';
import { readGaps, summarizeGaps } from './gaps.ts';
import { badRequest, QuorateError } from '../../common/errors.ts';
import type {
  DeletionPreviewChunk,
  DeletionPreview,
  DeletionCoverage,
  DeletionGap,
  DeletionGapReason,
} from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import type { ToDelete } from '../../service/deletion/traces-to-delete.ts';
import { TraceIdList } from '../../service/trace-id-list.ts';
import { parseTicket } from '../admin/ticket.ts';
import { parseTraceId } from '../query/parameters.ts';
import { parseQueryText } from '../query/query-text.ts';
import { resolveSearchScope } from '../query/search-scope.ts';
import { parseOptionalTime } from '../query/time-range.ts';
import type { FoundToDelete } from './deleting.ts';

const conditionShape =
  'the body must be {"where": "CONDITION"}, for example {"where": "user.id=4711"}; it may also have "from" and "to"';
const orderShape =
  'the body must be {"traceId": "ID"}, or {"where": "CONDITION", "confirm": NUMBER} with the number of traces that match; it may also have "ticket", "from" and "to"';

/** Throws `bad-request`. */
export function parseDeletionCondition(body: unknown, nowMs: number, shape = conditionShape): ToDelete {
  const { where, from, to, ...others } = fieldsIn(body, shape);
  if (typeof where !== 'string' || Object.keys(others).length > 0) throw badRequest(shape);
  if (where.trim() === '') throw badRequest('the condition is empty, and would match every trace: say which ones');
  const parseBound = (name: string, value: unknown): bigint | null =>
    value ? parseOptionalTime(name, value, nowMs) : null;
  return resolveSearchScope(
    { q: parseQueryText(where), to: parseBound('to', to), from: parseBound('from', from) },
    nowMs,
  );
}

/** What to delete, and the gaps of the search that found it. */
export interface ResolvedOrder extends Omit<DeletionOrder, 'by'> {
  readonly gaps: readonly DeletionGap[];
}

type Find = (wanted: ToDelete) => AsyncGenerator<FoundToDelete, void, void>;

/** A tombstone applies to a trace wherever its spans are, so these gaps of a search do not affect a deletion by ID. */
const coveredByTombstone: ReadonlySet<DeletionGapReason> = new Set(['uncopied-spans', 'stale-read', 'expired']);

export interface DeletionRequest {
  /** Null for a deletion by condition. */
  readonly id: string | null;
  readonly wanted: ToDelete;
  /** The number of traces that the client expects to match. */
  readonly confirm: number | undefined;
  readonly ticket: string | null;
}

/** Throws `bad-request`. */
export function parseDeletionRequest(body: unknown, nowMs: number): DeletionRequest {
  const { traceId, confirm, ticket, ...condition } = fieldsIn(body, orderShape);
  const isOne = typeof traceId === 'string' && condition['where'] === undefined;
  if (!isOne && (traceId !== undefined || confirm === undefined)) throw badRequest(orderShape);
  if (confirm !== undefined && !Number.isSafeInteger(confirm)) throw badRequest(orderShape);
  const id = isOne ? parseTraceId(traceId) : null;
  const where = id === null ? condition : { ...condition, where: `trace:${id}` };
  const reason = parseOptionalTicket(ticket ?? null);
  return {
    id,
    wanted: parseDeletionCondition(where, nowMs, orderShape),
    confirm: confirm as number | undefined,
    ticket: reason,
  };
}

/** Finds the traces to delete. Rejects with `conflict` if their number differs from the confirmed one. */
export async function resolveDeletion(
  { id, wanted, confirm, ticket }: DeletionRequest,
  find: Find,
): Promise<ResolvedOrder> {
  const traceIds = new TraceIdList();
  const found = await lastOf(deletableParts(find(wanted), traceIds));
  // A trace that has expired from the cluster can still be in backups, which only its tombstone removes it from.
  if (id !== null && traceIds.size === 0) traceIds.add([id]);
  const coverage = summarizeGaps(readGaps(found).filter((gap) => id === null || !coveredByTombstone.has(gap.reason)));
  if (traceIds.size === 0 && found.unfinished === undefined) throw noMatchError(coverage);
  if (confirm === undefined || confirm === traceIds.size || confirm === found.unfinished?.confirm)
    return { traceIds: traceIds.bytes, spans: found.spans, ticket, gaps: coverage.gaps };
  throw new QuorateError(
    'conflict',
    `${confirm} traces were confirmed, but ${traceIds.size} match, so nothing was deleted: look at them again`,
    { details: { ...coverage } },
  );
}

/** Only a complete search may report that nothing matches: clients treat `not-found` as "already deleted". */
function noMatchError(coverage: DeletionCoverage): QuorateError {
  const details = { ...coverage };
  if (coverage.complete)
    return new QuorateError('not-found', 'no trace matches, so nothing was deleted: check the condition', { details });
  const reasons = new Set(coverage.gaps.filter((gap) => gap.mayRemainReadable).map(({ reason }) => reason));
  return new QuorateError(
    'conflict',
    `nothing was deleted, but matching traces may exist because the search was incomplete (${[...reasons].join(', ')}): see "gaps"`,
    { details },
  );
}

export function parseOptionalTicket(value: unknown): string | null {
  if (value === null) return null;
  if (typeof value === 'string') return parseTicket(value);
  throw badRequest('ticket must be a text, for example "DSR-812"');
}

function fieldsIn(body: unknown, shape: string): Record<string, unknown> {
  if (typeof body === 'object' && body !== null && !Array.isArray(body)) return body as Record<string, unknown>;
  throw badRequest(shape);
}

/** Adds up what is found. `traceIds` gets the ids. */
export async function* deletableParts(
  found: AsyncGenerator<FoundToDelete, void, void>,
  traceIds: TraceIdList | null = null,
): AsyncGenerator<DeletionPreviewChunk, void, void> {
  let [traces, spans, matching] = [0, 0, 0];
  for await (const part of found) {
    traceIds?.add(part.traceIds);
    traces += part.traceIds.length;
    spans += part.spans;
    matching += part.matching;
    const searchedTo = part.searchedToNs === null ? null : String(part.searchedToNs);
    yield { traceIds: part.traceIds, ...sumsOf({ ...part, traces, spans, matching }), searchedTo };
    if (traces > limits.deletionTracesMax)
      throw new QuorateError(
        'too-large',
        `more than ${limits.deletionTracesMax} traces match: delete them in several parts, by "from" and "to"`,
        { limit: 'deletionTracesMax' },
      );
  }
}

/** The sums of all. */
export async function lastOf(parts: AsyncGenerator<DeletionPreviewChunk, void, void>): Promise<DeletionPreview> {
  let last: DeletionPreview = { traces: 0, spans: 0, matching: 0, uncopied: [] };
  for await (const part of parts) last = sumsOf(part);
  return last;
}

export function sumsOf(found: DeletionPreview): DeletionPreview {
  const { traces, spans, matching, uncopied, unfinished } = found;
  return { traces, spans, matching, uncopied, ...(unfinished && { unfinished }), ...summarizeGaps(readGaps(found)) };
}
