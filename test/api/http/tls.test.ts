/** One node with `--tls`, as clients see it. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import type { Logger } from '../../../src/common/logger.ts';
import { TestAuthority, trustAuthorities, writeCertificates } from '../../support/certificates.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SdkSender, senderKinds } from '../../support/sdk-sender.ts';
import { TestNode } from '../test-node.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-tls-'));
/** Holds certificates that stay valid. Some tests replace those in `directory`. */
const validDirectory = join(directory, 'good');
const authority = await TestAuthority.create();
const lines: string[] = [];
const record = (_fields: object, message: string): void => void lines.push(message);
const logger: Logger = { debug: record, info: record, warn: record, error: record };

let node: TestNode;
beforeAll(async () => {
  for (const path of [directory, validDirectory])
    writeCertificates(path, await authority.issueNodeCertificate('n1'), authority.certificate);
  trustAuthorities(authority);
  vi.stubEnv('OTEL_EXPORTER_OTLP_CERTIFICATE', join(directory, 'ca.crt'));
  node = await TestNode.start({ tls: { directory, mode: 'require', clientCertificates: 'none' } }, undefined, logger);
});
afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true });
});

/** Node.js warns if the TLS server name is an IP address. */
const useHostname = (address: string): string => address.replace('127.0.0.1', 'localhost');

test.each(senderKinds)('an exporter that trusts the CA sends spans over %s', async (kind) => {
  const sender = new SdkSender({ kind, http: node.url, grpc: useHostname(node.grpcAddress) });
  expect(await sender.exportBatch()).toBe('success');
  const [traceId = ''] = sender.ackedSpanIds.keys();
  expect((await fetch(`${node.url}/api/v1/traces/${traceId}`)).status).toBe(200);
  await sender.stop();
});

test.each(['http', 'grpc'] as const)(
  'the %s port explains to a plaintext client that TLS is required',
  async (protocol) => {
    const socket = connect(node.node[protocol].port, '127.0.0.1');
    socket.write('POST /v1/traces HTTP/1.1\r\nhost: n1\r\ncontent-length: 100000\r\n\r\n');
    const [response] = (await once(socket, 'data')) as [Buffer];
    expect(response.toString()).toMatch(/^HTTP\/1.1 400 .*\r\n\r\nthis port requires TLS: use https:/s);
    socket.destroy();
    expect(lines.join('\n')).toContain(
      `rejected plaintext connection on the ${protocol === 'http' ? 'HTTP' : 'gRPC'} port: use https:// in the client endpoint`,
    );
  },
);

test('a plaintext gRPC client receives the reason as a gRPC status', async () => {
  const client = new GrpcClient(node.grpcAddress);
  expect(await client.export(Buffer.alloc(0))).toMatchObject({
    code: 9,
    message: 'this port requires TLS: use https:// in the endpoint',
  });
  client.close();
});

test('logs why a handshake failed', async () => {
  const socket = connectTls({ port: node.node.http.port, host: '127.0.0.1', ALPNProtocols: ['h2'] });
  await once(socket, 'error');
  expect(lines).toContainEqual(expect.stringContaining('on the HTTP port: the client supports only HTTP/2'));
});

test('uses reloaded certificates for new connections, and keeps existing connections open', async () => {
  const { port } = node.node.http;
  const existing = connectTls({ port, host: '127.0.0.1' });
  await once(existing, 'secureConnect');
  const renewed = await authority.issueNodeCertificate('n1', { names: ['renewed', '127.0.0.1'] });
  writeCertificates(directory, renewed, authority.certificate);
  await node.node.reloadFiles();
  const fresh = connectTls({ port, host: '127.0.0.1' });
  await once(fresh, 'secureConnect');
  expect(fresh.getPeerX509Certificate()?.subject).toBe('CN=renewed');
  existing.write('GET /readyz HTTP/1.1\r\nhost: n1\r\n\r\n');
  const [response] = (await once(existing, 'data')) as [Buffer];
  expect(response.toString()).toContain('200 OK');
  for (const socket of [existing, fresh]) socket.destroy();
});

test('ignores invalid certificate files, and counts the failure', async () => {
  const failures = 'quorate_tls_reload_failures_total{use="clients"}';
  expect(await node.readMetric(failures)).toBe(0);
  const { certificate } = await authority.issueNodeCertificate('n1');
  const { key } = await authority.issueNodeCertificate('n1');
  writeCertificates(directory, { certificate, key }, authority.certificate);
  await node.node.reloadFiles();
  await node.node.reloadFiles();
  expect(lines.filter((line) => line.includes('tls.key does not match tls.crt'))).toHaveLength(1);
  expect(await node.readMetric(failures)).toBe(1);
  const expiry = await node.readMetric('quorate_tls_certificate_not_after_timestamp_seconds{use="clients"}');
  expect(expiry).toBeGreaterThan(Date.now() / 1_000);
});

test('the connection gauge returns to zero after all clients disconnect', async () => {
  await eventually('no connection', async () => (await node.readMetric('quorate_connections{protocol="grpc"}')) === 0);
});

test('with --tls-mode prefer, accepts both TLS and plaintext clients', async () => {
  const mixedNode = await TestNode.start({
    tls: { directory: validDirectory, mode: 'prefer', clientCertificates: 'none' },
  });
  for (const url of [mixedNode.url, mixedNode.url.replace('https:', 'http:')]) {
    const grpc = new SdkSender({ kind: 'grpc', http: url, grpc: useHostname(mixedNode.grpcAddress) });
    expect(await grpc.exportBatch()).toBe('success');
    await grpc.stop();
    expect((await fetch(`${url}/readyz`)).status).toBe(200);
  }
  await mixedNode.stop();
});

test.each(['http', 'grpc'] as const)(
  'the %s port closes clients that stall before, during or after the handshake',
  async (protocol) => {
    const tls = { directory: validDirectory, mode: 'require', clientCertificates: 'none' } as const;
    const limitedNode = await TestNode.start({ tls, headersTimeoutMs: 1_000, requestTimeoutMs: 2_000 });
    const { port } = limitedNode.node[protocol];
    const silent = connect(port, '127.0.0.1');
    const halfHandshake = connect(port, '127.0.0.1');
    halfHandshake.write(Buffer.from([0x16, 3, 1, 2, 0, 1]));
    const slow = [silent, halfHandshake];
    if (protocol === 'http') {
      const halfRequest = connectTls({ port, host: '127.0.0.1' });
      halfRequest.write('GET /readyz HTTP/1.1\r\nhost: ');
      slow.push(halfRequest);
    }
    await Promise.all(slow.map((socket) => once(socket.resume(), 'close')));
    await limitedNode.stop();
  },
);
