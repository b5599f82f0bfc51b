/** Token verification against an issuer's signing keys, across key rotation and provider outages. */
import { importJWK, type JWTPayload, SignJWT } from 'jose';
import type { JWK } from 'oidc-provider';
import { expect, onTestFinished, test } from 'vitest';
import { Issuer } from '../../../../src/api/auth/sign-in/issuer.ts';
import { QuorateError } from '../../../../src/common/errors.ts';
import { silentLogger as logger } from '../../../../src/common/logger.ts';
import { realClock } from '../../../../src/platform/real/clock.ts';
import { audience, IdentityProvider, generateSigningKey } from '../../../support/identity-provider.ts';

/** Starts a provider and an `Issuer` with an adjustable clock. `verify` returns the user name or the error. */
async function startIssuer(
  key: JWK,
  overrides: object = {},
): Promise<{
  readonly provider: IdentityProvider;
  readonly verify: (token: string) => Promise<string>;
  readonly advanceClock: (ms: number) => void;
  readonly signToken: (key: JWK, claims?: JWTPayload, typ?: string) => Promise<string>;
}> {
  const provider = await IdentityProvider.start({ keys: [key] });
  onTestFinished(() => provider.stop());
  let offsetMs = 0;
  const clock = { ...realClock, monotonicMs: () => realClock.monotonicMs() + offsetMs };
  const claims = { nameClaim: 'email', groupsClaim: 'groups', caFile: null, tokenFile: null, idTokens: false };
  const issuer = new Issuer(
    { issuer: provider.url, audience: [audience], ...claims, ...overrides },
    { clock, logger, isFirst: true, signIn: null, clientSecret: null, ca: null, readToken: () => null },
  );
  return {
    provider,
    advanceClock: (ms) => (offsetMs += ms),
    verify: (token) =>
      issuer.verify(token).then(
        ({ name }) => name,
        (error: unknown) => (error instanceof QuorateError ? `${error.code}: ${error.message}` : String(error)),
      ),
    signToken: async (signingKey, extraClaims = {}, typ = 'JWT') =>
      new SignJWT({ iss: provider.url, aud: audience, sub: 'collector', ...extraClaims })
        .setProtectedHeader({ alg: 'ES256', kid: String(signingKey.kid), typ })
        .setExpirationTime('1h')
        .sign(await importJWK(signingKey as never, 'ES256')),
  };
}

test('keeps accepting a cached key while the provider is down, and rejects it once the provider has withdrawn it', async () => {
  const [old, next] = [generateSigningKey(), generateSigningKey()];
  const { provider, advanceClock, verify, signToken } = await startIssuer(old);
  const token = await signToken(old);
  expect(await verify(token)).toBe('collector');

  provider.isDown = true;
  advanceClock(3_600_000);
  expect([await verify(token), await verify(token)]).toEqual(['collector', 'collector']);

  provider.isDown = false;
  provider.replaceKeys([next]);
  advanceClock(3_600_000);
  expect(await verify(token)).toContain('unauthenticated');
  expect(await verify(await signToken(next))).toBe('collector');
});

test('a token signed with a new key fails with a retryable error until the keys are refreshed', async () => {
  const [old, next] = [generateSigningKey(), generateSigningKey()];
  const { provider, advanceClock, verify, signToken } = await startIssuer(old);
  expect(await verify(await signToken(old))).toBe('collector');
  provider.replaceKeys([next]);
  const token = await signToken(next);
  expect(await verify(token)).toContain('unavailable');
  advanceClock(10_000);
  expect(await verify(token)).toBe('collector');
  advanceClock(10_000);
  expect(await verify(await signToken(generateSigningKey()))).toContain('unauthenticated');
});

test('reports an unreachable provider to all concurrent callers', async () => {
  const key = generateSigningKey();
  const { provider, verify, signToken } = await startIssuer(key);
  provider.isDown = true;
  const token = await signToken(key);
  const outcomes = await Promise.all([verify(token), verify(token), verify(token)]);
  expect(new Set(outcomes)).toEqual(new Set([expect.stringContaining('unavailable: the identity provider')]));
});

test('accepts only access tokens, unless idTokens is set for the issuer', async () => {
  const key = generateSigningKey();
  const [strict, lenient] = [await startIssuer(key), await startIssuer(key, { idTokens: true })];
  const events = { 'http://schemas.openid.net/event/backchannel-logout': {} };
  const outcomes = async ({ verify, signToken }: typeof strict): Promise<string[]> => [
    await verify(await signToken(key, { nonce: 'n' })),
    await verify(await signToken(key, { typ: 'ID' })),
    await verify(await signToken(key, { nonce: 'n' }, 'at+jwt')),
    await verify(await signToken(key, { events }, 'logout+jwt')),
  ];
  const [idTokenError, logoutTokenError] = [
    expect.stringContaining('an ID token'),
    expect.stringContaining('a logout token'),
  ];
  expect(await outcomes(strict)).toEqual([idTokenError, idTokenError, 'collector', logoutTokenError]);
  expect(await outcomes(lenient)).toEqual(['collector', 'collector', 'collector', logoutTokenError]);
  const { verify, signToken } = await startIssuer(key, { audience: [] });
  expect(await verify(await signToken(key))).toContain('has no "audience" for this issuer');
});
