/** The formats that a NATS credentials file may have. */
import { expect, test } from 'vitest';
import { parseNatsCredentials } from '../../../src/api/nats/credentials.ts';

const login = { user: 'shipper', pass: 'green-harbour' };

test.each([
  ['shipper:green-harbour', login],
  ['shipper:green-harbour\r\n', login],
  ['shipper: green-harbour\n\n', login],
  ['shipper\ngreen-harbour\n', login],
  ['{"user":"shipper","password":"green-harbour"}', login],
  [
    '{\n  "description": "",\n  "url": "nats://a",\n  "token": "",\n  "user": "shipper",\n  "password": "green-harbour"\n}',
    login,
  ],
  ['user: shipper\npassword: green-harbour\n', login],
  ['authorization {\n  user: shipper\n  password: "green-harbour"\n}\n', login],
  ['NATS_USER=shipper\nNATS_PASSWORD="green-harbour"\n', login],
  ['nats://shipper:green-harbour@10.0.0.9:4222', login],
  ['nats://shipper:a%23b%40c@10.0.0.9', { user: 'shipper', pass: 'a#b@c' }],
  ['shipper:Rm^RM*27:A#j6!W@f%23"', { user: 'shipper', pass: 'Rm^RM*27:A#j6!W@f%23"' }],
  ['user:secret', { user: 'user', pass: 'secret' }],
  ['s3cr3t-t0k3n\n', { auth_token: 's3cr3t-t0k3n' }],
  ['{"token":"s3cr3t-t0k3n"}', { auth_token: 's3cr3t-t0k3n' }],
])('parses %j', (text, expected) => {
  expect(parseNatsCredentials(text)('')).toEqual(expected);
});

test('parses a bare NKey seed, and a .creds file with either line ending', () => {
  const seed = 'SUACSSL3UAHUDXKFSNVUZRF5UHPMWZ6BFDTJ7M6USDXIEDNPPQYYYCU3VY';
  const nkey = 'UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4';
  expect(parseNatsCredentials(`${seed}\n`)('nonce')).toMatchObject({ nkey });
  const creds = `-----BEGIN NATS USER JWT-----\na.b.c\n------END NATS USER JWT------\n\n-----BEGIN USER NKEY SEED-----\n${seed}\n------END USER NKEY SEED------`;
  expect(parseNatsCredentials(creds)('nonce')).toMatchObject({ nkey, jwt: 'a.b.c' });
  expect(parseNatsCredentials(creds.replaceAll('\n', '\r\n'))('nonce')).toMatchObject({ nkey, jwt: 'a.b.c' });
});

test.each(['', '\n', 'a\nb\nc\n', '{"user":"shipper"}', '{"user'])('rejects %j without quoting its content', (text) => {
  expect(() => parseNatsCredentials(text)).toThrow(
    /^expected one line with USER:PASSWORD or a token, or a \.creds file/,
  );
});
