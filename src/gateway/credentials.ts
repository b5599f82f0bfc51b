/**
 * Determines the credentials that a gateway sends to the nodes. It forwards the client's token, so that the nodes can
 * check it too and apply that client's limits. The nodes cannot see a client certificate, so if the gateway has
 * authorized such a client, it uses its own token on the client's behalf.
 */
import { type Authorizer, gatewayHeader, type Principal } from '../api/auth/authorizer.ts';
import type { UserResolver } from '../api/auth/users.ts';
import { badRequest, QuorateError } from '../common/errors.ts';

/**
 * Wraps an authorizer so that each principal carries the client's token or session. Rejects requests from other
 * gateways.
 */
export function createGatewayAuthorizer(authorizer: Authorizer, userResolver: UserResolver | null = null): Authorizer {
  return {
    authorize: (request, role) => {
      const { [gatewayHeader]: gatewayHeaderValue } = request.headers;
      // A gateway that is listed among its own members would forward requests to itself forever.
      if (gatewayHeaderValue !== undefined)
        throw badRequest(
          'a gateway cannot be a member of another gateway, or of itself: --members must list node URLs',
        );
      const result = authorizer.authorize(request, role);
      const withCredentials = (principal: Principal): Principal => {
        // A principal without an issuer did not sign in, or its session has ended.
        const session = principal.issuer === undefined ? null : userResolver?.readSession(request.headers);
        const { authorization = session == null ? undefined : `Bearer ${session}` } = request.headers;
        return authorization === undefined ? principal : { ...principal, authorization };
      };
      return result instanceof Promise ? result.then(withCredentials) : withCredentials(result);
    },
  };
}

/** `gatewayToken` is null if the gateway has no token, or if it does not authorize clients itself. */
export function getUpstreamCredentials(
  { authorization, services = null }: Pick<Principal, 'authorization'> & Partial<Pick<Principal, 'services'>>,
  gatewayToken: string | null,
): { readonly authorization?: string } {
  if (authorization !== undefined) return { authorization };
  if (gatewayToken === null) return {};
  if (services === null) return { authorization: `Bearer ${gatewayToken}` };
  throw new QuorateError(
    'forbidden',
    'a client that is restricted to specific services must use a token to read through a gateway: send "Authorization: Bearer TOKEN"',
  );
}
