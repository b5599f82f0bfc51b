/** The tenants and services that the authorizer grants to users with several rules, and to anonymous clients. */
import { describe, expect, test } from 'vitest';
import { AuditLog } from '../../../src/api/auth/audit.ts';
import type { Principal } from '../../../src/api/auth/authorizer.ts';
import { FileAuthorizer } from '../../../src/api/auth/file-authorizer.ts';
import type { UserResolver } from '../../../src/api/auth/users.ts';
import { ServerMetrics } from '../../../src/api/metrics/server-metrics.ts';
import { checkRouteAccess, getTenantScope, type Route } from '../../../src/api/v1/route.ts';
import { routes } from '../../../src/api/v1/routes.ts';
import type { QuorateError } from '../../../src/common/errors.ts';
import { parseAuthFile } from '../../../src/config/auth-file.ts';
import type { GrantedRole } from '../../../src/config/client-roles.ts';
import { ManualClock } from '../../support/manual-clock.ts';

/** The user rules of the `--auth` file. The `legacy` rules list no tenants, so they apply to the default tenant. */
const people = [
  { group: 'prod-reader', roles: ['read'], tenants: ['prod'] },
  { group: 'prod-cart', roles: ['read', 'write'], tenants: ['prod'], services: ['cart'], writes: ['cart'] },
  { group: 'prod-pay', roles: ['read', 'write'], tenants: ['prod'], services: ['pay'], writes: ['pay'] },
  { group: 'staging-owner', roles: ['read', 'write', 'admin'], tenants: ['staging'] },
  { group: 'auditor', roles: ['read'], tenants: ['*'] },
  { group: 'legacy', roles: ['read', 'admin'] },
  { group: 'legacy-cart', roles: ['read', 'admin'], services: ['cart'] },
  { group: 'any-cart', roles: ['read', 'admin'], tenants: ['*'], services: ['cart'] },
  { group: 'revoked', roles: [] },
];

/** A token lists the groups of its user, separated by `+`. */
const userResolver: UserResolver = {
  readSession: () => null,
  resolveUser: async (token) => ({
    name: 'ada',
    issuer: 'https://issuer.example',
    isFromFirstIssuer: true,
    groupsClaim: 'groups',
    groups: token.split('+'),
    claims: {},
    expiresAtMs: Infinity,
  }),
};

async function authorize(anonymous: string[], groups: string, role: GrantedRole, header: string): Promise<Principal> {
  const authorizer = new FileAuthorizer(parseAuthFile(JSON.stringify({ people, anonymous })), {
    clock: new ManualClock(),
    warnings: { warn: () => undefined },
    metrics: new ServerMetrics(),
    userResolver,
  });
  const headers = { 'x-scope-orgid': header, ...(groups !== '' && { authorization: `Bearer ${groups}` }) };
  return authorizer.authorize({ headers, rawHeaders: [], socket: undefined }, role);
}

/** Returns the error code, or the selected tenants and then any allowed services: `prod|staging` or `prod cart`. */
const describeAccess = (anonymous: string[], groups: string, role: GrantedRole, header: string): Promise<string> =>
  authorize(anonymous, groups, role, header).then(
    ({ tenants = [], services, writableServices }) =>
      [[...tenants].join('|'), ...((role === 'write' ? writableServices : services) ?? [])].join(' '),
    (error: unknown) => (error as QuorateError).code,
  );

/** `header` is the value of X-Scope-OrgID, which selects tenants. */
type Case = [groups: string, role: GrantedRole, header: string, expectedAccess: string];

