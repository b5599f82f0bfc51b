/** Runs commands with several nodes in `--url`. Each "node" is a proxy with its own fault, in front of one real node. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage, request as sendRequest, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { saveSession } from '../../../src/cli/client/sessions.ts';
import { settingTables } from '../../../src/cli/known-settings.ts';
import { connectionSettings } from '../../../src/config/client-flags.ts';
import { InvalidValue } from '../../../src/config/settings.ts';
import { TestNode } from '../../api/test-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { deriveSpanId, deriveTraceId, sendSpans, toNs } from '../../support/json-spans.ts';
import { runCli } from '../run-quorate.ts';
import { startCommand } from '../start-command.ts';

const traceId = deriveTraceId('order');
/** Nothing listens on this port. */
const stoppedUrl = 'http://127.0.0.1:1';
let node: TestNode;
const sendOrder = (id: string) =>
  sendSpans(node.url, [{ trace: 'order', id, startNs: toNs(Date.now()), endNs: toNs(Date.now()) }]);

beforeAll(async () => {
  node = await TestNode.start();
  await sendOrder('pay');
});
afterAll(() => node.stop());

async function startServer(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const forward: RequestListener = (request, response) => {
  const { method, headers } = request;
  const upstream = sendRequest(`${node.url}${request.url}`, { method, headers, agent: false }, (received) =>
    received.on('error', () => undefined).pipe(response.writeHead(received.statusCode ?? 500, received.headers)),
  );
  request.pipe(upstream.on('error', () => response.destroy()));
  response.once('close', () => upstream.destroy());
};

const respondNotReady: RequestListener = (_request, response) =>
  response.writeHead(503, { 'content-type': 'application/json' }).end('{"ready":false,"waiting":"no leader"}');
const respondLeaderless: RequestListener = (_request, response) =>
  response.writeHead(200, { 'quorate-leaderless': 'true' }).end('{"ready":true,"waiting":null}');
const respondBadGateway: RequestListener = (_request, response) =>
  response.writeHead(502, { 'content-type': 'text/html' }).end('<h1>502 Bad Gateway</h1>');
const dropConnection: RequestListener = (request) => request.socket.destroy();

/** Starts two nodes. The first to receive a request that `isFatal` selects fails from then on. */
async function startTwoNodes(isFatal: (request: IncomingMessage) => boolean, fail = dropConnection) {
  const fatalRequests: string[] = [];
  let failedName: string | null = null;
  const urls = await Promise.all(
    ['a', 'b'].map((name) =>
      startServer((request, response) => {
        if (isFatal(request)) {
          fatalRequests.push(`${request.method} ${request.url}`);
          failedName ??= name;
        }
        (failedName === name ? fail : forward)(request, response);
      }),
    ),
  );
  return { url: urls.join(), fatalRequests };
}

test('every --url accepts several nodes', () => {
  const parsers = new Set(settingTables.flatMap(({ url }) => url?.parse ?? []));
  expect([...parsers]).toEqual([connectionSettings.url.parse]);
});

test.each([
  ['http://a:1/,b:2, https://c', ['http://a:1', 'http://b:2', 'https://c']],
  ['http://a/x,http://b/x,http://a/x', ['http://a/x', 'http://b/x']],
  ['http://a/x,y;z', ['http://a/x,y;z']],
  ['http://a,b', expect.any(InvalidValue)],
  [',', expect.any(InvalidValue)],
])('parses --url %s', (text, expected) => {
  expect(connectionSettings.url.parse(text)).toEqual(expected);
});

test.each<[string, RequestListener | null]>([
  ['is stopped', null],
  ['never responds', () => undefined],
  ['drops connections', dropConnection],
  ['is not ready', respondNotReady],
  ['is ready without a leader', respondLeaderless],
  ['is down behind a proxy', respondBadGateway],
])('a command skips a node that %s', async (_, listener) => {
  const url = listener === null ? stoppedUrl : await startServer(listener);
  const result = await runCli(['trace', 'get', traceId], { QUORATE_URL: `${url},${node.url}` });
  expect(result).toEqual({ code: 0, stdout: expect.stringContaining('pay'), stderr: '' });
});

test.each([
  ['verify', 'Checked 1 node'],
  ['ready', 'is ready'],
  ['cluster status', 'leader'],
])('`%s` skips a stopped node', async (command, expected) => {
  const { stdout } = await runCli([...command.split(' '), '--url', `${stoppedUrl},${node.url}`]);
  expect(stdout).toContain(expected);
});

test('a node that is ready without a leader is preferred to one that is not ready', async () => {
  const urls = [await startServer(respondNotReady), await startServer(respondLeaderless)];
  expect(await runCli(['ready', '--url', urls.join()])).toMatchObject({ code: 0 });
});

test('without a ready node, a command uses one that responds', async () => {
  const urls = [stoppedUrl, await startServer(respondBadGateway), await startServer(respondNotReady)];
  const { code, stderr } = await runCli(['ready', '--url', urls.join()]);
  expect([code, stderr]).toEqual([1, expect.stringContaining(`${urls[2]} is unavailable (503: no leader)`)]);
});

test('if no node responds, the reason is given for each', async () => {
  const proxyUrl = await startServer(respondBadGateway);
  const { code, stderr } = await runCli(['cluster', 'status', '--url', `${stoppedUrl},${proxyUrl}`]);
  expect([code, stderr]).toEqual([1, expect.stringContaining(`${stoppedUrl} (ECONNREFUSED), ${proxyUrl} (HTTP 502)`)]);
});

test('`cluster ok-to-stop` does not guess which node is to be stopped', async () => {
  const { code, stderr } = await runCli(['cluster', 'ok-to-stop', '--url', `${stoppedUrl},${node.url}`]);
  expect([code, stderr]).toEqual([1, expect.stringContaining('pass the node to be stopped')]);
});

test.each([
  ['cluster add n2', dropConnection],
  ['cluster remove n2', respondBadGateway],
  ['cluster transfer', respondBadGateway],
  ['cluster mode ap', dropConnection],
  [`trace hold ${traceId} --ticket 1`, dropConnection],
  [`trace delete ${traceId} --ticket 1`, dropConnection],
])('`%s` does not repeat a change whose response is lost', async (command, fail) => {
  const { url, fatalRequests } = await startTwoNodes(({ method }) => method !== 'GET', fail);
  const { code, stderr } = await runCli([...command.split(' '), '--url', url]);
  expect([code, stderr]).toEqual([1, expect.stringContaining('may have taken effect')]);
  expect(fatalRequests).toHaveLength(1);
});

test.each([dropConnection, respondBadGateway])('a long query is repeated on another node (%#)', async (fail) => {
  const { url, fatalRequests } = await startTwoNodes((request) => request.url?.includes('/aggregate') === true, fail);
  expect(await runCli(['trace', 'aggregate', '--url', url])).toMatchObject({ code: 0 });
  expect(fatalRequests).toHaveLength(2);
});

test('an import continues on another node', async () => {
  const directory = createTestDirectory('import');
  const file = join(directory, 'traces.json');
  const timeNs = String(toNs(Date.now()));
  const span = { traceId, spanId: deriveSpanId('a'), name: 'a', startTimeUnixNano: timeNs, endTimeUnixNano: timeNs };
  writeFileSync(file, JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] }));
  const { url } = await startTwoNodes(({ method }) => method === 'POST');
  const result = await runCli(['import', file, '--url', url], { XDG_STATE_HOME: directory });
  expect(result).toMatchObject({ code: 0, stdout: expect.stringContaining('Sent 1 span') });
});

