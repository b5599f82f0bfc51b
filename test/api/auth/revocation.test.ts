/**
 * Revocations and unverified email addresses fail closed, both for bearer tokens and for the claims stored in a
 * session. A revocation is an entry with an empty list of roles under `people` in the `--auth` file.
 */
import { describe, expect, test } from 'vitest';
import {
  type Claims,
  type User,
  computePermissions,
  trimUserForSession,
  explainMissingRole,
} from '../../../src/api/auth/users.ts';
import { Issuer } from '../../../src/api/auth/sign-in/issuer.ts';
import { parseUserRules } from '../../../src/config/user-rules.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { realClock } from '../../../src/platform/real/clock.ts';

const email = 'ada@example.com';
const groupGrant = { group: 'sre', roles: ['admin'] };

function createUser(claims: Claims, nameClaim = 'email'): User {
  const issuer = new Issuer(
    {
      issuer: 'https://login.example',
      audience: [],
      nameClaim,
      groupsClaim: 'groups',
      caFile: null,
      tokenFile: null,
      idTokens: false,
    },
    {
      clock: realClock,
      logger: silentLogger,
      isFirst: true,
      signIn: null,
      clientSecret: null,
      ca: null,
      readToken: () => null,
    },
  );
  return issuer.createUser({ sub: 'f3b1', groups: ['sre'], ...claims });
}

describe.each([
  { credential: 'a bearer token', toEffectiveUser: (user: User) => user },
  // The session was created while the group grant was the only entry in the file.
  { credential: 'a session', toEffectiveUser: (user: User) => trimUserForSession(user, parseUserRules([groupGrant])) },
])('with $credential', ({ toEffectiveUser }) => {
  const listRoles = (user: User, entries: readonly object[]): string[] => [
    ...computePermissions(toEffectiveUser(user), parseUserRules(entries)).roles,
  ];

  test.each([
    { claims: { email }, revoked: { person: email } },
    { claims: { email: 'Ada@Example.com' }, revoked: { person: email } },
    { claims: { email }, revoked: { person: ' ADA@example.com' } },
    { claims: { email: 'zoe\u0308@example.com' }, revoked: { person: 'zo\u00eb@example.com' } },
    { claims: { email, email_verified: false }, revoked: { person: email } },
    { claims: { email, email_verified: 'false' }, revoked: { person: email } },
    { claims: { email }, revoked: { person: 'f3b1' } },
    { claims: { email, oid: '0A-1B' }, revoked: { person: '0a-1b' } },
    { claims: { preferred_username: email }, revoked: { person: email } },
    { claims: { upn: email }, revoked: { person: email } },
    { claims: { email, nickname: 'ada' }, nameClaim: 'nickname', revoked: { person: email } },
    { claims: { email: 'Ada@Example.com', email_verified: false }, revoked: { claims: { email } } },
    { claims: { email }, revoked: { group: 'SRE' } },
  ])('$revoked revokes a user with $claims', ({ claims, nameClaim, revoked }) => {
    const user = createUser(claims, nameClaim);
    expect(listRoles(user, [groupGrant, { person: 'bo@example.com', roles: [] }])).toEqual(['admin']);
    expect(listRoles(user, [groupGrant, { ...revoked, roles: [] }])).toEqual([]);
  });

  describe.each([{ person: email }, { claims: { email } }])('a grant to %j', (grantee) => {
    const entries = [{ ...grantee, roles: ['read'] }];

    test.each([false, 'false', 'False', 0, '0', 'no'])('does not apply if email_verified is %j', (flag) => {
      const user = createUser({ email, email_verified: flag });
      expect(listRoles(user, entries)).toEqual([]);
      expect(listRoles(user, [...entries, groupGrant])).toEqual(['admin']);
    });

    test.each([true, 'true', 'True', 1, undefined, null])('applies if email_verified is %j', (flag) => {
      expect(listRoles(createUser({ email, email_verified: flag }), entries)).toEqual(['read']);
    });
  });
});

test.each([
  { claims: { email: 'Ada@Example.com', groups: [] }, cause: 'capitalization' },
  { claims: { email, email_verified: false, groups: [] }, cause: 'not verified' },
  { claims: { groups: undefined, _claim_names: { groups: 'src1' } }, cause: 'too many groups' },
])('explains why a user with $claims is rejected', ({ claims, cause }) => {
  expect(
    explainMissingRole(createUser(claims), parseUserRules([groupGrant, { person: email, roles: ['read'] }])),
  ).toContain(cause);
});

test('the keys of an object-valued groups claim count as groups, unless their value is false, null or "no"', () => {
  const groups = { sre: { 17: 'example.com' }, shop: true, billing: false, audit: null, staff: 'no' };
  expect(createUser({ groups }).groups).toEqual(['sre', 'shop']);
});
