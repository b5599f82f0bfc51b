/** A user who was verified under an earlier configuration must be verified again. */
import { expect, test } from 'vitest';
import { UserCache } from '../../../src/api/auth/user-cache.ts';
import type { User } from '../../../src/api/auth/users.ts';
import { realClock } from '../../../src/platform/real/clock.ts';

const user: User = {
  ...{ name: 'ada', issuer: 'https://login.invalid', isFromFirstIssuer: true },
  ...{ groupsClaim: 'groups', groups: null, claims: {}, expiresAtMs: Infinity },
};

test.each<[string, (cache: UserCache) => void, boolean]>([
  ['nothing changes', () => undefined, true],
  ['the --auth file is reloaded', (cache) => cache.load([]), false],
  ['the --oidc file or the session key is reloaded', (cache) => cache.clear(), false],
])('caches a verified user only if the configuration is unchanged: %s', async (_, change, isCached) => {
  const cache = new UserCache({ readSession: () => null, resolveUser: async () => user }, realClock);
  const verification = cache.resolve('token', 'Bearer token');
  change(cache);
  await verification;
  expect(cache.get('Bearer token') !== undefined).toBe(isCached);
});
