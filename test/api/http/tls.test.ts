/** One node with `--tls`, as clients see it. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import type { Logger } from '../../../src/common/logger.ts';
import { TestAuthority, trustForTests, writeCertificates } from '../../support/certificates.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SdkSender, senderKinds } from '../../support/sdk-sender.ts';
import { OneNode } from '../one-node.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-tls-'));
const good = join(directory, 'good');
const authority = await TestAuthority.create();
const lines: string[] = [];
const note = (_fields: object, message: string): void => void lines.push(message);
const logger: Logger = { debug: note, info: note, warn: note, error: note };

let node: OneNode;
beforeAll(async () => {
  for (const path of [directory, good]) writeCertificates(path, await authority.node('n1'), authority.certificate);
  trustForTests(authority);
  vi.stubEnv('OTEL_EXPORTER_OTLP_CERTIFICATE', join(directory, 'ca.crt'));
  node = await OneNode.start({ tls: { directory, mode: 'require', clientCertificates: 'none' } }, undefined, logger);
});
afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true });
});

/** Node.js warns if the TLS server name is an IP address. */
const byName = (address: string): string => address.replace('127.0.0.1', 'localhost');

test.each(senderKinds)('an exporter that knows the authority sends spans by %s', async (kind) => {
  const sender = new SdkSender({ kind, http: node.url, grpc: byName(node.grpcAddress) });
  expect(await sender.exportBatch()).toBe('success');
  const [traceId = ''] = sender.acked.keys();
  expect((await fetch(`${node.url}/api/v1/traces/${traceId}`)).status).toBe(200);
  await sender.stop();
});

test.each(['http', 'grpc'] as const)('a client without TLS is told so by the %s port', async (protocol) => {
  const socket = connect(node.node[protocol].port, '127.0.0.1');
  socket.write('POST /v1/traces HTTP/1.1\r\nhost: n1\r\ncontent-length: 100000\r\n\r\n');
  const [answer] = (await once(socket, 'data')) as [Buffer];
  expect(answer.toString()).toMatch(/^HTTP\/1.1 400 .*\r\n\r\nthis port takes only TLS: use https:/s);
  socket.destroy();
  expect(lines.join('\n')).toContain(
    `a client connected to the ${protocol === 'http' ? 'HTTP' : 'gRPC'} port without TLS and was refused: use https:// in its endpoint`,
  );
});

test('a gRPC client without TLS learns the reason', async () => {
  const client = new GrpcClient(node.grpcAddress);
  expect(await client.export(Buffer.alloc(0))).toMatchObject({
    code: 9,
    message: 'this port takes only TLS: use https:// in the endpoint',
  });
  client.close();
});

test('the log says why a handshake failed', async () => {
  const socket = connectTls({ port: node.node.http.port, host: '127.0.0.1', ALPNProtocols: ['h2'] });
  await once(socket, 'error');
  expect(lines).toContain('the HTTP port refused a client: it speaks only HTTP/2, and this port takes HTTP/1.1');
});

test('new files are used for new connections, and open ones go on', async () => {
  const { port } = node.node.http;
  const open = connectTls({ port, host: '127.0.0.1' });
  await once(open, 'secureConnect');
  const renewed = await authority.node('n1', { names: ['renewed', '127.0.0.1'] });
  writeCertificates(directory, renewed, authority.certificate);
  await node.node.reloadFiles();
  const fresh = connectTls({ port, host: '127.0.0.1' });
  await once(fresh, 'secureConnect');
  expect(fresh.getPeerX509Certificate()?.subject).toBe('CN=renewed');
  open.write('GET /readyz HTTP/1.1\r\nhost: n1\r\n\r\n');
  const [answer] = (await once(open, 'data')) as [Buffer];
  expect(answer.toString()).toContain('200 OK');
  for (const socket of [open, fresh]) socket.destroy();
});

test('wrong files change nothing, and are counted', async () => {
  const failures = 'quorate_tls_reload_failures_total{use="clients"}';
  expect(await node.metric(failures)).toBe(0);
  const { certificate } = await authority.node('n1');
  const { key } = await authority.node('n1');
  writeCertificates(directory, { certificate, key }, authority.certificate);
  await node.node.reloadFiles();
  await node.node.reloadFiles();
  expect(lines.filter((line) => line.includes('tls.key is not the key of tls.crt'))).toHaveLength(1);
  expect(await node.metric(failures)).toBe(1);
  const expiry = await node.metric('quorate_tls_certificate_not_after_timestamp_seconds{use="clients"}');
  expect(expiry).toBeGreaterThan(Date.now() / 1_000);
});

test('all connections are counted, and forgotten', async () => {
  await eventually('no connection', async () => (await node.metric('quorate_connections{protocol="grpc"}')) === 0);
});

test('with --tls-mode prefer, clients with and without TLS get in', async () => {
  const both = await OneNode.start({ tls: { directory: good, mode: 'prefer', clientCertificates: 'none' } });
  for (const url of [both.url, both.url.replace('https:', 'http:')]) {
    const grpc = new SdkSender({ kind: 'grpc', http: url, grpc: byName(both.grpcAddress) });
    expect(await grpc.exportBatch()).toBe('success');
    await grpc.stop();
    expect((await fetch(`${url}/readyz`)).status).toBe(200);
  }
  await both.stop();
});

test.each(['http', 'grpc'] as const)(
  'slow clients are closed by the %s port, however far they got',
  async (protocol) => {
    const tls = { directory: good, mode: 'require', clientCertificates: 'none' } as const;
    const impatient = await OneNode.start({ tls, headersTimeoutMs: 1_000, requestTimeoutMs: 2_000 });
    const { port } = impatient.node[protocol];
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
    await impatient.stop();
  },
);
