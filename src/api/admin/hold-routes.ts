/** `/api/v1/cluster/holds`: legal holds, which keep traces in the archive. Any node takes these requests. */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { StatusOptions } from '../api-options.ts';
import type { Principal } from '../auth/door.ts';
import { givenIn, type Parameters, parseTraceId } from '../query/parameters.ts';
import { parseTicket } from './ticket.ts';

export type { Hold } from '../../store/log/archive-record.ts';

const path = '/api/v1/cluster/holds';

export async function holdRoutes(
  server: FastifyInstance,
  { archive, cluster, store }: Pick<StatusOptions, 'archive' | 'cluster' | 'store'>,
): Promise<void> {
  server.addHook('preValidation', async ({ principal }: FastifyRequest) => requireAllServices(principal));

  const isStored = async (traceId: string): Promise<boolean> => {
    const { trace, release } = await store.readsFor(null).read(Buffer.from(traceId, 'hex'), null);
    release();
    return trace !== null;
  };

  server.get<{ Querystring: Parameters }>(path, { config: { role: 'admin', isAudited: false } }, async ({ query }) => {
    if (query['consistency'] === 'linearizable') await cluster.linearize();
    await archive.whole();
    return { holds: archive.holds };
  });

  server.post<{ Querystring: Parameters }>(
    path,
    { config: { role: 'admin' }, bodyLimit: limits.adminBodyBytesMax },
    async ({ body, principal, query }) => {
      const { traceId, ticket } = parseHold(body);
      const seen = archive.newest;
      // A gateway sets this if another cell stores the trace.
      const allowsMissing = query['allowMissing'] === 'true';
      const isMissing = !allowsMissing && !(await isStored(traceId));
      // A missing archive is reported first, by the leader.
      const { holdsBack = false, place = null } = archive.status ?? {};
      if (isMissing && (holdsBack || place !== null))
        throw new QuorateError(
          'not-found',
          `no span of trace ${traceId} is stored: check the trace id; the trace may also have expired`,
        );
      const by = principal.name.slice(0, limits.ticketCharactersMax);
      await archive.change({ what: 'hold', traceId, ticket, by, seen }).catch((error: unknown) => {
        if (!isMissing || !(error instanceof QuorateError) || error.code !== 'conflict') throw error;
        throw new QuorateError('conflict', error.message, { details: { isStored: false } });
      });
      // Checked afterwards, because a deletion can commit between the lookup and the hold.
      if (cluster.isDeleted(Buffer.from(traceId, 'hex'))) {
        await archive.change({ what: 'release', traceId, ticket });
        throw new QuorateError('conflict', `trace ${traceId} was deleted, so it cannot be held`);
      }
      return { holds: archive.holds.filter((one) => one.traceId === traceId) };
    },
  );

  server.delete<{ Params: { traceId: string }; Querystring: Parameters }>(
    `${path}/:traceId`,
    { config: { role: 'admin' } },
    async ({ params, query }) => {
      const { traceId, ticket } = parseRelease(params.traceId, query);
      await archive.change({ what: 'release', traceId, ticket });
      return { holds: archive.holds.filter((one) => one.traceId === traceId) };
    },
  );
}

export function requireAllServices({ name, services }: Principal): void {
  if (services !== null)
    throw new QuorateError(
      'forbidden',
      `${name} may read only some services, and this request covers whole traces: use another token`,
    );
}

export function parseRelease(
  traceId: string,
  query: Parameters,
): { readonly traceId: string; readonly ticket: string | null } {
  const ticket = givenIn(query, 'ticket');
  return { traceId: parseTraceId(traceId), ticket: ticket === null ? null : parseTicket(ticket) };
}

export function parseHold(body: unknown): { readonly traceId: string; readonly ticket: string } {
  const { traceId, ticket, ...others } = (body ?? {}) as Record<string, unknown>;
  if (typeof traceId !== 'string' || typeof ticket !== 'string' || Object.keys(others).length > 0)
    throw badRequest('the body must be {"traceId": "ID", "ticket": "TICKET"}');
  return { traceId: parseTraceId(traceId), ticket: parseTicket(ticket) };
}
