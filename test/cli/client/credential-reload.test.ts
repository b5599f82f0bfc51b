/** `quorate backup --every` reloads its credentials before every run. */
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import type { TLSSocket } from 'node:tls';
import { getGlobalDispatcher, setGlobalDispatcher } from 'undici';
import { expect, onTestFinished, test } from 'vitest';
import { registerCredentialFlags, reloadCredentials } from '../../../src/cli/client/credentials.ts';
import { fetchJson } from '../../../src/cli/client/fetch-json.ts';
import { TestAuthority, writeCertificates } from '../../support/certificates.ts';
import { createTestDirectory } from '../../support/fixtures.ts';

test('reloading keeps the connections until the certificate is renewed, and then closes them', async () => {
  const authority = await TestAuthority.create();
  const { certificate: cert, key } = await authority.issueNodeCertificate('n1');
  const server = createServer({ cert, key, ca: authority.certificate, requestCert: true }, (request, response) =>
    response.end(JSON.stringify((request.socket as TLSSocket).getPeerCertificate().subject.CN)),
  );
  // Longer than the test, so that no connection closes because it is idle.
  server.keepAliveTimeout = 600_000;
  const sockets: TLSSocket[] = [];
  server.on('secureConnection', (socket: TLSSocket) => sockets.push(socket));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;

  const directory = createTestDirectory('credential-reload');
  const originalDispatcher = getGlobalDispatcher();
  onTestFinished(() => {
    registerCredentialFlags({});
    reloadCredentials();
    setGlobalDispatcher(originalDispatcher);
    server.close().closeAllConnections();
  });
  registerCredentialFlags({ 'ca-file': join(directory, 'ca.crt'), certificate: directory });
  const renewCertificate = async (name: string): Promise<void> =>
    writeCertificates(directory, await authority.issueClientCertificate(name), authority.certificate);
  const reloadAndFetchName = (): Promise<unknown> => {
    reloadCredentials();
    return fetchJson(url, '/');
  };

  await renewCertificate('old');
  for (let run = 0; run < 10; run += 1) expect(await reloadAndFetchName()).toBe('old');
  // A request can start before the previous connection has returned to the pool.
  expect(sockets.length).toBeLessThanOrEqual(2);

  const oldSockets = [...sockets];
  await renewCertificate('new');
  expect(await reloadAndFetchName()).toBe('new');
  await expect.poll(() => oldSockets.every(({ destroyed }) => destroyed)).toBe(true);
});