test('a continuous backup continues on another node', async () => {
  const { url } = await startTwoNodes((request) => request.url?.startsWith('/api/v1/log') === true);
  const getOutput = startCommand(['backup', '--to', createTestDirectory('backup'), '--every', '1m', '--url', url]);
  await expect.poll(getOutput).toMatch(/backup failed.*backup complete/s);
});

test.each([502, 503, 504])('`trace tail` reconnects after a proxy has returned %i', async (status) => {
  let tailCount = 0;
  const url = await startServer((request, response) => {
    if (request.url?.startsWith('/api/v1/tail') !== true) return response.end('{"members":[]}');
    tailCount += 1;
    return tailCount === 2 ? response.writeHead(status).end('<h1>Error</h1>') : response.end('id: e-1\n\n');
  });
  await expect.poll(startCommand(['trace', 'tail', '--url', url])).toContain('Reconnected');
});

test('a session from one node is used on another, and `logout` removes it', async () => {
  const env = { XDG_STATE_HOME: createTestDirectory('sessions') };
  vi.stubEnv('XDG_STATE_HOME', env.XDG_STATE_HOME);
  saveSession(stoppedUrl, { session: 'a.b', name: 'ada', until: '2999-01-01T00:00:00Z' });
  vi.unstubAllEnvs();
  const tokens: unknown[] = [];
  const otherUrl = await startServer((request, response) => {
    if (request.url !== '/readyz') tokens.push(request.headers.authorization);
    forward(request, response);
  });
  await runCli(['tenants', '--url', `${stoppedUrl},${otherUrl}`], env);
  expect(new Set(tokens)).toEqual(new Set(['Bearer a.b']));
  const logOut = () => runCli(['logout', '--url', `${otherUrl},${stoppedUrl}`], env);
  expect([(await logOut()).code, (await logOut()).code]).toEqual([0, 1]);
});
