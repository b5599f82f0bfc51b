/**
 * `/api/v1/deletions`: what a deletion would delete, deletions, and how far they are. What to delete is in the body, because addresses end
 * up in the logs of proxies, and the condition can name a person.
 */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { anybody } from '../../config/auth-file.ts';
import { readGaps, summarizeGaps } from './gaps.ts';
import { badRequest, QuorateError } from '../../common/errors.ts';
import type { DeletablePart, DeletableTraces, DeletionResult } from '../../common/http-answers.ts';
import { limits } from '../../common/limits.ts';
import type { ApiOptions } from '../api-options.ts';
import type { Principal } from '../auth/door.ts';
import { ndjson, sendText, whenCancelled } from '../http/streaming.ts';
import { integerIn, type Parameters, textIn } from '../query/parameters.ts';
import type { Deleting } from './deleting.ts';
import { deletableParts, lastOf, orderIn, sumsOf, ticketIn, toDeleteIn } from './deletion-request.ts';

const traceIdBytes = 16;

export async function deletionRoutes(
  server: FastifyInstance,
  { clock, deleting, door }: Pick<ApiOptions, 'clock' | 'door'> & { readonly deleting: Deleting },
): Promise<void> {
  // A command sends the ids of all traces that it has shown. In JSON they would take twice the space.
  server.addContentTypeParser('application/octet-stream', { parseAs: 'buffer' }, (_request, ids, done) =>
    done(null, ids),
  );
  server.addHook('preHandler', async ({ principal, routeOptions }) => {
    if (routeOptions.config.role === 'admin') checkRights(principal);
  });

  server.post(
    '/api/v1/deletions/found',
    { config: { role: 'admin', readsSpans: true }, bodyLimit: limits.adminBodyBytesMax },
    async (request, reply) => {
      const wanted = toDeleteIn(request.body, clock.nowMs());
      const parts = deletableParts(deleting.find(wanted, request.principal, cancelledWith(reply)));
      const end = (found: DeletableTraces): DeletableTraces => {
        const sums = sumsOf(found);
        request.outcome = { traces: sums.traces, spans: sums.spans };
        return sums;
      };
      if (request.headers.accept?.includes(ndjson) !== true) return end(await lastOf(parts));
      // A mistake in the condition is answered as such, not by a broken connection.
      const first = await parts.next();
      return sendText(reply.type(ndjson), linesOf(first, parts, end));
    },
  );

  server.post<{ Querystring: Parameters }>(
    '/api/v1/deletions',
    { config: { role: 'admin' }, bodyLimit: limits.deletionTracesMax * traceIdBytes },
    async (request, reply): Promise<DeletionResult> => {
      const { body, query, principal } = request;
      const by = principal.name === anybody ? null : principal.name;
      const { gaps, ...order } =
        body instanceof Uint8Array
          ? {
              traceIds: body,
              spans: integerIn(query, 'spans') ?? 0,
              ticket: ticketIn(textIn(query, 'ticket')),
              gaps: [],
            }
          : await orderIn(body, clock.nowMs(), (wanted) => deleting.find(wanted, principal, cancelledWith(reply)));
      const traces = order.traceIds.length / traceIdBytes;
      // A node rejects an empty list. A gateway takes it as a request to complete an unfinished deletion.
      if (!Number.isInteger(traces)) throw badRequest('the body must be trace ids of 16 bytes each');
      if (order.spans < 0) throw badRequest('spans must be the number of spans in these traces, so at least 0');
      request.outcome = { traces, spans: order.spans };
      const deletion = await deleting.erase({ ...order, by }, principal);
      request.outcome = { deletion: deletion.deletion, traces, spans: order.spans };
      return { ...deletion, ...summarizeGaps([...gaps, ...readGaps(deletion)]) };
    },
  );

  // The web UI has a button for those who may. To find that out by a refusal would fill the audit.
  server.get('/api/v1/deletions/allowed', { config: { role: 'read', isAudited: false } }, async ({ raw }) => {
    try {
      checkRights(await door.enter(raw, 'admin'));
      return { allowed: true };
    } catch (error) {
      if (error instanceof QuorateError) return { allowed: false };
      throw error;
    }
  });

  const look = { config: { role: 'admin', isAudited: false } } as const;
  server.get('/api/v1/deletions', look, async ({ principal }) => ({ deletions: await deleting.all(principal) }));
  server.get<{ Params: { number: string } }>(
    '/api/v1/deletions/:number',
    look,
    async ({ params: { number }, principal }) => {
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
    },
  );
}

function checkRights({ name, services }: Principal): void {
  if (services === null) return;
  throw new QuorateError(
    'forbidden',
    `${name} may read only some services, and a trace is deleted with the spans of all: use another token`,
  );
}

function cancelledWith(reply: FastifyReply): AbortSignal {
  const ending = new AbortController();
  whenCancelled(reply, () => ending.abort(new QuorateError('unavailable', 'the client has left')));
  // Nothing is sent while the archive is read.
  reply.raw.setTimeout(0);
  return ending.signal;
}

async function* linesOf(
  first: IteratorResult<DeletablePart, void>,
  parts: AsyncGenerator<DeletablePart, void, void>,
  end: (last: DeletablePart) => DeletableTraces,
): AsyncGenerator<string, void, void> {
  let last: DeletablePart | null = null;
  for (let step = first; step.done !== true; step = await parts.next()) {
    last = step.value;
    yield `${JSON.stringify(last)}\n`;
  }
  if (last !== null) yield `${JSON.stringify(end(last))}\n`;
}
