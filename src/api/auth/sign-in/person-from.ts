/** Reads the name, the groups and the claims of a person from the answer of the issuer. */
import * as client from 'openid-client';
import { claimAt, type Person } from '../people.ts';
import type { SignInMeans } from './sign-in.ts';

/** Rejects if the answer has no ID token. The library has checked it. */
export async function personFrom(
  tokens: client.TokenEndpointResponse & client.TokenEndpointResponseHelpers,
  configuration: client.Configuration,
  { issuer, sessionMs }: SignInMeans,
  nowMs: number,
): Promise<Person> {
  const claims = tokens.claims();
  if (claims === undefined) throw new Error('it sent no ID token: add "openid" to "scopes" in the file of --oidc');
  const { nameClaim, groupsClaim } = issuer.config;
  const isWhole = [nameClaim, groupsClaim].every((name) => claimAt(claims, name) !== undefined);
  const hasMore = !isWhole && configuration.serverMetadata().userinfo_endpoint !== undefined;
  // Some issuers keep ID tokens short, and tell the rest only here.
  const more = hasMore
    ? await client.fetchUserInfo(configuration, tokens.access_token, claims.sub).catch(() => ({}))
    : {};
  return issuer.personFrom({ ...more, ...claims }, sessionMs === null ? undefined : nowMs + sessionMs);
}
