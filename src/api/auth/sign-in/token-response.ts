/** Extracts a user's name, groups and claims from an issuer's token response. */
import * as client from 'openid-client';
import { QuorateError, toError } from '../../../common/errors.ts';
import { getClaim, type User } from '../users.ts';
import { describeProviderError } from './provider-errors.ts';
import type { SignInContext } from './sign-in.ts';

/** Rejects if the response has no ID token. openid-client has already validated that token. */
export async function createUserFromTokens(
  tokens: client.TokenEndpointResponse & client.TokenEndpointResponseHelpers,
  configuration: client.Configuration,
  { issuer, sessionMs }: SignInContext,
  nowMs: number,
): Promise<User> {
  const claims = tokens.claims();
  if (claims === undefined)
    throw new QuorateError(
      'unauthenticated',
      'the provider returned no ID token: add "openid" to "scopes" in the --oidc file',
    );
  const { nameClaim, groupsClaim } = issuer.config;
  const hasAllClaims = [nameClaim, groupsClaim].every((name) => getClaim(claims, name) !== undefined);
  const needsUserInfo = !hasAllClaims && configuration.serverMetadata().userinfo_endpoint !== undefined;
  // Some issuers keep ID tokens small, and return the remaining claims only from the UserInfo endpoint.
  const userInfo = needsUserInfo
    ? await client.fetchUserInfo(configuration, tokens.access_token, claims.sub).catch(handleUserInfoError)
    : {};
  return issuer.createUser({ ...userInfo, ...claims }, sessionMs === null ? undefined : nowMs + sessionMs);
}

/**
 * Returns no claims if the endpoint rejects the request, as it always does for an access token with another audience.
 * Otherwise throws `unavailable`: without the claims, a rule that revokes the user's access might not match.
 */
function handleUserInfoError(error: unknown): object {
  const response = error instanceof client.WWWAuthenticateChallengeError ? error.response : toError(error).cause;
  // With a proxy or `caFile`, the response comes from undici, and is not an instance of the global `Response`.
  const { status } = (response ?? {}) as { readonly status?: unknown };
  if (typeof status === 'number' && status < 500 && status !== 408 && status !== 429) return {};
  throw new QuorateError(
    'unavailable',
    `the UserInfo request to the identity provider failed (${describeProviderError(error)}): sign in again later`,
  );
}
