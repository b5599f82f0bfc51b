/** Routes for `quorate backup`: this node's committed log, and the tombstones of all deleted traces. */
import type { FastifyInstance } from 'fastify';
import { encodeDeletions } from '../../store/log/deletion-list.ts';
import type { ApiOptions } from '../api-options.ts';
import { sendStream } from '../http/streaming.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';

export async function backupRoutes(server: FastifyInstance, { clock, cluster }: ApiOptions): Promise<void> {
  const serve = createRouter(server, clock);

  serve(routes.downloadLog, async ({ query }, reply) => {
    const { commit, segment: chunks } = await cluster.copyLog(query.after);
    // The spans are already compressed. `identity` disables response compression.
    void reply
      .type('application/octet-stream')
      .headers({ 'content-encoding': 'identity', 'quorate-commit-index': commit, 'quorate-mode': cluster.mode.mode });
    return sendStream(reply, chunks);
  });

  serve(routes.downloadTombstones, async ({ query }, reply) => {
    if (query.consistency === 'linearizable') await cluster.linearize();
    const record = encodeDeletions(await cluster.copyDeletions());
    return reply.type('application/octet-stream').send(Buffer.from(record.buffer, record.byteOffset, record.length));
  });
}
