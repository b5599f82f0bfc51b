/**
 * `/api/v1/deletions`: previews, performs and reports the progress of deletions. The condition is sent in the body,
 * because it can identify a person, and URLs end up in proxy logs.
 */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { anonymousName } from '../../config/auth-file.ts';
import { summarizeGaps } from '../../common/deletion-preview.ts';
import { badRequest, QuorateError } from '../../common/errors.ts';
import type { DeletionPreviewChunk, DeletionPreview, DeletionResult } from '../../common/api-types.ts';
import type { ApiOptions } from '../api-options.ts';
import { ndjsonContentType, sendStream, onCancel } from '../http/streaming.ts';
import type { DeletionBackend } from '../../service/deletion/deletion-backend.ts';
import { canAccessRoute, createRouter, type QueryParameters } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { canSeeBackupDestinations } from '../admin/backup-routes.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import {
  accumulateMatches,
  collectTotals,
  type ResolvedDeletion,
  resolveDeletion,
  pickTotals,
} from '../../service/deletion/deletion-resolver.ts';
import type { DeletionCriteria } from '../../service/deletion/traces-to-delete.ts';
import type { Principal } from '../auth/authorizer.ts';
import type { WrittenCriteria } from '../parameters/deletion-request.ts';
import { rejectDoubtfulCondition } from './doubtful-conditions.ts';

export async function deletionRoutes(
  server: FastifyInstance,
  {
    clock,
    deletionBackend,
    authorizer,
  }: Pick<ApiOptions, 'clock' | 'authorizer'> & { readonly deletionBackend: DeletionBackend<Principal> },
): Promise<void> {
  // The CLI sends the IDs of the previewed traces as a binary body, because JSON would be twice as large.
  server.addContentTypeParser('application/octet-stream', { parseAs: 'buffer' }, (_request, ids, done) =>
    done(null, ids),
  );
  const serve = createRouter(server, clock);
  const getClient = async (request: FastifyRequest): Promise<Principal> => ({
    ...request.principal,
    seesBackupDestinations: await canSeeBackupDestinations(authorizer, request),
  });

  serve(routes.previewDeletion, async ({ body, query, request }, reply) => {
    const selection = applyOptions(body, query);
    const batches = accumulateMatches(deletionBackend.find(selection, request.principal, createCancelSignal(reply)));
    const recordTotals = (preview: DeletionPreview): DeletionPreview => {
      const totals = pickTotals(preview);
      request.outcome = { traces: totals.traces, spans: totals.spans };
      return totals;
    };
    if (request.headers.accept?.includes(ndjsonContentType) !== true) return recordTotals(await collectTotals(batches));
    // Read the first batch before responding, so that an invalid condition gets an error response instead of an aborted
    // connection.
    const firstResult = await batches.next();
    return sendStream(reply.type(ndjsonContentType), formatLines(firstResult, batches, recordTotals));
  });

  serve(routes.deleteTraces, async ({ body, query, request }, reply): Promise<DeletionResult> => {
    const principal = await getClient(request);
    const actor = principal.name === anonymousName ? null : principal.name;
    const { gaps, found, ...resolvedDeletion }: ResolvedDeletion =
      body instanceof Uint8Array
        ? { traceIds: body, spans: query.spans, ticket: query.ticket, gaps: [] }
        : await resolveDeletion({ ...body, selection: applyOptions(body.selection, query) }, (selection) =>
            deletionBackend.find(selection, principal, createCancelSignal(reply)),
          );
    const traceCount = resolvedDeletion.traceIds.length / traceIdBytes;
    // A node rejects an empty list. A gateway treats it as a request to complete an unfinished deletion.
    if (!Number.isInteger(traceCount)) throw badRequest('the body must be a sequence of 16-byte trace IDs');
    if (resolvedDeletion.spans < 0) throw badRequest(`spans must not be negative, got ${resolvedDeletion.spans}`);
    request.outcome = { traces: traceCount, spans: resolvedDeletion.spans };
    const deletion = await deletionBackend.deleteTraces({ ...resolvedDeletion, by: actor }, principal);
    request.outcome = { deletion: deletion.deletion, traces: traceCount, spans: resolvedDeletion.spans };
    return {
      ...deletion,
      ...(found !== undefined && { found }),
      ...summarizeGaps([...gaps, ...deletion.gaps]),
    };
  });

  // The web UI calls this route to decide whether to show its delete button. Probing with a real deletion request would
  // fill the audit log with rejections.
  serve(routes.getDeletionPermission, async ({ request }) => ({
    allowed: await canAccessRoute(authorizer, request, routes.deleteTraces),
  }));

  serve(routes.listStoredTenants, ({ principal }, reply) =>
    deletionBackend.listTenants(principal, createCancelSignal(reply)),
  );

  serve(routes.listDeletions, async ({ request }) => ({
    deletions: await deletionBackend.list(await getClient(request)),
  }));

  serve(routes.getDeletion, async ({ params: { number: deletionNumber }, request }) => {
    const [match, duplicate] = (await deletionBackend.list(await getClient(request))).filter(
      ({ deletion }) => String(deletion) === deletionNumber,
    );
    if (match === undefined)
      throw new QuorateError(
        'not-found',
        `deletion ${deletionNumber.slice(0, 64)} not found: list deletions with GET /api/v1/deletions`,
      );
    if (duplicate === undefined) return match;
    throw new QuorateError(
      'conflict',
      `deletion ${deletionNumber} exists in more than one cell: list deletions with GET /api/v1/deletions, or query a node directly`,
    );
  });
}

/** Throws `bad-request` if the condition is doubtful. */
function applyOptions(
  { where, ...criteria }: WrittenCriteria,
  { logSources, verbatim }: QueryParameters<typeof routes.previewDeletion>,
): DeletionCriteria {
  if (!verbatim) rejectDoubtfulCondition(where);
  return { ...criteria, includesLogSources: logSources };
}

function createCancelSignal(reply: FastifyReply): AbortSignal {
  const controller = new AbortController();
  onCancel(reply, () => controller.abort(new QuorateError('unavailable', 'the client disconnected')));
  // The connection is idle while the archive is searched.
  reply.raw.setTimeout(0);
  return controller.signal;
}

async function* formatLines(
  firstResult: IteratorResult<DeletionPreviewChunk, void>,
  batches: AsyncGenerator<DeletionPreviewChunk, void, void>,
  recordTotals: (lastBatch: DeletionPreviewChunk) => DeletionPreview,
): AsyncGenerator<string, void, void> {
  let lastBatch: DeletionPreviewChunk | null = null;
  for (let result = firstResult; result.done !== true; result = await batches.next()) {
    lastBatch = result.value;
    yield `${JSON.stringify(lastBatch)}\n`;
  }
  if (lastBatch !== null) yield `${JSON.stringify(recordTotals(lastBatch))}\n`;
}
