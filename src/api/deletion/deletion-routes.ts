/**
 * `/api/v1/deletions`: previews, performs and reports the progress of deletions. The condition is sent in the body,
 * because it can identify a person, and URLs end up in proxy logs.
 */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { anonymousName } from '../../config/auth-file.ts';
import { readGaps, summarizeGaps } from './gaps.ts';
import { badRequest, QuorateError } from '../../common/errors.ts';
import type { DeletionPreviewChunk, DeletionPreview, DeletionResult } from '../../common/api-types.ts';
import type { ApiOptions } from '../api-options.ts';
import { ndjson, sendStream, onCancel } from '../http/streaming.ts';
import type { DeletionBackend } from './deletion-backend.ts';
import { accumulateMatches, collectTotals, resolveDeletion, pickTotals } from './deletion-request.ts';
import { createRouter, checkServiceScope } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { traceIdBytes } from '../../otlp/constants.ts';

export async function deletionRoutes(
  server: FastifyInstance,
  {
    clock,
    deletionBackend,
    authorizer,
  }: Pick<ApiOptions, 'clock' | 'authorizer'> & { readonly deletionBackend: DeletionBackend },
): Promise<void> {
  // The CLI sends the IDs of all traces that it has previewed in binary, because JSON would take twice the space.
  server.addContentTypeParser('application/octet-stream', { parseAs: 'buffer' }, (_request, ids, done) =>
    done(null, ids),
  );
  const serve = createRouter(server, clock);

  serve(routes.previewDeletion, async ({ body: selection, request }, reply) => {
    const parts = accumulateMatches(deletionBackend.find(selection, request.principal, createCancelSignal(reply)));
    const finish = (preview: DeletionPreview): DeletionPreview => {
      const totals = pickTotals(preview);
      request.outcome = { traces: totals.traces, spans: totals.spans };
      return totals;
    };
    if (request.headers.accept?.includes(ndjson) !== true) return finish(await collectTotals(parts));
    // Read the first batch before responding, so that an invalid condition gets an error response instead of an aborted
    // connection.
    const first = await parts.next();
    return sendStream(reply.type(ndjson), formatLines(first, parts, finish));
  });

  serve(routes.deleteTraces, async ({ body, query, principal, request }, reply): Promise<DeletionResult> => {
    const by = principal.name === anonymousName ? null : principal.name;
    const { gaps, ...resolved } =
      body instanceof Uint8Array
        ? { traceIds: body, spans: query.spans, ticket: query.ticket, gaps: [] }
        : await resolveDeletion(body, (selection) =>
            deletionBackend.find(selection, principal, createCancelSignal(reply)),
          );
    const traces = resolved.traceIds.length / traceIdBytes;
    // A node rejects an empty list. A gateway treats it as a request to complete an unfinished deletion.
    if (!Number.isInteger(traces)) throw badRequest('the body must be trace ids of 16 bytes each');
    if (resolved.spans < 0) throw badRequest('spans must be the number of spans in these traces, so at least 0');
    request.outcome = { traces, spans: resolved.spans };
    const deletion = await deletionBackend.deleteTraces({ ...resolved, by }, principal);
    request.outcome = { deletion: deletion.deletion, traces, spans: resolved.spans };
    return { ...deletion, ...summarizeGaps([...gaps, ...readGaps(deletion)]) };
  });

  // The web UI shows its delete button only to permitted users. Probing with a rejected request would fill the audit
  // log.
  serve(routes.getDeletionPermission, async ({ request: { raw } }) => {
    try {
      const { role, requiresAllServices } = routes.deleteTraces;
      checkServiceScope(await authorizer.authorize(raw, role), requiresAllServices);
      return { allowed: true };
    } catch (error) {
      if (error instanceof QuorateError) return { allowed: false };
      throw error;
    }
  });

  serve(routes.listDeletions, async ({ principal }) => ({ deletions: await deletionBackend.list(principal) }));

  serve(routes.getDeletion, async ({ params: { number }, principal }) => {
    const [match, duplicate] = (await deletionBackend.list(principal)).filter(
      ({ deletion }) => String(deletion) === number,
    );
    if (match === undefined)
      throw new QuorateError(
        'not-found',
        `there is no deletion ${number.slice(0, 64)}: GET /api/v1/deletions lists them`,
      );
    if (duplicate === undefined) return match;
    throw new QuorateError(
      'conflict',
      `several clusters have a deletion ${number}: GET /api/v1/deletions lists them, and a node knows its own`,
    );
  });
}

function createCancelSignal(reply: FastifyReply): AbortSignal {
  const controller = new AbortController();
  onCancel(reply, () => controller.abort(new QuorateError('unavailable', 'the client has left')));
  // The connection is idle while the archive is searched.
  reply.raw.setTimeout(0);
  return controller.signal;
}

async function* formatLines(
  first: IteratorResult<DeletionPreviewChunk, void>,
  parts: AsyncGenerator<DeletionPreviewChunk, void, void>,
  finish: (last: DeletionPreviewChunk) => DeletionPreview,
): AsyncGenerator<string, void, void> {
  let last: DeletionPreviewChunk | null = null;
  for (let step = first; step.done !== true; step = await parts.next()) {
    last = step.value;
    yield `${JSON.stringify(last)}\n`;
  }
  if (last !== null) yield `${JSON.stringify(finish(last))}\n`;
}
