/**
 * How the nodes know the clients of a gateway. The gateway shows them the token of the client, so they check it, too, and count
 * what it sends. They cannot see the certificate of a client. If the door of the gateway lets such a client in, the gateway
 * speaks for it, with its own token.
 */
import { type Authorizer, gatewayHeader, type Principal } from '../api/auth/authorizer.ts';
import type { UserResolver } from '../api/auth/users.ts';
import { badRequest, QuorateError } from '../common/errors.ts';

/** Keeps the token or session of each client, and refuses other gateways. */
export function gatewayDoor(door: Authorizer, people: UserResolver | null = null): Authorizer {
  return {
    authorize: (request, role) => {
      const { [gatewayHeader]: fromGateway } = request.headers;
      // A gateway that is named among its own members would send requests to itself for ever.
      if (fromGateway !== undefined)
        throw badRequest(
          'this is a gateway, and a gateway names it as a member: give --members the addresses of nodes',
        );
      const entered = door.authorize(request, role);
      const shown = (principal: Principal): Principal => {
        // Somebody without a name has come in without a session, or with one that has ended.
        const session = principal.issuer === undefined ? null : people?.readSession(request.headers);
        const { authorization = session == null ? undefined : `Bearer ${session}` } = request.headers;
        return authorization === undefined ? principal : { ...principal, authorization };
      };
      return entered instanceof Promise ? entered.then(shown) : shown(entered);
    },
  };
}

/** @param own the token of this gateway; null if it has none, or no door that would check the client */
export function credentialsOf(
  { authorization, services = null }: Pick<Principal, 'authorization'> & Partial<Pick<Principal, 'services'>>,
  own: string | null,
): { readonly authorization?: string } {
  if (authorization !== undefined) return { authorization };
  if (own === null) return {};
  if (services === null) return { authorization: `Bearer ${own}` };
  throw new QuorateError(
    'forbidden',
    'this client may read only some services. Behind a gateway, it needs a token for that: send it as "Authorization: Bearer TOKEN"',
  );
}
