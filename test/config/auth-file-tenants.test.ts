/** Parsing and validation of `tenants`, `writes` and `tenantLimits` in the `--auth` file. */
import { expect, test } from 'vitest';
import { maxTenants } from '../../src/common/tenants.ts';
import { type AuthFile, parseAuthFile } from '../../src/config/auth-file.ts';
import { createTokenEntry } from '../support/secrets.ts';

const parse = (file: object): AuthFile => parseAuthFile(JSON.stringify(file));
const withToken = (fields: object): object => ({ tokens: [createTokenEntry('shop', ['write'], fields)] });
const withLimits = (...tenantLimits: object[]): object => ({ ...withToken({}), tenantLimits });

test('parses the tenants and writable services of tokens, certificates and people', () => {
  const file = parse({
    ...withToken({ tenants: ['prod', 'Team_1.eu-west'], writes: ['cart', ''] }),
    certificates: [{ name: 'proxy', san: 'proxy.mesh', roles: ['write', 'metrics'], tenants: '*', writes: 'pay' }],
    people: [{ group: 'qa', roles: ['read'], tenants: ['staging'] }],
  });
  expect([...file.tokens.values(), ...file.certificates.values(), ...file.userRules]).toMatchObject([
    { tenants: new Set(['prod', 'Team_1.eu-west']), writableServices: new Set(['cart', '']) },
    { tenants: new Set(['*']), writableServices: new Set(['pay']) },
    { tenants: new Set(['staging']) },
  ]);
  expect(file.tenants).toEqual(new Set(['prod', 'Team_1.eu-west', '*', 'staging']));
});

test('`writes` alone configures no tenants', () => {
  expect(parse(withToken({ writes: ['cart'] })).tenants.size).toBe(0);
});

test('parses tenant limits, which enable tenants without granting any', () => {
  const { tenantLimits, tenants } = parse(
    withLimits(
      { tenants: '*', bytesPerSecond: '1MB' },
      { tenants: ['a', 'b'], bytesPerSecond: '5MB', burstBytes: '6MB' },
    ),
  );
  expect(Object.fromEntries(tenantLimits)).toEqual({
    '*': { bytesPerSecond: 1e6, burstBytes: 2e6 },
    a: { bytesPerSecond: 5e6, burstBytes: 6e6 },
    b: { bytesPerSecond: 5e6, burstBytes: 6e6 },
  });
  expect(tenants).toEqual(new Set(['default', 'a', 'b']));
});

const limit = { tenants: ['a'], bytesPerSecond: '1MB' };

test.each<[string, object]>([
  ['tokens[0].tenants must be a list', withToken({ tenants: [] })],
  ['tokens[0].tenants must be a list', withToken({ tenants: null })],
  ...['', 'a|b', 'a b', '..', '-a', 'a/b', 'a*', 'é', 'a'.repeat(65), 7].map((name): [string, object] => [
    'tokens[0].tenants[1] must be 1 to 64',
    withToken({ tenants: ['prod', name] }),
  ]),
  ['metrics cover all tenants', withToken({ tenants: ['prod'], roles: ['metrics'] })],
  ['people[0] sets "tenants", which requires a role', { people: [{ person: 'ada', roles: [], tenants: ['prod'] }] }],
  ['tokens[0].writes must be a list', withToken({ writes: [] })],
  ['tokens[0].writes must be a list', withToken({ writes: ['cart', 7] })],
  ['requires the write role', withToken({ writes: ['cart'], roles: ['read'] })],
  ['tenantLimits must be a list', { ...withToken({}), tenantLimits: { a: limit } }],
  ['tenantLimits[0] must have', withLimits({ tenants: ['a'] })],
  ['tenantLimits[0] must have', withLimits({ bytesPerSecond: '1MB' })],
  ['tenantLimits[0].bytesPerSecond must be a size', withLimits({ ...limit, bytesPerSecond: 'fast' })],
  ['tenantLimits[0].tenants[0] must be', withLimits({ ...limit, tenants: ['a|b'] })],
  ['tenantLimits[1] names the same tenant', withLimits(limit, limit)],
])('reports "%s" for an invalid file (%#)', (message, file) => {
  expect(() => parse(file)).toThrow(message);
});

test('accepts the maximum number of tenants with three tokens each, and rejects one more tenant', () => {
  const tokens = Array.from({ length: 3 * maxTenants }, (_, index) =>
    createTokenEntry(`client-${index}`, ['write'], { tenants: [`tenant-${index % maxTenants}`, 'default'] }),
  );
  expect(parse({ tokens }).tokens.size).toBe(tokens.length);
  for (const extra of [{ people: [{ group: 'qa', roles: ['read'], tenants: ['a'] }] }, { tenantLimits: [limit] }])
    expect(() => parse({ tokens, ...extra })).toThrow('names 1001 tenants, but the limit is 1000');
});
