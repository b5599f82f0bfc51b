/** How the authorizer of a node with `--auth` identifies a client by its token or certificate. */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { connect, createServer, type TLSSocket } from 'node:tls';
import { describe, expect, test } from 'vitest';
import { gatewayHeader, type Principal, type RequestMetadata, type Role } from '../../../src/api/auth/authorizer.ts';
import { FileAuthorizer } from '../../../src/api/auth/file-authorizer.ts';
import { ServerMetrics } from '../../../src/api/metrics/server-metrics.ts';
import { parseAuthFile } from '../../../src/config/auth-file.ts';
import { realClock as clock } from '../../../src/platform/real/clock.ts';
import { TestAuthority } from '../../support/certificates.ts';

const sha256 = (token: string): string => createHash('sha256').update(token).digest('hex');
/** Without an identity provider, `authorize` returns synchronously. */
interface SyncAuthorizer extends FileAuthorizer {
  authorize(request: RequestMetadata, role: Role): Principal;
}
const createAuthorizer = (file: object): SyncAuthorizer =>
  new FileAuthorizer(parseAuthFile(JSON.stringify(file)), {
    clock,
    warnings: { warn: () => undefined },
    metrics: new ServerMetrics(),
  }) as SyncAuthorizer;
const createRequest = (...authorization: string[]): RequestMetadata => ({
  headers: authorization[0] === undefined ? {} : { authorization: authorization[0] },
  rawHeaders: authorization.flatMap((value) => ['Authorization', value]),
  socket: undefined,
});
const basicAuth = (text: string): string => `Basic ${Buffer.from(text).toString('base64')}`;

const authorizer = createAuthorizer({
  tokens: [
    { name: 'shop', sha256: sha256('old'), roles: ['write'] },
    { name: 'shop', sha256: sha256('new:er'), roles: ['write'] },
    { name: 'team', sha256: sha256('team'), roles: ['read'], services: ['cart', 'pay'] },
  ],
  certificates: [{ name: 'collector', san: 'otel.mesh', roles: ['write'] }],
  anonymous: ['metrics'],
});

test.each(['Bearer old', 'bearer  old', basicAuth('grafana:old'), basicAuth(':old'), basicAuth('x:new:er')])(
  'identifies a client by any of its tokens: %s',
  (authorization) => {
    expect(authorizer.authorize(createRequest(authorization), 'write').name).toBe('shop');
  },
);

test.each([
  ['Bearer', 'invalid Authorization header'],
  ['old', 'invalid Authorization header'],
  ['Bearer old, Bearer team', 'invalid Authorization header'],
  [basicAuth('old'), 'invalid Authorization header'],
  [`Bearer ${sha256('old')}`, 'unknown token'],
  ['Bearer OLD', 'unknown token'],
])('rejects the Authorization header "%s"', (authorization, message) => {
  expect(() => authorizer.authorize(createRequest(authorization), 'write')).toThrow(message);
});

test('restricts a token to its listed services', () => {
  expect(authorizer.authorize(createRequest('Bearer team'), 'read').services).toEqual(new Set(['cart', 'pay']));
  expect(authorizer.authorize(createRequest('Bearer old'), 'write').services).toBe(null);
});

test('grants the anonymous roles to authenticated clients too', () => {
  expect(authorizer.authorize(createRequest('Bearer old'), 'metrics').name).toBe('shop');
  expect(authorizer.authorize(createRequest(), 'metrics').name).toBe('anybody');
});

test('rejects a request with two Authorization headers, even if they are valid', () => {
  for (const headers of [
    ['Bearer old', 'Bearer wrong'],
    ['Bearer old', 'Bearer old'],
  ])
    expect(() => authorizer.authorize(createRequest(...headers), 'write')).toThrow('multiple Authorization headers');
});

describe('a client certificate', async () => {
  const authority = await TestAuthority.create();
  const { certificate: cert, key } = await authority.issueNodeCertificate('n1');
  const serverOptions = { cert, key, ca: authority.certificate, requestCert: true, rejectUnauthorized: false };

  /** Returns the metadata of a request from a client whose certificate has the given names. */
  async function createRequestWithCertificate(
    issuer: TestAuthority,
    names: readonly string[],
  ): Promise<RequestMetadata> {
    const server = createServer(serverOptions);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const keyPair = await issuer.issueClientCertificate('client', { names });
    const accepted = once(server, 'secureConnection');
    const client = connect({
      port: (server.address() as AddressInfo).port,
      host: '127.0.0.1',
      ca: authority.certificate,
      cert: keyPair.certificate,
      key: keyPair.key,
    }).on('error', () => undefined);
    const [socket] = (await accepted) as [TLSSocket];
    // Make the authorizer cache the certificate now, because it cannot be read once the socket is closed.
    authorizer.authorize({ ...createRequest(), socket }, 'metrics');
    client.destroy();
    server.close();
    return { ...createRequest(), socket };
  }

  test('identifies a client that sends no token', async () => {
    const request = await createRequestWithCertificate(authority, ['host-7', 'otel.mesh']);
    expect(authorizer.authorize(request, 'write').name).toBe('collector');
    expect(() => authorizer.authorize(request, 'read')).toThrow('collector has write, metrics');
    expect(authorizer.authorize({ ...createRequest('Bearer team'), socket: request.socket }, 'read').name).toBe('team');
  });

  test('is ignored on requests proxied by a gateway', async () => {
    const request = {
      ...(await createRequestWithCertificate(authority, ['otel.mesh'])),
      headers: { [gatewayHeader]: '1' },
    };
    expect(() => authorizer.authorize(request, 'write')).toThrow('this needs a token');
  });

  test('is ignored if it is untrusted or not listed in the file', async () => {
    const untrusted = await createRequestWithCertificate(await TestAuthority.create(), ['otel.mesh']);
    const unlisted = await createRequestWithCertificate(authority, ['otel.mesh.example']);
    for (const request of [untrusted, unlisted])
      expect(() => authorizer.authorize(request, 'write')).toThrow('this needs a token');
  });
});
