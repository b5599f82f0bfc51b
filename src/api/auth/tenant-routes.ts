/** `GET /api/v1/tenants`: the tenants that the client may select. It never reveals any other tenant. */
import type { FastifyInstance } from 'fastify';
import { anyTenant, type TenantList, defaultTenants } from '../../common/tenants.ts';
import type { ApiOptions } from '../api-options.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import type { Principal } from './authorizer.ts';

export const describeTenants = ({
  grantedTenants = defaultTenants,
  tenants = defaultTenants,
}: Principal): TenantList => ({
  tenants: [...grantedTenants].filter((tenant) => tenant !== anyTenant).sort(),
  canSelectAny: grantedTenants.has(anyTenant),
  selected: [...tenants].sort(),
});

export async function tenantRoutes(server: FastifyInstance, { clock }: Pick<ApiOptions, 'clock'>): Promise<void> {
  createRouter(server, clock)(routes.listTenants, async ({ principal }) => describeTenants(principal));
}
