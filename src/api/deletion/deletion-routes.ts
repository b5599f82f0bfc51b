/**
 * `/api/v1/deletions`: what a deletion would delete, deletions, and how far they are. What to delete is in the body, because addresses end
 * up in the logs of proxies, and the condition can name a person.
 */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { anonymousName } from '../../config/auth-file.ts';
import { readGaps, summarizeGaps } from './gaps.ts';
import { badRequest, QuorateError } from '../../common/errors.ts';
import type { DeletionPreviewChunk, DeletionPreview, DeletionResult } from '../../common/api-types.ts';
import type { ApiOptions } from '../api-options.ts';
import { ndjson, sendStream, onCancel } from '../http/streaming.ts';
import type { Deleting } from './deleting.ts';
import { deletableParts, lastOf, resolveDeletion, sumsOf } from './deletion-request.ts';
import { createRouter, checkServiceScope } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { traceIdBytes } from '../../otlp/constants.ts';

export async function deletionRoutes(
  server: FastifyInstance,
  { clock, deleting, authorizer }: Pick<ApiOptions, 'clock' | 'authorizer'> & { readonly deleting: Deleting },
): Promise<void> {
  // A command sends the ids of all traces that it has shown. In JSON they would take twice the space.
  server.addContentTypeParser('application/octet-stream', { parseAs: 'buffer' }, (_request, ids, done) =>
    done(null, ids),
  );
  const serve = createRouter(server, clock);

  serve(routes.previewDeletion, async ({ body: wanted, request }, reply) => {
    const parts = deletableParts(deleting.find(wanted, request.principal, cancelledWith(reply)));
    const end = (found: DeletionPreview): DeletionPreview => {
      const sums = sumsOf(found);
      request.outcome = { traces: sums.traces, spans: sums.spans };
      return sums;
    };
    if (request.headers.accept?.includes(ndjson) !== true) return end(await lastOf(parts));
    // A mistake in the condition is answered as such, not by a broken connection.
    const first = await parts.next();
    return sendStream(reply.type(ndjson), linesOf(first, parts, end));
  });

  serve(routes.deleteTraces, async ({ body, query, principal, request }, reply): Promise<DeletionResult> => {
    const by = principal.name === anonymousName ? null : principal.name;
    const { gaps, ...order } =
      body instanceof Uint8Array
        ? { traceIds: body, spans: query.spans, ticket: query.ticket, gaps: [] }
        : await resolveDeletion(body, (wanted) => deleting.find(wanted, principal, cancelledWith(reply)));
    const traces = order.traceIds.length / traceIdBytes;
    // A node rejects an empty list. A gateway takes it as a request to complete an unfinished deletion.
    if (!Number.isInteger(traces)) throw badRequest('the body must be trace ids of 16 bytes each');
    if (order.spans < 0) throw badRequest('spans must be the number of spans in these traces, so at least 0');
    request.outcome = { traces, spans: order.spans };
    const deletion = await deleting.erase({ ...order, by }, principal);
    request.outcome = { deletion: deletion.deletion, traces, spans: order.spans };
    return { ...deletion, ...summarizeGaps([...gaps, ...readGaps(deletion)]) };
  });

  // The web UI has a button for those who may. To find that out by a refusal would fill the audit.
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

  serve(routes.listDeletions, async ({ principal }) => ({ deletions: await deleting.all(principal) }));

  serve(routes.getDeletion, async ({ params: { number }, principal }) => {
    const [found, other] = (await deleting.all(principal)).filter(({ deletion }) => String(deletion) === number);
    if (found === undefined)
      throw new QuorateError(
        'not-found',
        `there is no deletion ${number.slice(0, 64)}: GET /api/v1/deletions lists them`,
      );
    if (other === undefined) return found;
    throw new QuorateError(
      'conflict',
      `several clusters have a deletion ${number}: GET /api/v1/deletions lists them, and a node knows its own`,
    );
  });
}

function cancelledWith(reply: FastifyReply): AbortSignal {
  const ending = new AbortController();
  onCancel(reply, () => ending.abort(new QuorateError('unavailable', 'the client has left')));
  // Nothing is sent while the archive is read.
  reply.raw.setTimeout(0);
  return ending.signal;
}

async function* linesOf(
  first: IteratorResult<DeletionPreviewChunk, void>,
  parts: AsyncGenerator<DeletionPreviewChunk, void, void>,
  end: (last: DeletionPreviewChunk) => DeletionPreview,
): AsyncGenerator<string, void, void> {
  let last: DeletionPreviewChunk | null = null;
  for (let step = first; step.done !== true; step = await parts.next()) {
    last = step.value;
    yield `${JSON.stringify(last)}\n`;
  }
  if (last !== null) yield `${JSON.stringify(end(last))}\n`;
}
