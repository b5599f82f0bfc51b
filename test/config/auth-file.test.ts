/** Parsing and validation of the `--auth` file. */
import { describe, expect, test } from 'vitest';
import { parseAuthFile } from '../../src/config/auth-file.ts';

const hashA = 'a'.repeat(64);
const hashB = 'b'.repeat(64);
const shop = { name: 'shop', sha256: hashA, roles: ['write'] };
const parse = (...tokens: object[]) => parseAuthFile(JSON.stringify({ tokens }));

test('parses tokens, certificates, roles and rate limits', () => {
  const file = parseAuthFile(
    JSON.stringify({
      tokens: [
        { ...shop, bytesPerSecond: '10MB' },
        { ...shop, sha256: hashB.toUpperCase(), roles: ['write', 'read'] },
        { name: 'batch', sha256: 'c'.repeat(64), roles: ['write'], bytesPerSecond: '1MB', burstBytes: '64MiB' },
      ],
      certificates: [{ name: 'team', san: 'spiffe://mesh/team', roles: ['read'], services: ['cart'] }],
      anonymous: ['metrics'],
    }),
  );
  expect(file.tokens.get(hashA)).toEqual({ name: 'shop', roles: new Set(['write']), services: null });
  expect(file.tokens.get(hashB)).toEqual({ name: 'shop', roles: new Set(['write', 'read']), services: null });
  expect(Object.fromEntries(file.certificates)).toEqual({
    'spiffe://mesh/team': { name: 'team', roles: new Set(['read']), services: new Set(['cart']) },
  });
  expect(file.anonymous).toEqual({ name: 'anybody', roles: new Set(['metrics']), services: null });
  expect(Object.fromEntries(file.clientLimits)).toEqual({
    shop: { bytesPerSecond: 1e7, burstBytes: 2e7 },
    batch: { bytesPerSecond: 1e6, burstBytes: 64 * 1024 * 1024 },
  });
});

test('accepts unambiguous variants: `sha256sum` output, plain numbers, and a string instead of a list', () => {
  const tokens = [{ name: 'a', sha256: `${hashA}  -\n`, roles: 'Read, write', services: 'cart', bytesPerSecond: 5e6 }];
  expect(parseAuthFile(JSON.stringify({ tokens }))).toEqual(
    parse({ name: 'a', sha256: hashA, roles: ['read', 'write'], services: ['cart'], bytesPerSecond: '5MB' }),
  );
});

test('reports the line of an error', () => {
  const text = JSON.stringify({ tokens: [shop, { ...shop, sha256: hashB, roles: ['reed'] }] }, null, 1);
  const line = text.split('\n').findIndex((candidate) => candidate.includes('reed'));
  expect(() => parseAuthFile(text)).toThrow(
    `line ${line}: tokens[1].roles contains an unknown role: valid roles are write`,
  );
});

describe('an error names its location without quoting the file', () => {
  const secret = 'my-real-token';
  test.each([
    ['', 'JSON syntax error'],
    [`{"tokens": [${secret}]}`, 'JSON syntax error'],
    [`{\n"tokens": [] "${secret}"}`, 'JSON syntax error at line 2: expected a comma after the value'],
    ['[]', 'the file must be an object: valid keys are tokens, certificates, anonymous'],
    ['{}', 'the file grants no access'],
    ['{"tokens": {}}', 'tokens must be a list'],
    ['{"tokens": [7]}', 'tokens[0] must be an object: valid keys are sha256, name'],
    [
      '{"certificates": [{"name": "a", "roles": []}]}',
      'certificates[0].san must be a name from the client certificate',
    ],
    ['{"token": []}', 'the file has an unknown key: did you mean "tokens"?'],
    [
      '{"anonymous": ["write", "all"]}',
      'anonymous contains an unknown role: valid roles are write, read, admin, metrics',
    ],
  ])('%s', (text, message) => {
    expect(() => parseAuthFile(text)).toThrow(message);
    expect(() => parseAuthFile(text)).not.toThrow(secret);
  });

  test.each([
    [{ sha256: secret }, 'tokens[1].sha256 must be a hex-encoded SHA-256 hash'],
    [{ [secret]: 1 }, 'tokens[1] has an unknown key: valid keys are sha256, name'],
    [{ name: secret.repeat(9) }, 'tokens[1].name must be 1 to 63 letters'],
    [{ name: 'anybody' }, 'tokens[1].name must be 1 to 63 letters'],
    [{ roles: undefined }, 'tokens[1].roles must be a list'],
    [{ roles: [secret] }, 'tokens[1].roles contains an unknown role: valid roles are write'],
    [{ sha256: hashA }, 'tokens[1] has the same sha256 as an earlier entry'],
    [{ services: { secret } }, 'tokens[1].services must be a list'],
    [{ services: [] }, 'tokens[1].services must be a list of service names such as ["cart"]'],
    [{ services: [7, secret] }, 'tokens[1].services must be a list of service names such as ["cart"]'],
    [{ services: [secret] }, 'tokens[1] sets "services", which requires the read role'],
    [{ bytesPerSecond: secret }, 'tokens[1].bytesPerSecond must be a size of at least 1MB'],
    [{ bytesPerSecond: 10 }, 'line 1: tokens[1].bytesPerSecond must be a size of at least 1MB'],
    [{ burstBytes: '10MB' }, 'tokens[1] sets burstBytes, which requires bytesPerSecond'],
    [{ bytesPerSecond: '2MB' }, 'tokens[1] has a different rate limit from an earlier entry with the same name'],
  ])('%j', (overrides, message) => {
    const both = [
      { ...shop, bytesPerSecond: '1MB' },
      { ...shop, sha256: hashB, ...overrides },
    ];
    expect(() => parse(...both)).toThrow(message);
    expect(() => parse(...both)).not.toThrow(secret);
  });
});
