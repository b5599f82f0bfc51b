/** Parsing and validation of the TLS flags for clients and peers. */
import { expect, test } from 'vitest';
import { readNodeConfig } from '../../src/config/node-config.ts';

const requiredFlags = {
  id: 'n1',
  data: '/data',
  cluster: 'n1=10.0.0.1:4319,n2=10.0.0.2:4319,n3=10.0.0.3:4319',
  'allow-insecure-peers': 'true',
};
const read = (flags: Record<string, string>) =>
  readNodeConfig({ flags: { ...requiredFlags, ...flags }, environment: {}, readFile: () => '{}' });

test('TLS is off by default, and required once a directory is given', () => {
  expect(read({}).config).toMatchObject({ tls: null, peerTls: null });
  expect(read({ tls: '/a', 'peer-tls': '/b' }).config).toMatchObject({
    tls: { directory: '/a', mode: 'require', clientCertificates: 'none' },
    peerTls: { directory: '/b', mode: 'require', san: null },
  });
});

test.each([
  ['tls', 'tls-mode', 'prefer'],
  ['tls', 'client-certificates', 'required'],
  ['peer-tls', 'peer-tls-mode', 'prefer'],
  ['peer-tls', 'peer-san', 'quorate'],
])('a missing --%s is an error when --%s is set', (requiredFlag, name, value) => {
  expect(() => read({ [name]: value })).toThrow(`--${name} requires --${requiredFlag}. Specify --${requiredFlag} DIR`);
});

test('--peer-san must match the whole name', () => {
  const san = read({ 'peer-tls': '/b', 'peer-san': 'spiffe://mesh/*/quorate' }).config.peerTls?.san;
  const candidates = [
    'spiffe://mesh/shop/quorate',
    'spiffe://mesh/shop/quorate2',
    'x.spiffe://mesh/a/quorate',
    'spiffe-',
  ];
  expect(candidates.filter((name) => san?.test(name))).toEqual(['spiffe://mesh/shop/quorate']);
  expect(() => read({ 'peer-tls': '/b', 'peer-san': '*' })).toThrow('is not a valid pattern');
});

test('required client certificates suppress the warning about unauthenticated access', () => {
  const exposed = { http: '0.0.0.0:4318', tls: '/a', 'peer-tls': '/b' };
  expect(read(exposed).warnings).toEqual([expect.stringContaining('Anyone who can reach')]);
  expect(read({ ...exposed, 'client-certificates': 'required' }).warnings).toEqual([]);
});
