/**
 * Routes for `quorate backup`: this node's committed log, and the tombstones of all deleted traces.
 * Gateways download the tombstones of one tenant.
 */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { type DeletionList, encodeDeletions, selectDeletionsAfter } from '../../store/log/deletion-list.ts';
import { getDeletionTenant } from '../../store/log/tombstone-record.ts';
import type { ApiOptions } from '../api-options.ts';
import { sendStream } from '../http/streaming.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { requireOneTenant } from '../../common/tenants.ts';

export async function backupRoutes(server: FastifyInstance, { clock, cluster }: ApiOptions): Promise<void> {
  const serve = createRouter(server, clock);

  serve(routes.downloadLog, async ({ query }, reply) => {
    if (query.consistency === 'linearizable') await cluster.linearize();
    const { commit, segment: chunks } = await cluster.copyLog(query.after);
    // The spans are already compressed. `identity` disables response compression.
    void reply
      .type('application/octet-stream')
      .headers({ 'content-encoding': 'identity', 'quorate-commit-index': commit, 'quorate-mode': cluster.mode.mode });
    return sendStream(reply, chunks);
  });

  serve(routes.downloadTombstones, async ({ query }, reply) => {
    if (query.consistency === 'linearizable') await cluster.linearize();
    return sendDeletions(reply, query.after, await cluster.copyDeletions());
  });

  serve(routes.downloadTenantTombstones, async ({ query, principal }, reply) => {
    if (query.consistency === 'linearizable') await cluster.linearize();
    const tenant = requireOneTenant(principal);
    const { parts, ...header } = await cluster.copyDeletions();
    return sendDeletions(reply, query.after, {
      ...header,
      tenant,
      parts: parts.filter((part) => getDeletionTenant(part) === tenant),
    });
  });
}

function sendDeletions(reply: FastifyReply, cursor: string | null, list: DeletionList): FastifyReply {
  const encoded = encodeDeletions(selectDeletionsAfter(list, cursor));
  return reply.type('application/octet-stream').send(Buffer.from(encoded.buffer, encoded.byteOffset, encoded.length));
}
