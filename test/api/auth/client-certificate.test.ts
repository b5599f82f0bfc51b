import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { connect, createServer, type TLSSocket } from 'node:tls';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { getVerifiedNames } from '../../../src/api/auth/client-certificate.ts';
import type { KeyPair } from '../../../src/cli/commands/auth/certificate-authority.ts';
import { expired, TestAuthority, trustForTests, writeCertificates } from '../../support/certificates.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { HttpClient } from '../../support/http.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';
import { OneNode } from '../one-node.ts';

const authority = await TestAuthority.create();
const stranger = await TestAuthority.create();
const { certificate: cert, key } = await authority.node('n1');
const server = createServer({ cert, key, ca: authority.certificate, requestCert: true, rejectUnauthorized: false });

beforeAll(() => once(server.listen(0, '127.0.0.1'), 'listening'));
afterAll(() => void server.close());

/** The names that a server learns from a client with this certificate. */
async function namesOf(client: KeyPair | null): Promise<readonly string[]> {
  const { port } = server.address() as AddressInfo;
  const own = client === null ? {} : { cert: client.certificate, key: client.key };
  const accepted = once(server, 'secureConnection');
  const socket = connect({ port, host: '127.0.0.1', ca: authority.certificate, ...own }).on('error', () => undefined);
  const [served] = (await accepted) as [TLSSocket];
  const names = getVerifiedNames(served);
  expect(getVerifiedNames(served)).toEqual(names);
  socket.destroy();
  return names;
}

test('a valid certificate proves its names', async () => {
  const names = ['otel.mesh', 'collector'];
  expect(await namesOf(await authority.client('otel.mesh', { names }))).toEqual(names);
});

test('nothing else proves any name', async () => {
  expect(getVerifiedNames(undefined)).toEqual([]);
  expect(await namesOf(null)).toEqual([]);
  expect(await namesOf(await stranger.client('otel.mesh'))).toEqual([]);
  expect(await namesOf(await authority.client('otel.mesh', { validity: expired }))).toEqual([]);
  expect(await namesOf(await authority.client('otel.mesh', { purposes: ['server'] }))).toEqual([]);
});

describe.each(['optional', 'required'] as const)('a node with --client-certificates %s', (clientCertificates) => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-clients-'));
  let node: OneNode;
  beforeAll(async () => {
    trustForTests(authority);
    writeCertificates(directory, await authority.node('n1'), authority.certificate);
    node = await OneNode.start({ tls: { directory, mode: 'require', clientCertificates } });
  });
  afterAll(async () => {
    await node.stop();
    rmSync(directory, { recursive: true });
  });

  /** What a client gets over HTTP, and over gRPC. */
  async function answers(own: KeyPair | null): Promise<{ readonly http: string; readonly grpc: string }> {
    const [http, grpc] = [new HttpClient(node.url, own), new GrpcClient(node.grpcAddress, { own })];
    const { status, body } = await http.send({ path: '/api/v1/cluster', timeoutMs: hangTimeoutMs });
    const { error = { message: '' } } = JSON.parse(body.toString()) as { error?: { message: string } };
    const { code, message } = await grpc.export(Buffer.alloc(0));
    http.close();
    grpc.close();
    return { http: `${status} ${error.message}`.trim(), grpc: `${code} ${message}`.trim() };
  }

  test('a client with a valid certificate gets in', async () => {
    expect(await answers(await authority.client('otel.mesh'))).toEqual({ http: '200', grpc: '0' });
  });

  test.each([
    ['expired', () => authority.client('otel.mesh', { validity: expired }), 'it has expired'],
    ['foreign', () => stranger.client('otel.mesh'), 'it is not signed by an authority (CA) that this side trusts'],
    [
      'for servers',
      () => authority.client('otel.mesh', { purposes: ['server'] }),
      'it is made for another purpose (its extended key usage)',
    ],
  ])('a certificate that is %s is refused with the reason', async (_, make, fault) => {
    const why = `the certificate for otel.mesh is refused: ${fault}`;
    expect(await answers(await make())).toEqual({ http: `401 ${why}`, grpc: `16 ${why}` });
  });

  test('a client without a certificate', async () => {
    const http = new HttpClient(node.url);
    expect((await http.send({ path: '/readyz', timeoutMs: hangTimeoutMs })).status).toBe(200);
    const { status, body } = await http.send({ path: '/api/v1/cluster', timeoutMs: hangTimeoutMs });
    expect(status).toBe(clientCertificates === 'optional' ? 200 : 401);
    if (status === 401) expect(body.toString()).toContain('this node takes only clients with a certificate');
    http.close();
  });
});
