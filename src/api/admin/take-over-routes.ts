/** The routes through which an archive passes to a restored or recovered cluster. Any node takes these requests. */
import type { FastifyInstance } from 'fastify';
import type { Archive } from '../../archive/archive.ts';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { requireAllServices } from './hold-routes.ts';

const path = '/api/v1/cluster/archive';

export function registerTakeOverRoutes(server: FastifyInstance, archive: Pick<Archive, 'status' | 'succession'>): void {
  const admin = { config: { role: 'admin' } } as const;

  server.get(`${path}/journal`, admin, async ({ principal }, reply) => {
    requireAllServices(principal);
    const journal = await archive.succession.copyJournal();
    return reply.type('application/octet-stream').send(journal);
  });

  server.get(`${path}/take-over`, admin, async ({ principal, query }) => {
    requireAllServices(principal);
    return archive.succession.preview(parseOptions(query as Record<string, unknown>));
  });

  server.post(
    `${path}/take-over`,
    { ...admin, bodyLimit: limits.adminBodyBytesMax },
    async ({ principal, body = {} }) => {
      requireAllServices(principal);
      const isObject = typeof body === 'object' && body !== null && !Array.isArray(body);
      if (!isObject || Object.keys(body).some((name) => name !== 'acceptLoss' && name !== 'inPlace'))
        throw badRequest('the body must be {}; it may also have "acceptLoss": true and "inPlace": true');
      await archive.succession.takeOver({
        ...parseOptions(body),
        by: principal.name.slice(0, limits.ticketCharactersMax),
      });
      return archive.status;
    },
  );
}

const parseOptions = (given: { readonly acceptLoss?: unknown; readonly inPlace?: unknown }) => ({
  acceptLoss: parseBoolean('acceptLoss', given.acceptLoss),
  inPlace: parseBoolean('inPlace', given.inPlace),
});

function parseBoolean(name: string, value: unknown = false): boolean {
  if (value === true || value === 'true') return true;
  if (value === false || value === 'false') return false;
  throw badRequest(`${name} must be true or false`);
}
