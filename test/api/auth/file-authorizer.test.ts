/** Whom the door of a node with --auth takes a client for. */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { connect, createServer, type TLSSocket } from 'node:tls';
import { describe, expect, test } from 'vitest';
import { gatewayHeader, type Principal, type RequestHead, type Role } from '../../../src/api/auth/authorizer.ts';
import { FileAuthorizer } from '../../../src/api/auth/file-authorizer.ts';
import { Meters } from '../../../src/api/metrics/meters.ts';
import { parseAuthFile } from '../../../src/config/auth-file.ts';
import { realClock as clock } from '../../../src/platform/real/clock.ts';
import { TestAuthority } from '../../support/certificates.ts';

const sha256 = (token: string): string => createHash('sha256').update(token).digest('hex');
/** Without an identity provider, a door answers at once. */
interface QuickDoor extends FileAuthorizer {
  authorize(request: RequestHead, role: Role): Principal;
}
const doorOf = (file: object): QuickDoor =>
  new FileAuthorizer(parseAuthFile(JSON.stringify(file)), {
    clock,
    warnings: { warn: () => undefined },
    meters: new Meters(),
  }) as QuickDoor;
const headOf = (...authorization: string[]): RequestHead => ({
  headers: authorization[0] === undefined ? {} : { authorization: authorization[0] },
  rawHeaders: authorization.flatMap((value) => ['Authorization', value]),
  socket: undefined,
});
const basic = (text: string): string => `Basic ${Buffer.from(text).toString('base64')}`;

const door = doorOf({
  tokens: [
    { name: 'shop', sha256: sha256('old'), roles: ['write'] },
    { name: 'shop', sha256: sha256('new:er'), roles: ['write'] },
    { name: 'team', sha256: sha256('team'), roles: ['read'], services: ['cart', 'pay'] },
  ],
  certificates: [{ name: 'collector', san: 'otel.mesh', roles: ['write'] }],
  anonymous: ['metrics'],
});

test.each(['Bearer old', 'bearer  old', basic('grafana:old'), basic(':old'), basic('x:new:er')])(
  'the name and the token of one client: %s',
  (authorization) => {
    expect(door.authorize(headOf(authorization), 'write').name).toBe('shop');
  },
);

test.each([
  ['Bearer', 'is neither "Bearer TOKEN" nor "Basic"'],
  ['old', 'is neither "Bearer TOKEN" nor "Basic"'],
  ['Bearer old, Bearer team', 'is neither "Bearer TOKEN" nor "Basic"'],
  [basic('old'), 'is neither "Bearer TOKEN" nor "Basic"'],
  [`Bearer ${sha256('old')}`, 'does not know the token'],
  ['Bearer OLD', 'does not know the token'],
])('%s is nobody', (authorization, message) => {
  expect(() => door.authorize(headOf(authorization), 'write')).toThrow(message);
});

test('a token can be limited to services', () => {
  expect(door.authorize(headOf('Bearer team'), 'read').services).toEqual(new Set(['cart', 'pay']));
  expect(door.authorize(headOf('Bearer old'), 'write').services).toBe(null);
});

test('a client with a token may do what everybody may', () => {
  expect(door.authorize(headOf('Bearer old'), 'metrics').name).toBe('shop');
  expect(door.authorize(headOf(), 'metrics').name).toBe('anybody');
});

test('two tokens in one request are refused, whichever is right', () => {
  for (const both of [
    ['Bearer old', 'Bearer wrong'],
    ['Bearer old', 'Bearer old'],
  ])
    expect(() => door.authorize(headOf(...both), 'write')).toThrow('several Authorization headers');
});

describe('a client certificate', async () => {
  const authority = await TestAuthority.create();
  const { certificate: cert, key } = await authority.node('n1');
  const trusting = { cert, key, ca: authority.certificate, requestCert: true, rejectUnauthorized: false };

  /** The head of a request from a client whose certificate has these names. */
  async function headFrom(issuer: TestAuthority, names: readonly string[]): Promise<RequestHead> {
    const server = createServer(trusting);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const own = await issuer.client('client', { names });
    const accepted = once(server, 'secureConnection');
    const client = connect({
      port: (server.address() as AddressInfo).port,
      host: '127.0.0.1',
      ca: authority.certificate,
      cert: own.certificate,
      key: own.key,
    }).on('error', () => undefined);
    const [socket] = (await accepted) as [TLSSocket];
    // The door looks at the certificate for the first time while the connection is open.
    door.authorize({ ...headOf(), socket }, 'metrics');
    client.destroy();
    server.close();
    return { ...headOf(), socket };
  }

  test('is an identity, if the client sends no token', async () => {
    const head = await headFrom(authority, ['host-7', 'otel.mesh']);
    expect(door.authorize(head, 'write').name).toBe('collector');
    expect(() => door.authorize(head, 'read')).toThrow('collector has write, metrics');
    expect(door.authorize({ ...headOf('Bearer team'), socket: head.socket }, 'read').name).toBe('team');
  });

  test('of a gateway is not that of its clients', async () => {
    const head = { ...(await headFrom(authority, ['otel.mesh'])), headers: { [gatewayHeader]: '1' } };
    expect(() => door.authorize(head, 'write')).toThrow('this needs a token');
  });

  test('that is foreign, or that the file does not name, is none', async () => {
    const foreign = await headFrom(await TestAuthority.create(), ['otel.mesh']);
    const unnamed = await headFrom(authority, ['otel.mesh.example']);
    for (const head of [foreign, unnamed]) expect(() => door.authorize(head, 'write')).toThrow('this needs a token');
  });
});
