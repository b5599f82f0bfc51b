/** Parsing and validation of the `--oidc` file. */
import { expect, test } from 'vitest';
import { parseOidcFile } from '../../src/config/oidc-file.ts';

const issuer = { issuer: 'https://login.example.com/realms/main' };
const signIn = { url: 'https://traces.example.com/', clientId: 'quorate', keyFile: '/etc/quorate/session.key' };
const parse = (file: object) => parseOidcFile(JSON.stringify(file));

test('applies defaults to omitted fields', () => {
  const { signIn: signInConfig, issuers } = parse({ ...signIn, issuers: [{ ...issuer, audience: 'grafana' }] });
  expect(signInConfig).toMatchObject({
    url: 'https://traces.example.com',
    scopes: 'openid profile email',
    sessionMs: null,
  });
  expect(issuers).toMatchObject([
    { audience: ['grafana'], idTokens: false, nameClaim: 'email', groupsClaim: 'groups' },
  ]);
});

test('disables sign-in if the file lists only issuers', () => {
  expect(parse({ issuers: [{ ...issuer, audience: 'quorate' }] }).signIn).toBe(null);
});

test.each([
  [{}, 'issuers must be a list'],
  [{ issuers: [] }, 'issuers is empty'],
  [{ issuers: [issuer] }, 'issuers[0].audience must say for whom tokens are made'],
  [{ issuers: [{ ...issuer, audience: '' }] }, 'issuers[0].audience must say for whom tokens are made'],
  [{ ...signIn, issuers: [{ ...issuer, audience: ['x', 'account'] }] }, 'issuers[0].audience cannot be "account"'],
  [{ ...signIn, issuers: [{ ...issuer, idTokens: 'yes' }] }, 'issuers[0].idTokens must be true or false'],
  [{ ...signIn, issuers: [issuer, issuer] }, 'issuers[1].audience must say'],
  [{ ...signIn, issuers: [issuer, { ...issuer, audience: 'a' }] }, 'issuers names one issuer twice'],
  [
    { ...signIn, issuers: [{ issuer: 'http://login.example.com' }] },
    'issuers[0].issuer must be an address with https://',
  ],
  [{ ...signIn, issuers: [{ issuer: 'login.example.com' }] }, 'issuers[0].issuer must be an address with https://'],
  [{ ...signIn, url: 'http://traces.example.com', issuers: [issuer] }, 'url must be an address with https://'],
  [{ clientId: 'quorate', issuers: [issuer] }, 'url is missing'],
  [{ ...signIn, keyFile: 'session.key', issuers: [issuer] }, 'keyFile must be a whole path'],
  [{ ...signIn, session: 'long', issuers: [issuer] }, 'session must be an age'],
  [{ ...signIn, clientID: 'x', issuers: [issuer] }, 'did you mean "clientId"?'],
])('rejects %j: %s', (file, message) => {
  expect(() => parse(file)).toThrow(message);
});
