/** Client certificates (mutual TLS): which names they prove, and how a node rejects invalid ones. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { connect, createServer, type TLSSocket } from 'node:tls';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { getVerifiedNames } from '../../../src/api/auth/client-certificate.ts';
import type { CertificateWithKey } from '../../../src/cli/commands/auth/certificate-authority.ts';
import { expiredValidity, TestAuthority, trustAuthorities, writeCertificates } from '../../support/certificates.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { HttpClient } from '../../support/http.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';
import { TestNode } from '../test-node.ts';

const authority = await TestAuthority.create();
const untrustedAuthority = await TestAuthority.create();
const { certificate: cert, key } = await authority.issueNodeCertificate('n1');
const server = createServer({ cert, key, ca: authority.certificate, requestCert: true, rejectUnauthorized: false });

beforeAll(() => once(server.listen(0, '127.0.0.1'), 'listening'));
afterAll(() => void server.close());

/** Connects with the given certificate and returns the names that the server verifies. */
async function verifyClient(client: CertificateWithKey | null): Promise<readonly string[]> {
  const { port } = server.address() as AddressInfo;
  const credentials = client === null ? {} : { cert: client.certificate, key: client.key };
  const accepted = once(server, 'secureConnection');
  const socket = connect({ port, host: '127.0.0.1', ca: authority.certificate, ...credentials }).on(
    'error',
    () => undefined,
  );
  const [serverSocket] = (await accepted) as [TLSSocket];
  const names = getVerifiedNames(serverSocket);
  expect(getVerifiedNames(serverSocket)).toEqual(names);
  socket.destroy();
  return names;
}

test('returns the names of a valid certificate', async () => {
  const names = ['otel.mesh', 'collector'];
  expect(await verifyClient(await authority.issueClientCertificate('otel.mesh', { names }))).toEqual(names);
});

test('returns no names for a missing, untrusted, expired or server-only certificate', async () => {
  expect(getVerifiedNames(undefined)).toEqual([]);
  expect(await verifyClient(null)).toEqual([]);
  expect(await verifyClient(await untrustedAuthority.issueClientCertificate('otel.mesh'))).toEqual([]);
  expect(
    await verifyClient(await authority.issueClientCertificate('otel.mesh', { validity: expiredValidity })),
  ).toEqual([]);
  expect(await verifyClient(await authority.issueClientCertificate('otel.mesh', { purposes: ['server'] }))).toEqual([]);
});

describe.each(['optional', 'required'] as const)('a node with --client-certificates %s', (clientCertificates) => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-clients-'));
  let node: TestNode;
  beforeAll(async () => {
    trustAuthorities(authority);
    writeCertificates(directory, await authority.issueNodeCertificate('n1'), authority.certificate);
    node = await TestNode.start({ tls: { directory, mode: 'require', clientCertificates } });
  });
  afterAll(async () => {
    await node.stop();
    rmSync(directory, { recursive: true });
  });

  /** Returns the status and error message that a client receives over HTTP and over gRPC. */
  async function sendRequests(
    keyPair: CertificateWithKey | null,
  ): Promise<{ readonly http: string; readonly grpc: string }> {
    const [http, grpc] = [new HttpClient(node.url, keyPair), new GrpcClient(node.grpcAddress, { keyPair })];
    const { status, body } = await http.send({ path: '/api/v1/cluster', timeoutMs: hangTimeoutMs });
    const { error = { message: '' } } = JSON.parse(body.toString()) as { error?: { message: string } };
    const { code, message } = await grpc.export(Buffer.alloc(0));
    http.close();
    grpc.close();
    return { http: `${status} ${error.message}`.trim(), grpc: `${code} ${message}`.trim() };
  }

  test('accepts a client with a valid certificate', async () => {
    expect(await sendRequests(await authority.issueClientCertificate('otel.mesh'))).toEqual({ http: '200', grpc: '0' });
  });

  test.each([
    ['expired', () => authority.issueClientCertificate('otel.mesh', { validity: expiredValidity }), 'it has expired'],
    ['untrusted', () => untrustedAuthority.issueClientCertificate('otel.mesh'), 'it is not signed by a trusted CA'],
    [
      'valid only for servers',
      () => authority.issueClientCertificate('otel.mesh', { purposes: ['server'] }),
      'its extended key usage does not allow this purpose',
    ],
  ])('rejects a certificate that is %s, and reports the reason', async (_, createCertificate, reason) => {
    const message = `invalid client certificate for otel.mesh: ${reason}`;
    expect(await sendRequests(await createCertificate())).toEqual({ http: `401 ${message}`, grpc: `16 ${message}` });
  });

  test('accepts a client without a certificate only if certificates are optional, except for health checks', async () => {
    const http = new HttpClient(node.url);
    expect((await http.send({ path: '/readyz', timeoutMs: hangTimeoutMs })).status).toBe(200);
    const { status, body } = await http.send({ path: '/api/v1/cluster', timeoutMs: hangTimeoutMs });
    expect(status).toBe(clientCertificates === 'optional' ? 200 : 401);
    if (status === 401) expect(body.toString()).toContain('a client certificate is required');
    http.close();
  });
});
