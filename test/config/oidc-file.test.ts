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
  [{ issuers: [issuer] }, 'issuers[0].audience must specify the expected token audience'],
  [{ issuers: [{ ...issuer, audience: '' }] }, 'issuers[0].audience must specify the expected token audience'],
  [{ ...signIn, issuers: [{ ...issuer, audience: ['x', 'account'] }] }, 'issuers[0].audience must not be "account"'],
  [{ ...signIn, issuers: [{ ...issuer, idTokens: 'yes' }] }, 'issuers[0].idTokens must be true or false'],
  [{ ...signIn, issuers: [issuer, issuer] }, 'issuers[1].audience must specify'],
  [{ ...signIn, issuers: [issuer, { ...issuer, audience: 'a' }] }, 'issuers lists the same issuer twice'],
  [{ ...signIn, issuers: [{ issuer: 'http://login.example.com' }] }, 'issuers[0].issuer must be an https:// URL'],
  [{ ...signIn, issuers: [{ issuer: 'login.example.com' }] }, 'issuers[0].issuer must be an https:// URL'],
  [{ ...signIn, url: 'http://traces.example.com', issuers: [issuer] }, 'url must be an https:// URL'],
  [{ clientId: 'quorate', issuers: [issuer] }, 'url is required'],
  [{ ...signIn, keyFile: 'session.key', issuers: [issuer] }, 'keyFile must be an absolute path'],
  [{ ...signIn, session: 'long', issuers: [issuer] }, 'session must be a duration'],
  [{ ...signIn, clientID: 'x', issuers: [issuer] }, 'did you mean "clientId"?'],
])('rejects %j: %s', (file, message) => {
  expect(() => parse(file)).toThrow(message);
});
