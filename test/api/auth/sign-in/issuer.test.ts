/** The keys of an issuer: it replaces them, and it may be away. */
import { importJWK, type JWTPayload, SignJWT } from 'jose';
import type { JWK } from 'oidc-provider';
import { expect, onTestFinished, test } from 'vitest';
import { Issuer } from '../../../../src/api/auth/sign-in/issuer.ts';
import { QuorateError } from '../../../../src/common/errors.ts';
import { silentLogger as logger } from '../../../../src/common/logger.ts';
import { realClock } from '../../../../src/platform/real/clock.ts';
import { audience, IdentityProvider, newKey } from '../../../support/identity-provider.ts';

/** An issuer as a node knows it, and a clock that tests can set. */
async function known(
  key: JWK,
  more: object = {},
): Promise<{
  readonly provider: IdentityProvider;
  readonly outcome: (token: string) => Promise<string>;
  readonly later: (ms: number) => void;
  readonly tokenBy: (key: JWK, claims?: JWTPayload, typ?: string) => Promise<string>;
}> {
  const provider = await IdentityProvider.start({ keys: [key] });
  onTestFinished(() => provider.stop());
  let laterMs = 0;
  const clock = { ...realClock, monotonicMs: () => realClock.monotonicMs() + laterMs };
  const claims = { nameClaim: 'email', groupsClaim: 'groups', caFile: null, tokenFile: null, idTokens: false };
  const issuer = new Issuer(
    { issuer: provider.url, audience: [audience], ...claims, ...more },
    { clock, logger, isFirst: true, signIn: null, clientSecret: null, ca: null, readToken: () => null },
  );
  return {
    provider,
    later: (ms) => (laterMs += ms),
    outcome: (token) =>
      issuer.verify(token).then(
        ({ name }) => name,
        (error: unknown) => (error instanceof QuorateError ? `${error.code}: ${error.message}` : String(error)),
      ),
    tokenBy: async (one, wanted = {}, typ = 'JWT') =>
      new SignJWT({ iss: provider.url, aud: audience, sub: 'collector', ...wanted })
        .setProtectedHeader({ alg: 'ES256', kid: String(one.kid), typ })
        .setExpirationTime('1h')
        .sign(await importJWK(one as never, 'ES256')),
  };
}

test('a key that the issuer has withdrawn ends after a silence, and one that nobody can ask for goes on', async () => {
  const [old, next] = [newKey(), newKey()];
  const { provider, later, outcome, tokenBy } = await known(old);
  const token = await tokenBy(old);
  expect(await outcome(token)).toBe('collector');

  provider.isAway = true;
  later(3_600_000);
  expect([await outcome(token), await outcome(token)]).toEqual(['collector', 'collector']);

  provider.isAway = false;
  provider.replaceKeys([next]);
  later(3_600_000);
  expect(await outcome(token)).toContain('unauthenticated');
  expect(await outcome(await tokenBy(next))).toBe('collector');
});

test('a token with a new key is to be sent again, and then counts', async () => {
  const [old, next] = [newKey(), newKey()];
  const { provider, later, outcome, tokenBy } = await known(old);
  expect(await outcome(await tokenBy(old))).toBe('collector');
  provider.replaceKeys([next]);
  const token = await tokenBy(next);
  expect(await outcome(token)).toContain('unavailable');
  later(10_000);
  expect(await outcome(token)).toBe('collector');
  later(10_000);
  expect(await outcome(await tokenBy(newKey()))).toContain('unauthenticated');
});

test('while the issuer does not answer, all who ask hear it', async () => {
  const key = newKey();
  const { provider, outcome, tokenBy } = await known(key);
  provider.isAway = true;
  const token = await tokenBy(key);
  const outcomes = await Promise.all([outcome(token), outcome(token), outcome(token)]);
  expect(new Set(outcomes)).toEqual(new Set([expect.stringContaining('unavailable: the identity provider')]));
});

test('only access tokens count, unless the issuer makes them like ID tokens', async () => {
  const key = newKey();
  const [strict, free] = [await known(key), await known(key, { idTokens: true })];
  const events = { 'http://schemas.openid.net/event/backchannel-logout': {} };
  const outcomes = async ({ outcome, tokenBy }: typeof strict): Promise<string[]> => [
    await outcome(await tokenBy(key, { nonce: 'n' })),
    await outcome(await tokenBy(key, { typ: 'ID' })),
    await outcome(await tokenBy(key, { nonce: 'n' }, 'at+jwt')),
    await outcome(await tokenBy(key, { events }, 'logout+jwt')),
  ];
  const [isId, isLogout] = [expect.stringContaining('an ID token'), expect.stringContaining('a logout token')];
  expect(await outcomes(strict)).toEqual([isId, isId, 'collector', isLogout]);
  expect(await outcomes(free)).toEqual(['collector', 'collector', 'collector', isLogout]);
  const { outcome, tokenBy } = await known(key, { audience: [] });
  expect(await outcome(await tokenBy(key))).toContain('has no "audience" for this issuer');
});
