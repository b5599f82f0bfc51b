/** A stream can outlive its client's session or permissions, so it is authorized again before each read. */
import type { FastifyRequest } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import type { Authorizer } from './authorizer.ts';
import { isSameSet } from './tenant-access.ts';

/** Rejects if the client is no longer authorized, or if its tenant or service permissions have changed. */
export async function reauthorize(
  authorizer: Authorizer,
  { raw, principal, routeOptions }: FastifyRequest,
): Promise<void> {
  const { services, tenants = null } = await authorizer.authorize(raw, routeOptions.config.role);
  if (!isSameSet(services, principal.services) || !isSameSet(tenants, principal.tenants ?? null))
    throw new QuorateError('forbidden', "this client's tenant or service permissions have changed: reconnect");
}