describe('a user who matches several rules', () => {
  test.each<Case>([
    ['prod-reader+staging-owner', 'read', '', 'prod|staging'],
    ['prod-reader+staging-owner', 'write', '', 'staging'],
    ['prod-reader+staging-owner', 'write', 'prod', 'forbidden'],
    ['prod-reader+staging-owner', 'admin', '', 'staging'],
    ['prod-reader+staging-owner', 'admin', 'prod', 'forbidden'],
    ['prod-reader+staging-owner', 'admin', 'staging|prod', 'forbidden'],
    ['prod-reader+staging-owner', 'read', 'default', 'forbidden'],
    ['auditor+staging-owner', 'read', '', '*'],
    ['any-cart+staging-owner', 'read', '', 'bad-request'],
    ['auditor+staging-owner', 'read', 'prod', 'prod'],
    ['auditor+staging-owner', 'write', 'prod', 'forbidden'],
    ['auditor+staging-owner', 'admin', 'prod', 'forbidden'],
    ['legacy+prod-reader', 'read', '', 'prod|default'],
    ['legacy+prod-reader', 'admin', 'prod', 'forbidden'],
    ['legacy+prod-reader', 'admin', '', 'default'],
    ['prod-cart+staging-owner', 'read', 'prod', 'prod cart'],
    ['prod-cart+staging-owner', 'read', 'staging', 'staging'],
    ['prod-cart+staging-owner', 'read', '', 'bad-request'],
    ['prod-cart+staging-owner', 'write', 'prod', 'prod cart'],
    ['prod-cart+staging-owner', 'write', 'staging', 'staging'],
    ['prod-cart+staging-owner', 'write', '', 'bad-request'],
    ['prod-cart+legacy', 'read', 'prod', 'prod cart'],
    ['prod-cart+prod-pay', 'read', '', 'prod cart pay'],
    ['prod-cart+prod-pay', 'write', '', 'prod cart pay'],
    ['prod-cart+prod-reader', 'read', '', 'prod'],
    ['prod-cart+prod-reader', 'write', '', 'prod cart'],
    ['prod-cart+auditor', 'read', 'prod', 'prod'],
    ['staging-owner+revoked', 'read', 'staging', 'forbidden'],
  ])('%s with the %s role and the header "%s" gets: %s', async (groups, role, header, expected) => {
    expect(await describeAccess([], groups, role, header)).toBe(expected);
  });

  test.each([
    ['staging-owner', true],
    ['staging-owner+auditor', true],
    ['staging-owner+legacy', false],
  ])('the admin role of %s is limited to its tenants: %s', async (groups, isTenantBound) => {
    expect(await authorize([], groups, 'admin', '')).toMatchObject({ isTenantBound });
  });

  test.each([
    ['legacy-cart+staging-owner', 'staging', false],
    ['any-cart+staging-owner', 'staging', false],
    ['any-cart+legacy', 'default', true],
    ['legacy-cart+legacy', '', true],
    ['any-cart+auditor', 'staging', true],
    ['legacy+staging-owner', 'staging', true],
  ])('%s with the header "%s" may read the data of the whole cluster: %s', async (groups, header, isAllowed) => {
    for (const route of Object.values<Route>(routes)) {
      if (getTenantScope(route) !== 'cluster' || route.requiresAllServices === undefined) continue;
      const principal = await authorize([], groups, route.role, header);
      const check = (): void => checkRouteAccess(principal, route);
      if (isAllowed) expect(check, route.path).not.toThrow();
      else expect(check, route.path).toThrow(expect.objectContaining({ code: 'forbidden' }));
    }
  });

  test('a user who is restricted to services in one tenant may still delete traces in another', async () => {
    const principal = await authorize([], 'legacy-cart+staging-owner', 'admin', 'staging');
    expect(() => checkRouteAccess(principal, routes.deleteTraces)).not.toThrow();
  });
});

describe('anonymous roles apply only in the default tenant', () => {
  test.each<Case>([
    ['', 'read', '', 'default'],
    ['', 'read', 'prod', 'default'],
    ['', 'write', 'prod', 'default'],
    ['', 'admin', '', 'unauthenticated'],
    ['unlisted', 'read', 'prod', 'default'],
    ['prod-reader', 'read', '', 'prod'],
    ['prod-reader', 'write', 'prod', 'forbidden'],
    ['prod-reader', 'write', '', 'default'],
    ['auditor', 'write', 'prod', 'forbidden'],
    ['prod-cart', 'read', 'prod', 'prod cart'],
    ['staging-owner+revoked', 'read', 'staging', 'default'],
  ])('"%s" with the %s role and the header "%s" gets: %s', async (groups, role, header, expected) => {
    expect(await describeAccess(['read', 'write'], groups, role, header)).toBe(expected);
  });
});

test.each<[string, GrantedRole, string, string[] | undefined]>([
  ['prod-reader', 'admin', 'prod', ['prod']],
  ['prod-reader', 'admin', '', undefined],
  ['prod-reader', 'read', 'staging', ['staging']],
  ['prod-reader', 'read', 'not a name', undefined],
  ['prod-cart+staging-owner', 'read', 'prod|staging', ['prod', 'staging']],
])('the audit log identifies %s, who is denied the %s role in "%s"', async (groups, role, header, tenants) => {
  const lines: object[] = [];
  const audit = new AuditLog({ clock: new ManualClock(), logger: { info: (fields) => void lines.push(fields) } });
  const request = { address: '192.0.2.7', request: 'GET /' };
  await expect(
    audit.runAuthorization(
      () => request,
      () => authorize([], groups, role, header),
    ),
  ).rejects.toBeInstanceOf(Error);
  expect(lines).toEqual([
    {
      ...request,
      audit: 'refused',
      client: 'ada',
      issuer: 'https://issuer.example',
      tenants,
      status: expect.any(Number),
    },
  ]);
});
