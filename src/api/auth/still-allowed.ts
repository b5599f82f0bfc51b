/** A stream can outlive the session of its client and all of its rights, so it asks the door again before each read. */
import type { FastifyRequest } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import type { Authorizer, Principal } from './door.ts';

/** Rejects once the door refuses the client of `request`, or lets it read other services than when the request came. */
export async function checkStillAllowed(
  door: Authorizer,
  { raw, principal, routeOptions }: FastifyRequest,
): Promise<void> {
  const { services } = await door.enter(raw, routeOptions.config.role);
  if (!isSame(services, principal.services))
    throw new QuorateError('forbidden', 'this client may now read other services than before: connect again');
}

const isSame = (one: Principal['services'], other: Principal['services']): boolean =>
  one === other || (one !== null && other !== null && one.symmetricDifference(other).size === 0);
