/** `/api/v1/cluster/holds`: legal holds, which keep traces in the archive. Any node accepts these requests. */
import type { FastifyInstance } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { StatusOptions } from '../api-options.ts';
import { requireOneTenant } from '../auth/tenant-access.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';

export type { Hold } from '../../store/log/archive-record.ts';

export async function holdRoutes(
  server: FastifyInstance,
  { archive, clock, cluster, store }: Pick<StatusOptions, 'archive' | 'clock' | 'cluster' | 'store'>,
): Promise<void> {
  const serve = createRouter(server, clock);

  const isStored = async (traceId: string): Promise<boolean> => {
    const { trace, release } = await store
      .getScopedReadApi({ services: null })
      .read(Buffer.from(traceId, 'hex'), null, { contents: 'both' });
    release();
    return trace !== null;
  };

  serve(routes.listHolds, async ({ query }) => {
    if (query.consistency === 'linearizable') await cluster.linearize();
    await archive.loadFiles();
    return { holds: archive.holds };
  });

  serve(routes.placeHold, async ({ body: { traceId, ticket }, principal, query }) => {
    const seenEntryIndex = archive.latestEntryIndex;
    const isMissing = !query.allowMissing && !(await isStored(traceId));
    // If there is no archive, let the leader report that instead of the missing trace.
    const { holdsBack: blocksRetention = false, place: archiveLocation = null } = archive.status ?? {};
    if (isMissing && (blocksRetention || archiveLocation !== null))
      throw new QuorateError(
        'not-found',
        `trace ${traceId} not found: the ID may be wrong, or the trace may have expired or been deleted`,
      );
    const actor = principal.name.slice(0, limits.ticketCharactersMax);
    await archive
      .requestChange({ what: 'hold', traceId, ticket, by: actor, seen: seenEntryIndex })
      .catch((error: unknown) => {
        if (!isMissing || !(error instanceof QuorateError) || error.code !== 'conflict') throw error;
        throw new QuorateError('conflict', error.message, { details: { isStored: false } });
      });
    // Check for a deletion only after placing the hold, because a deletion can commit between the lookup and the hold.
    if (cluster.isDeleted(Buffer.from(traceId, 'hex'), requireOneTenant(principal))) {
      await archive.requestChange({ what: 'release', traceId, ticket });
      throw new QuorateError('conflict', `cannot place a legal hold on trace ${traceId}: it has been deleted`);
    }
    return { holds: archive.holds.filter((hold) => hold.traceId === traceId) };
  });

  serve(routes.releaseHold, async ({ query: { ticket }, params: { traceId } }) => {
    await archive.requestChange({ what: 'release', traceId, ticket });
    return { holds: archive.holds.filter((hold) => hold.traceId === traceId) };
  });
}
