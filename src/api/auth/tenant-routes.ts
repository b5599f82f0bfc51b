/** `GET /api/v1/tenants`: the tenants that the client may select. It never reveals any other tenant. */
import { hash } from 'node:crypto';
import type { FastifyInstance } from 'fastify';
import { anyTenant, type TenantList, defaultTenants } from '../../common/tenants.ts';
import { anonymousName } from '../../config/auth-file.ts';
import type { ApiOptions } from '../api-options.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import type { Principal } from './authorizer.ts';

export function describeTenants(principal: Principal, hasAuthFile: boolean): TenantList {
  const { grantedTenants = defaultTenants, tenants = defaultTenants, name, issuer = null } = principal;
  const id = hash('sha256', JSON.stringify([issuer, name])).slice(0, 32);
  return {
    tenants: [...grantedTenants].filter((tenant) => tenant !== anyTenant).sort(),
    canSelectAny: grantedTenants.has(anyTenant),
    selected: [...tenants].sort(),
    ...(hasAuthFile && { client: { id, name, isAnonymous: issuer === null && name === anonymousName } }),
  };
}

export async function tenantRoutes(
  server: FastifyInstance,
  { clock, hasAuthFile = false }: Pick<ApiOptions, 'clock' | 'hasAuthFile'>,
): Promise<void> {
  createRouter(server, clock)(routes.listTenants, async ({ principal }) => describeTenants(principal, hasAuthFile));
}
