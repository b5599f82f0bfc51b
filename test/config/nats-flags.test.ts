/** Parsing and validation of the `--nats` flags. */
import { expect, test } from 'vitest';
import { readNodeConfig } from '../../src/config/node-config.ts';

const read = (flags: Record<string, string>) =>
  readNodeConfig({
    flags: { id: 'n1', data: '/d', cluster: 'n1=127.0.0.1:4319', ...flags },
    environment: {},
    readFile: () => '{}',
  }).config.nats;

test('parses several servers, and applies the default port', () => {
  expect(read({ nats: 'nats://a:4333,nats://b', 'nats-ingest': 'otel.spans' })).toEqual({
    servers: ['a:4333', 'b:4222'],
    isTls: false,
    credentials: null,
    subject: 'quorate.events.committed',
    ingest: 'otel.spans',
  });
  expect(read({ nats: 'tls://a' })).toMatchObject({ isTls: true });
  expect(read({ nats: '10.0.0.9, b:4333' })).toMatchObject({ servers: ['10.0.0.9:4222', 'b:4333'] });
  expect(read({})).toBeNull();
});

test.each([
  [{ nats: 'nats://ada:secret@a' }, /^--nats must not contain credentials.* use --nats-credentials FILE/],
  [{ nats: 'nats://ada:se#c^ret@a' }, /^--nats must not contain credentials(?!.*ret@)/],
  [{ nats: 'token@a:4222' }, /^--nats must not contain credentials/],
  [{ nats: 'http://a' }, /is not a valid NATS URL/],
  [{ nats: 'nats://a', 'nats-ingest': 'otel.>' }, /is not a valid NATS subject/],
  [{ 'nats-ingest': 'otel.spans' }, /^--nats-ingest requires --nats\./],
])('rejects %j', (flags, message) => {
  expect(() => read(flags as Record<string, string>)).toThrow(message);
});
