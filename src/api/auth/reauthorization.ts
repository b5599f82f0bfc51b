/** A stream can outlive its client's session or permissions, so it is authorized again before each read. */
import type { FastifyRequest } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import type { Authorizer, Principal } from './authorizer.ts';

/**
 * Rejects if the client is no longer authorized, or if the services that it may read have changed since the request
 * arrived.
 */
export async function reauthorize(
  authorizer: Authorizer,
  { raw, principal, routeOptions }: FastifyRequest,
): Promise<void> {
  const { services } = await authorizer.authorize(raw, routeOptions.config.role);
  if (!hasSameServices(services, principal.services))
    throw new QuorateError('forbidden', 'the set of services that this client may read has changed: reconnect');
}

const hasSameServices = (a: Principal['services'], b: Principal['services']): boolean =>
  a === b || (a !== null && b !== null && a.symmetricDifference(b).size === 0);
