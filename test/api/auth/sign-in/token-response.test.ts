/**
 * Creating a user from the provider's token response. A sign-in must fail while the UserInfo endpoint is unavailable,
 * because a revocation can depend on claims that only this endpoint returns.
 */
import * as client from 'openid-client';
import { expect, test } from 'vitest';
import type { SignInContext } from '../../../../src/api/auth/sign-in/sign-in.ts';
import { createUserFromTokens } from '../../../../src/api/auth/sign-in/token-response.ts';
import type { Claims, User } from '../../../../src/api/auth/users.ts';

function signIn(userInfoStatus: number, hasIdToken = true): Promise<User> {
  const url = 'https://login.invalid';
  const configuration = new client.Configuration({ issuer: url, userinfo_endpoint: `${url}/userinfo` }, 'quorate');
  configuration[client.customFetch] = async () => new Response(null, { status: userInfoStatus });
  const tokens = { access_token: 'token', claims: () => (hasIdToken ? { sub: 'f3b1', groups: ['sre'] } : undefined) };
  const issuer = {
    config: { nameClaim: 'email', groupsClaim: 'groups' },
    createUser: (claims: Claims) => ({ claims }),
  };
  return createUserFromTokens(
    tokens as unknown as Parameters<typeof createUserFromTokens>[0],
    configuration,
    { issuer, sessionMs: null } as unknown as SignInContext,
    0,
  );
}

test.each([429, 503])('a sign-in fails if the UserInfo endpoint returns %i', async (status) => {
  await expect(signIn(status)).rejects.toMatchObject({ code: 'unavailable' });
});

test('a response without an ID token fails the sign-in as unauthenticated, not as an internal error', async () => {
  await expect(signIn(200, false)).rejects.toMatchObject({ code: 'unauthenticated' });
});

test('a sign-in uses only the ID token if the UserInfo endpoint rejects the access token', async () => {
  expect((await signIn(401)).claims).toEqual({ sub: 'f3b1', groups: ['sre'] });
});
