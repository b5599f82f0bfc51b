/** A redirect must never turn a request that changes data into a GET. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { postExport } from '../../../src/cli/client/post-export.ts';
import { fetchPreservingMethod } from '../../../src/cli/client/redirects.ts';
import { withVersion } from '../mock-version.ts';

const headers = { authorization: 'Bearer secret' };

/**
 * Starts a server that redirects `/307/301` with status 307 to `/301`, and so on, or to `location` if one is given. A
 * request for `/` is recorded, and succeeds.
 */
async function startServer(location?: string): Promise<{ url: string; received: object[] }> {
  const received: object[] = [];
  const server = createServer(
    withVersion((request, response) => {
      void text(request).then((body) => {
        const [, status = '', ...rest] = (request.url ?? '').split('/');
        if (status === '')
          received.push({ method: request.method, body, authorization: request.headers.authorization });
        else response.writeHead(Number(status), { location: location ?? `/${rest.join('/')}` });
        return response.end();
      });
    }),
  ).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => {
    server.closeAllConnections();
    server.close();
  });
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, received };
}

test.each([
  ['POST', '307/308'],
  ['DELETE', '301/302/307/308'],
  ['GET', '301/302/303/307/308'],
])('%s follows %s', async (method, statuses) => {
  const { url, received } = await startServer();
  const body = method === 'POST' ? 'data' : null;
  expect((await fetchPreservingMethod(`${url}/${statuses}`, { method, headers, body })).status).toBe(200);
  expect(received).toEqual([{ method, body: body ?? '', ...headers }]);
});

test.each([
  ['POST', '301'],
  ['POST', '302'],
  ['POST', '303'],
  ['POST', '307/301'],
  ['POST', '308/302'],
  ['DELETE', '303'],
  ['DELETE', '301/303'],
])('%s fails at %s', async (method, statuses) => {
  const { url, received } = await startServer();
  await expect(fetchPreservingMethod(`${url}/${statuses}`, { method, headers })).rejects.toThrow(
    `(${statuses.slice(-3)}), so the request had no effect`,
  );
  expect(received).toEqual([]);
});

test.each([301, 302, 303])('an export fails at %i, and is not retried as a connection error', async (status) => {
  const { url, received } = await startServer('/');
  await expect(postExport(`${url}/${status}`, 'traces', new Uint8Array(1))).rejects.toThrow(
    `(${status}), so the request had no effect`,
  );
  expect(received).toEqual([]);
});

test('does not send credentials to another origin', async () => {
  const other = await startServer();
  const { url } = await startServer(other.url);
  await fetchPreservingMethod(`${url}/307`, { method: 'POST', headers, body: 'data' });
  expect(other.received).toEqual([{ method: 'POST', body: 'data', authorization: undefined }]);
});

test.each([
  ['/307', 'redirects more than 20 times'],
  ['data:,ok', 'redirects to data:,ok'],
  ['http://[', 'redirects to http://['],
])('fails at a redirect to %s', async (location, message) => {
  const { url } = await startServer(location);
  await expect(fetchPreservingMethod(`${url}/307`, { method: 'POST', headers })).rejects.toThrow(message);
});
