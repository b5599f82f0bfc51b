/**
 * Rejects HTTP requests while a node is behind the upgrade barrier (rule B5 in docs/protocol.md), so that each of them
 * names the cause. A new route is covered unless it is listed here. The store itself rejects reads and writes of spans.
 */
import type { FastifyInstance } from 'fastify';
import type { ClusterAdmin } from '../../replication/cluster-admin.ts';
import { routes } from '../v1/routes.ts';

/** The operations that an operator needs in order to get a cluster past the barrier. */
const operatorPaths: ReadonlySet<string | undefined> = new Set(
  [
    routes.getClusterStatus,
    routes.getClusterHistory,
    routes.addMember,
    routes.removeMember,
    routes.requestStopPermit,
    routes.transferLeadership,
  ].map(({ path }) => path),
);

/** The check runs after authorization, because its error names the members. */
export function checkUpgradeBarrier(server: FastifyInstance, cluster: Pick<ClusterAdmin, 'barrierError'>): void {
  server.addHook('onRequest', (request, _reply, done) => {
    const { url, config } = request.routeOptions;
    const isExempt = config.role === 'open' || config.role === 'metrics' || operatorPaths.has(url);
    done(isExempt ? undefined : (cluster.barrierError ?? undefined));
  });
}
