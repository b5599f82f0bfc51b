/** Revocations and unverified addresses fail closed, both for bearer tokens and for the claims that a session keeps. */
import { describe, expect, test } from 'vitest';
import {
  type Claims,
  type User,
  computeRights,
  trimUserForSession,
  explainMissingRole,
} from '../../../src/api/auth/users.ts';
import { Issuer } from '../../../src/api/auth/sign-in/issuer.ts';
import { parseUserRules } from '../../../src/config/user-rules.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { realClock } from '../../../src/platform/real/clock.ts';

const email = 'ada@example.com';
const groupGrant = { group: 'sre', roles: ['admin'] };

function createPerson(claims: Claims, nameClaim = 'email'): User {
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
  { credential: 'a bearer token', keep: (person: User) => person },
  // The session predates every entry except the group grant.
  { credential: 'a session', keep: (person: User) => trimUserForSession(person, parseUserRules([groupGrant])) },
])('with $credential', ({ keep }) => {
  const listRoles = (person: User, entries: readonly object[]): string[] => [
    ...computeRights(keep(person), parseUserRules(entries)).roles,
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
    const person = createPerson(claims, nameClaim);
    expect(listRoles(person, [groupGrant, { person: 'bo@example.com', roles: [] }])).toEqual(['admin']);
    expect(listRoles(person, [groupGrant, { ...revoked, roles: [] }])).toEqual([]);
  });

  describe.each([{ person: email }, { claims: { email } }])('a grant to %j', (grantee) => {
    const entries = [{ ...grantee, roles: ['read'] }];

    test.each([false, 'false', 'False', 0, '0', 'no'])('does not apply if email_verified is %j', (flag) => {
      const person = createPerson({ email, email_verified: flag });
      expect(listRoles(person, entries)).toEqual([]);
      expect(listRoles(person, [...entries, groupGrant])).toEqual(['admin']);
    });

    test.each([true, 'true', 'True', 1, undefined, null])('applies if email_verified is %j', (flag) => {
      expect(listRoles(createPerson({ email, email_verified: flag }), entries)).toEqual(['read']);
    });
  });
});

test.each([
  { claims: { email: 'Ada@Example.com', groups: [] }, cause: 'capitalization' },
  { claims: { email, email_verified: false, groups: [] }, cause: 'not verified' },
  { claims: { groups: undefined, _claim_names: { groups: 'src1' } }, cause: 'too many groups' },
])('a user with $claims is told the cause of the rejection', ({ claims, cause }) => {
  expect(
    explainMissingRole(createPerson(claims), parseUserRules([groupGrant, { person: email, roles: ['read'] }])),
  ).toContain(cause);
});

test('the keys of an object count as groups, unless their value denies them', () => {
  const groups = { sre: { 17: 'example.com' }, shop: true, billing: false, audit: null, staff: 'no' };
  expect(createPerson({ groups }).groups).toEqual(['sre', 'shop']);
});
