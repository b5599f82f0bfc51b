/** Extracts a user's name, groups and claims from an issuer's token response. */
import * as client from 'openid-client';
import { getClaim, type User } from '../users.ts';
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
    throw new Error('the provider returned no ID token: add "openid" to "scopes" in the --oidc file');
  const { nameClaim, groupsClaim } = issuer.config;
  const hasAllClaims = [nameClaim, groupsClaim].every((name) => getClaim(claims, name) !== undefined);
  const needsUserInfo = !hasAllClaims && configuration.serverMetadata().userinfo_endpoint !== undefined;
  // Some issuers keep ID tokens small, and return the remaining claims only from the UserInfo endpoint.
  const userInfo = needsUserInfo
    ? await client.fetchUserInfo(configuration, tokens.access_token, claims.sub).catch(() => ({}))
    : {};
  return issuer.createUser({ ...userInfo, ...claims }, sessionMs === null ? undefined : nowMs + sessionMs);
}
