/**
 * Routes for `quorate backup`: this node's committed log, the tombstones of all deleted traces, and the list of
 * known backups. Gateways download the tombstones of one tenant.
 */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { describeBackups } from '../../service/known-backups.ts';
import { encodeMarkerSnapshot } from '../../store/index/marker-snapshot.ts';
import { type DeletionList, encodeDeletions, selectDeletionsAfter } from '../../store/log/deletion-list.ts';
import { getDeletionTenant } from '../../store/log/tombstone-record.ts';
import type { ApiOptions } from '../api-options.ts';
import { type Authorizer, gatewayHeader } from '../auth/authorizer.ts';
import { sendStream } from '../http/streaming.ts';
import { canAccessRoute, createRouter, type ResponseBody } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { requireOneTenant } from '../../common/tenants.ts';

export async function backupRoutes(server: FastifyInstance, { archive, clock, cluster }: ApiOptions): Promise<void> {
  const serve = createRouter(server, clock);
  const listBackups = (): ResponseBody<typeof routes.listBackups> => ({
    isSupported: true,
    backups: describeBackups({ cluster, archive }, true),
  });

  serve(routes.listBackups, async () => listBackups());

  serve(routes.reportBackup, async ({ body: { hasNewData, ...report } }) => {
    await cluster.backups.change({ what: 'report', report, hasNewData });
    return listBackups();
  });

  serve(routes.forgetBackup, async ({ params: { id }, query: { destination } }) => {
    await cluster.linearize();
    if (
      !cluster.backups.items.some(
        (backup) => backup.id === id && backup.destination === (destination ?? backup.destination),
      )
    )
      throw new QuorateError('not-found', `backup ${id.slice(0, 64)} not found: list backups with GET /api/v1/backups`);
    await cluster.backups.change({ what: 'forget', id, destination });
    return listBackups();
  });

  serve(routes.downloadExpiryMarkers, async (_, reply) =>
    reply.type('application/octet-stream').send(encodeMarkerSnapshot(await cluster.copyExpiryMarkers())),
  );

  serve(routes.downloadLog, async ({ query }, reply) => {
    if (query.consistency === 'linearizable') await cluster.linearize();
    const { commit, segment: chunks } = await cluster.copyLog(query.after, query.formatLevel);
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

/** A gateway may send its own token on behalf of a restricted client, so its clients must use `listBackups` instead. */
export const canSeeBackupDestinations = async (authorizer: Authorizer, request: FastifyRequest): Promise<boolean> =>
  request.headers[gatewayHeader] === undefined && canAccessRoute(authorizer, request, routes.listBackups);
