/** For `quorate backup`: the committed log of this node, and all traces that were ever deleted. */
import type { FastifyInstance } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { encodeDeletions } from '../../store/log/deletion-list.ts';
import type { ApiOptions } from '../api-options.ts';
import type { Principal } from '../auth/door.ts';
import { sendText } from '../http/streaming.ts';
import { parseLogIndex } from '../query/parameters.ts';

export async function logRoute(server: FastifyInstance, { cluster }: ApiOptions): Promise<void> {
  server.get<{ Querystring: { after?: unknown } }>(
    '/api/v1/log',
    { config: { role: 'admin' } },
    async ({ principal, query }, reply) => {
      refuseLimited(principal);
      const { commit, piece } = await cluster.copyLog(
        query.after === undefined
          ? null
          : parseLogIndex(query.after, '`after` is not the index of a log entry: give a whole number, or leave it out'),
      );
      // The spans in it are compressed already. `identity` keeps the server from trying again.
      void reply
        .type('application/octet-stream')
        .headers({ 'content-encoding': 'identity', 'quorate-commit-index': commit, 'quorate-mode': cluster.mode.mode });
      return sendText(reply, piece);
    },
  );
  server.get<{ Querystring: { consistency?: unknown } }>(
    '/api/v1/deletions/traces',
    { config: { role: 'admin' } },
    async ({ principal, query }, reply) => {
      refuseLimited(principal);
      if (query.consistency === 'linearizable') await cluster.linearize();
      const record = encodeDeletions(await cluster.copyDeletions());
      return reply.type('application/octet-stream').send(Buffer.from(record.buffer, record.byteOffset, record.length));
    },
  );
}

function refuseLimited({ name, services }: Principal): void {
  if (services !== null)
    throw new QuorateError(
      'forbidden',
      `${name} may read only some services, and the log has the spans of all: use another token`,
    );
}
