/**
 * `/api/v1/cluster`: the cluster status as this node sees it, a digest for comparing replicas, and changes of
 * membership, leader and mode. Any node accepts these requests.
 */
import type { FastifyInstance } from 'fastify';
import { hideOtherTenantsRules } from '../../archive/archive-status.ts';
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { routingHeader } from '../../common/routing-history.ts';
import { retentionSettings } from '../../common/safety-policy.ts';
import { getVoterSets, isJoint } from '../../raft/configuration.ts';
import { type IndexedConfiguration, toNodeId } from '../../raft/types.ts';
import { describeBackups } from '../../service/known-backups.ts';
import type { StatusOptions } from '../api-options.ts';
import { routes } from '../v1/routes.ts';
import { createRouter, type ResponseBody } from '../v1/route.ts';
import { canSeeBackupDestinations } from './backup-routes.ts';
import { formatDisagreement } from './disagreement-status.ts';

export async function clusterRoutes(
  server: FastifyInstance,
  { archive, authorizer, cluster, clock, ingestPipeline, loopDelay, store }: StatusOptions,
): Promise<void> {
  const serve = createRouter(server, clock);
  let hasCheckedForSpans = false;
  /** A node that has caught up with an empty cluster has missed no export. */
  const formatRoutingHistory = (): string => {
    const [{ routingHistory }, { ready, replica }] = [ingestPipeline, cluster.status];
    if (!hasCheckedForSpans && ready && replica !== null && replica.applied >= replica.commit) {
      hasCheckedForSpans = true;
      if (cluster.isEmpty) routingHistory.knownFromMs = 0;
    }
    return routingHistory.format();
  };

  serve(routes.getClusterStatus, async ({ principal, request }, reply) => {
    if (request.headers[routingHeader] !== undefined) void reply.header(routingHeader, formatRoutingHistory());
    const showsDestinations = cluster.backups.items.length > 0 && (await canSeeBackupDestinations(authorizer, request));
    const { status, settings } = cluster;
    const { id, mode, clusterId, formatLevel, ready, waiting, replica, members, applicants } = status;
    const { lastHandOver: lastTransfer, retention, clockAlarm, leaderSinceMs, stalledMs, acks, lastWrite } = status;
    const { disk, logWrites, queues } = cluster.health;
    const { status: archiveStatus } = archive;
    const activeConfig = replica?.configuration;
    return {
      mode: mode.mode,
      modeEpoch: mode.epoch,
      unsettled: mode.unsettled,
      id,
      clusterId,
      formatLevel,
      ready,
      waiting,
      role: replica?.role ?? ('none' as const),
      leader: replica?.leader == null ? null : toNodeId(replica.leader),
      leaderSinceMs,
      term: replica?.term ?? 0,
      commitIndex: replica?.commit ?? 0,
      appliedIndex: replica?.applied ?? 0,
      lastIndex: replica?.last ?? 0,
      promisedIndex: replica?.lostTail?.index ?? null,
      configurationIndex: activeConfig?.index ?? null,
      joint: activeConfig !== undefined && isJoint(activeConfig.configuration),
      voterSets:
        activeConfig === undefined
          ? []
          : getVoterSets(activeConfig.configuration).map((voterSet) => voterSet.map(toNodeId)),
      stalledMs,
      acks,
      lastWrite,
      members,
      brokenLinks: status.brokenLinks,
      applicants,
      disk,
      logWrites,
      queues,
      eventLoopDelayP99Ms: Math.round(10 * loopDelay.recentP99Ms) / 10,
      lastHandOver: lastTransfer && {
        from: lastTransfer.from,
        to: lastTransfer.to,
        why: lastTransfer.why,
        term: lastTransfer.term,
        atMs: Math.round(clock.nowMs() - (clock.monotonicMs() - lastTransfer.atMs)),
      },
      retention,
      retentionPolicy: settings && {
        ...settings.retention,
        settings: retentionSettings.map((name) => ({ name, version: settings.inForce[name].version })),
      },
      disagreements: settings?.disagreements.map(formatDisagreement) ?? [],
      backups: describeBackups({ cluster, archive }, showsDestinations),
      packing: cluster.packingStatus,
      clockAlarm,
      alertRules: store.alerts.summary,
      policy: cluster.policy?.status ?? null,
      archive: archiveStatus && hideOtherTenantsRules(archiveStatus, principal.grantedTenants),
    };
  });

  serve(routes.getClusterHistory, async () => {
    const { history } = cluster;
    if (history === null) throw new QuorateError('not-ready', 'this node has not joined a cluster yet: retry later');
    return history;
  });

  serve(routes.addMember, async ({ body }) => formatMembership(await cluster.changeMembers({ kind: 'add', ...body })));

  serve(routes.removeMember, async ({ params, query: { configurationIndex: expected, force } }) =>
    formatMembership(await cluster.changeMembers({ kind: 'remove', node: params.id, replaces: null, expected, force })),
  );

  serve(routes.transferLeadership, async ({ body: successor }) => cluster.transferLeadership(successor));

  serve(routes.requestStopPermit, async ({ body }) => {
    const { id } = cluster.status;
    const permitDurationMs = limits.stopPermitMs;
    if (body.all) return { id, okToStop: true, nodes: cluster.allowAllToStop(), forMs: permitDurationMs };
    return { id, ...(await cluster.requestStop()), forMs: permitDurationMs };
  });

  serve(routes.changeMode, async ({ body }) => {
    const { mode, epoch, unsettled } = await cluster.changeMode(body);
    return { mode, modeEpoch: epoch, unsettled };
  });

  serve(routes.getDigest, async ({ query }) => cluster.computeDigest(query.index, query.deletedThrough));
}

function formatMembership({ index, configuration }: IndexedConfiguration): ResponseBody<typeof routes.addMember> {
  const { voters, learners } = configuration;
  return {
    configurationIndex: index,
    voters: voters.map(toNodeId),
    learners: learners.map(({ replica }) => toNodeId(replica)),
  };
}
