/**
 * Enforces the access settings of the safety policy (docs/safety-policy.md). Every HTTP and gRPC request passes the
 * authorizer, so a new route is covered unless it is listed here. The store itself rejects exports.
 */
import { accessSettings, authenticationSettings } from '../../common/safety-policy.ts';
import { defaultTenants } from '../../common/tenants.ts';
import type { ClusterAdmin } from '../../replication/cluster-admin.ts';
import { routes } from '../v1/routes.ts';
import type { Authorizer, Principal } from './authorizer.ts';

/** The operations that do not depend on tenants, and that an operator needs in order to correct a node's flags. */
const operatorPaths: ReadonlySet<string | undefined> = new Set(
  [
    routes.getClusterStatus,
    routes.getClusterHistory,
    routes.requestStopPermit,
    routes.transferLeadership,
    routes.changeArchive,
  ].map(({ path }) => path),
);

/** Reads without tenants assume that all spans are visible, which is wrong once a cluster has had tenants. */
const withDefaultTenant = (principal: Principal): Principal =>
  principal.tenants === undefined ? { ...principal, tenants: defaultTenants } : principal;

export const withPolicyCheck = (authorizer: Authorizer, cluster: Pick<ClusterAdmin, 'policy'>): Authorizer => ({
  authorize: (request, role) => {
    const { policy } = cluster;
    // The metrics route raises the alert, and limits its own response.
    if (policy === null || role === 'open' || role === 'metrics') return authorizer.authorize(request, role);
    const error = policy.getError(operatorPaths.has(request.url) ? authenticationSettings : accessSettings);
    if (error !== null) throw error;
    const result = authorizer.authorize(request, role);
    if (role !== 'read' || !policy.record.hadTenants) return result;
    return result instanceof Promise ? result.then(withDefaultTenant) : withDefaultTenant(result);
  },
});
