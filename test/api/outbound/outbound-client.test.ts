/** The client for receivers: its errors, proxies and certificates. All servers listen on loopback. */
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { openOutboundClients, OutboundClient, type OutboundError } from '../../../src/api/outbound/outbound-client.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { OutboundTls } from '../../../src/platform/real/outbound-tls.ts';
import { startReceiver } from '../../support/alerts.ts';
import { TestAuthority, writeCertificates } from '../../support/certificates.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';

async function startServer(listener: RequestListener) {
  const server = createServer(listener);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { server, address, url: `http://${address}` };
}

const directClient = new OutboundClient({ environment: {} });

/** Resolves with the error, or with null. */
const post = (client: OutboundClient, url: string, headers = {}): Promise<OutboundError | null> =>
  client.send({ url, headers, body: '{}', timeoutMs: hangTimeoutMs }).then(
    () => null,
    (error: unknown) => error as OutboundError,
  );

test.each([
  ['"invalid label set: invalid name"\n', ': "invalid label set: invalid name"'],
  ['', ''],
  ['<html><head><title>Error</title></head><body><pre>Cannot POST /hooks/s3cret</pre>', ': Cannot POST ***'],
  ['{"path":"\\/hooks\\/s3cret","key":"k3y%24x","auth":"open sesame"}', expect.not.stringMatching(/s3cret|k3y|sesame/)],
  ['bad\u001B[2J\r\n\u202Einput', ': bad [2J input'],
  ['2026-01-01T10:00:00.5Z request 7c9e6679-7425-40de-944b-e07fc1f90ae7 failed', ': *** request *** failed'],
  ['word '.repeat(100_000), `: ${'word '.repeat(40)}...`],
])('an error quotes a bounded and sanitized response (%#)', async (body, expected) => {
  const { url } = await startServer((_, response) => void response.writeHead(400).end(body));
  const headers = { authorization: `Basic ${btoa('me:open sesame')}` };
  const error = await post(directClient, `${url}/hooks/s3cret?key=k3y$x`, headers);
  expect(error?.message.replace('the server returned 400', '')).toEqual(expected);
});

test.each([
  ['3', 3_000],
  ['Thu, 01 Jan 2026 00:02:00 GMT', 120_000],
  ['Wed, 31 Dec 2025 00:00:00 GMT', 0],
  ['soon', 0],
])('Retry-After: %s means %i ms', async (value, retryAfterMs) => {
  const headers = { 'retry-after': value, date: 'Thu, 01 Jan 2026 00:00:00 GMT' };
  const { url } = await startServer((_, response) => void response.writeHead(429, headers).end());
  expect(await post(directClient, url)).toMatchObject({ status: 429, retryAfterMs });
});

test.each([
  ['http', 403],
  ['http', 407],
  ['https', 403],
])('an error names the proxy that denies an %s request with %i, but not its password', async (scheme, status) => {
  const proxy = await startServer((_, response) => void response.writeHead(status).end('denied'));
  proxy.server.on('connect', (_, socket) => socket.on('error', () => undefined).end(`HTTP/1.1 ${status} No\r\n\r\n`));
  const client = new OutboundClient({ environment: { HTTP_PROXY: `me:s3cret@${proxy.address}`, NO_PROXY: '' } });
  const error = await post(client, (await startReceiver()).url.replace('http', scheme));
  expect(error?.message).toMatch(new RegExp(`proxy ${proxy.address}.* ${status}`));
  expect(error?.message).not.toContain('s3cret');
});

async function startMutualTlsReceiver() {
  const [authority, directory] = [await TestAuthority.create(), createTestDirectory('certificates')];
  const { certificate: cert, key } = await authority.issueNodeCertificate('receiver');
  const { url } = await startReceiver({ cert, key, ca: authority.certificate, requestCert: true });
  return { authority, directory, url };
}

test.each(['directly', 'through a proxy'])(
  'reloads the CA and the client certificate, connecting %s',
  async (route) => {
    const { authority, directory, url } = await startMutualTlsReceiver();
    const proxy = await startServer((_, response) => void response.writeHead(500).end());
    proxy.server.on('connect', (_, socket) => {
      const inner = connect(Number(new URL(url).port), '127.0.0.1').on('error', () => socket.destroy());
      socket.on('error', () => inner.destroy()).write('HTTP/1.1 200 OK\r\n\r\n');
      socket.pipe(inner).pipe(socket);
    });
    const client = new OutboundClient({
      tls: new OutboundTls({ directory, nodeDirectory: null, logger: silentLogger }),
      environment: route === 'directly' ? {} : { HTTPS_PROXY: proxy.address, NO_PROXY: '' },
    });
    expect((await post(client, url))?.message).toContain('add its CA to --outbound-tls');
    writeFileSync(join(directory, 'ca.crt'), authority.certificate);
    expect((await post(client, url))?.message).toContain('unreachable');
    writeCertificates(directory, await authority.issueClientCertificate('quorate'), authority.certificate);
    expect(await post(client, url)).toBeNull();
    writeFileSync(join(directory, 'tls.key'), 'truncated');
    expect(await post(client, url)).toBeNull();
  },
);

test('only servers of the cluster get the certificate of --tls, and only if it is valid for clients', async () => {
  const { authority, directory, url } = await startMutualTlsReceiver();
  const tls = { directory, mode: 'require', clientCertificates: 'none' } as const;
  const { internal, external } = await openOutboundClients({ outboundTls: null, tls }, silentLogger);
  writeCertificates(directory, await authority.issueNodeCertificate('n1'), authority.certificate);
  expect([await post(internal, url), await post(external, url)]).toEqual([null, expect.any(Error)]);

  const { certificate: cert, key } = await authority.issueNodeCertificate('n1', { purposes: ['server'] });
  writeCertificates(directory, { certificate: cert, key }, authority.certificate);
  expect(await post(internal, (await startReceiver({ cert, key })).url)).toBeNull();
  expect(await post(internal, url)).not.toBeNull();
});

test.each([
  [['tls.key'], 'both tls.crt and tls.key'],
  [['ca.crt', 'tls.crt', 'tls.key'], 'neither ca.crt nor tls.crt'],
])('an --outbound-tls directory without %j fails the start', async (missingFiles, message) => {
  const [authority, directory] = [await TestAuthority.create(), createTestDirectory('certificates')];
  writeCertificates(directory, await authority.issueClientCertificate('quorate'), authority.certificate);
  for (const name of missingFiles) rmSync(join(directory, name));
  await expect(openOutboundClients({ outboundTls: directory, tls: null }, silentLogger)).rejects.toThrow(message);
});
