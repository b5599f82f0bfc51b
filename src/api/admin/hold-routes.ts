/**
 * `/api/v1/cluster/holds`: legal holds, which keep traces in the archive. Any node accepts these requests.
 * Each request applies to one tenant, and neither changes nor reveals the holds of another.
 */
import type { FastifyInstance } from 'fastify';
import { QuorateError, toError } from '../../common/errors.ts';
import { getHoldTenant, selectTenantHolds, selectTraceHolds, toHeldTrace } from '../../store/log/hold-list.ts';
import type { StatusOptions } from '../api-options.ts';
import type { Principal } from '../auth/authorizer.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { getActorName } from '../parameters/ticket.ts';
import { requireOneTenant } from '../../common/tenants.ts';

export type { Hold } from '../../store/log/archive-record.ts';

export async function holdRoutes(
  server: FastifyInstance,
  { archive, clock, cluster, store }: Pick<StatusOptions, 'archive' | 'clock' | 'cluster' | 'store'>,
): Promise<void> {
  const serve = createRouter(server, clock);

  const isStored = async (traceId: string, { tenants }: Principal): Promise<boolean> => {
    const { trace, release } = await store
      .getScopedReadApi({ services: null, tenants })
      .read(Buffer.from(traceId, 'hex'), null, { contents: 'both' });
    release();
    return trace !== null;
  };

  /** Rejects a hold that could be enforced only by pausing retention indefinitely. */
  const requireEnforceable = async (traceId: string, tenant: string): Promise<void> => {
    const prefix = `cannot place a legal hold on trace ${traceId}`;
    const isUnprotected = await archive
      .hasUnprotectedSpans(Buffer.from(traceId, 'hex'), tenant)
      .catch((error: unknown) => {
        throw new QuorateError('unavailable', `${prefix}: ${toError(error).message}`);
      });
    if (isUnprotected)
      throw new QuorateError(
        'conflict',
        `${prefix}: some of its spans or log records were skipped by the archive or removed from it. Before they expire from the log, save the spans with \`quorate trace get --format json\`, and the log records with \`--format logs\``,
      );
  };

  serve(routes.listHolds, async ({ principal, query }) => {
    if (query.consistency === 'linearizable') await cluster.linearize();
    await archive.loadFiles();
    return { holds: selectTenantHolds(archive.holds, requireOneTenant(principal)) };
  });

  serve(routes.placeHold, async ({ body: { traceId, ticket }, principal, query }) => {
    const trace = toHeldTrace(traceId, requireOneTenant(principal));
    const seenEntryIndex = archive.latestEntryIndex;
    await archive.loadFiles();
    const isDeleted = (): boolean => cluster.isDeleted(Buffer.from(traceId, 'hex'), getHoldTenant(trace));
    // An existing hold already keeps all spans of the trace.
    if (selectTraceHolds(archive.holds, trace).length === 0 && !isDeleted())
      await requireEnforceable(traceId, getHoldTenant(trace));
    const isMissing = !query.allowMissing && !(await isStored(traceId, principal));
    // If there is no archive, let the leader report that instead of the missing trace.
    const { holdsBack: blocksRetention = false, place: archiveLocation = null } = archive.status ?? {};
    if (isMissing && (blocksRetention || archiveLocation !== null))
      throw new QuorateError(
        'not-found',
        `trace ${traceId} not found: the ID may be wrong, or the trace may have expired or been deleted`,
      );
    await archive
      .requestChange({ what: 'hold', ...trace, ticket, by: getActorName(principal), seen: seenEntryIndex })
      .catch((error: unknown) => {
        if (!isMissing || !(error instanceof QuorateError) || error.code !== 'conflict') throw error;
        throw new QuorateError('conflict', error.message, { details: { isStored: false } });
      });
    // Check for a deletion only after placing the hold, because a deletion can commit between the lookup and the hold.
    if (isDeleted()) {
      await archive.requestChange({ what: 'release', ...trace, ticket });
      throw new QuorateError('conflict', `cannot place a legal hold on trace ${traceId}: it has been deleted`);
    }
    const holds = selectTraceHolds(archive.holds, trace);
    if (!(await archive.dependsOnPreviousOwner(Buffer.from(traceId, 'hex'), getHoldTenant(trace)))) return { holds };
    // The hold stays recorded, because files start to expire as soon as the take-over completes.
    throw new QuorateError(
      'conflict',
      `the hold on trace ${traceId} was recorded, but the archive's owner can still remove its spans: run \`quorate archive take-over\``,
      { details: { isPlaced: true, holds } },
    );
  });

  serve(routes.releaseHold, async ({ query: { ticket }, params: { traceId }, principal }) => {
    const trace = toHeldTrace(traceId, requireOneTenant(principal));
    await archive.requestChange({ what: 'release', ...trace, ticket });
    return { holds: selectTraceHolds(archive.holds, trace) };
  });
}
