/** Every command refuses a server before 1.2.0, and sends it nothing but the version check. */
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { fetchJson } from '../../../src/cli/client/fetch-json.ts';
import { postExport } from '../../../src/cli/client/post-export.ts';
import { UnsupportedServerError } from '../../../src/cli/client/server-version.ts';
import { TestNode } from '../../api/test-node.ts';
import { deepTest } from '../../support/depth.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { runCli } from '../run-quorate.ts';

const directory = createTestDirectory('server-version', afterAll);
const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
const checkPaths = ['/livez', '/api/v1/query-warnings'];

type MockResponse = readonly [status: number, body: object];
const createError = (status: number, code: string): MockResponse => [status, { error: { code, message: code } }];
const unknownRoute = createError(404, 'no-such-path');

/** Starts a server that has `/livez`, as release 1.1.0 does, and records the path of each request. */
async function startServer(responses: Record<string, MockResponse>): Promise<{ url: string; paths: string[] }> {
  const paths: string[] = [];
  // A process checks each URL once, and an earlier test may have had the same port.
  const prefix = `/${randomUUID()}`;
  const server = createServer((request, response) => {
    const path = request.url?.slice(prefix.length).replace(/\?.*/, '') ?? '';
    paths.push(path);
    const [status, body] = responses[path] ?? (path === '/livez' ? [200, { alive: true }] : unknownRoute);
    response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
  }).listen(0, '127.0.0.1');
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}${prefix}`, paths };
}

test('refuses an old server before a read, a change or an export', async () => {
  const { url, paths } = await startServer({});
  await expect(fetchJson(url, '/read')).rejects.toThrow(UnsupportedServerError);
  await expect(fetchJson(url, '/change', { body: {} })).rejects.toThrow(UnsupportedServerError);
  await expect(postExport(url, 'traces', new Uint8Array(1))).rejects.toThrow(UnsupportedServerError);
  expect(new Set(paths)).toEqual(new Set(checkPaths));
});

test.each([createError(400, 'bad-request'), createError(401, 'unauthenticated'), createError(403, 'forbidden')])(
  'accepts 1.2.0 if it responds to the check with %i, and checks it once',
  async (...rejection) => {
    const { url, paths } = await startServer({ '/api/v1/query-warnings': rejection, '/read': [200, {}] });
    await fetchJson(url, '/read');
    await fetchJson(url, '/read');
    expect(paths).toEqual([...checkPaths, '/read', '/read']);
  },
);

test('repeats the check if a proxy could not reach the server', async () => {
  const responses: Record<string, MockResponse> = { '/api/v1/query-warnings': [502, {}], '/read': [502, {}] };
  const { url } = await startServer(responses);
  await expect(fetchJson(url, '/read')).rejects.toThrow('proxy');
  responses['/api/v1/query-warnings'] = unknownRoute;
  await expect(fetchJson(url, '/read')).rejects.toThrow(UnsupportedServerError);
});

test('does not mistake a wrong path in --url for an old server', async () => {
  const node = await TestNode.start();
  onTestFinished(() => node.stop());
  expect((await fetch(`${node.url}/livez`)).headers.get('quorate-version')).toMatch(/^\d+\.\d+\.\d+/);
  await expect(fetchJson(`${node.url}/v1/traces`, '/api/v1/cluster')).rejects.toThrow('without a path');
});

test('`ready` works with an old server', async () => {
  const { url } = await startServer({ '/readyz': [200, { ready: true, waiting: null }] });
  expect(await runCli(['ready', '--url', url])).toMatchObject({ code: 0 });
});

deepTest('`import --from` refuses an old source', async () => {
  const target = await TestNode.start();
  onTestFinished(() => target.stop());
  const { url } = await startServer({ '/api/v1/cluster': [200, { clusterId: 'c', archive: null }] });
  expect(await runCli(['import', '--from', url, '--url', target.url], { XDG_STATE_HOME: directory })).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`${url} runs a release before 1.2.0`),
  });
});

const rulesPath = join(directory, 'rules.yaml');
const spansPath = join(directory, 'spans.json');
writeFileSync(rulesPath, 'rules:\n  - alert: Failed\n    query: error\n');
writeFileSync(spansPath, JSON.stringify([{ traceId, id: 'a1', name: 'sell', timestamp: 1 }]));

/** The commands that take `--url`, except for `ready`, and for `export`, which needs a node's data to send. */
const commandLines = [
  `alert list`,
  `alert test RULES`,
  `archive`,
  `archive accept a.parquet --ticket T-1`,
  `archive files`,
  `archive skip`,
  `archive stop`,
  `archive take-over --yes`,
  `archive write --to DIR/archive`,
  `backup --to DIR/backup`,
  `backup forget abcd1234`,
  `checkpoint`,
  `cluster add n4`,
  `cluster mode ap`,
  `cluster ok-to-stop`,
  `cluster remove n3`,
  `cluster replace n3 n4`,
  `cluster status`,
  `cluster sync-cells`,
  `cluster transfer`,
  `deletions`,
  `import SPANS`,
  `login`,
  `services`,
  `tenants`,
  `trace aggregate`,
  `trace delete ${traceId}`,
  `trace export`,
  `trace get ${traceId}`,
  `trace hold ${traceId} --ticket T-1`,
  `trace holds`,
  `trace prove ${traceId}`,
  `trace release ${traceId}`,
  `trace search`,
  `trace tail`,
  `verify`,
];

for (const line of commandLines)
  deepTest(`\`${line}\` refuses an old server, and names the upgrade step`, async () => {
    const { url, paths } = await startServer({});
    const args = line
      .split(' ')
      .map((word) => word.replace('DIR', directory).replace('RULES', rulesPath).replace('SPANS', spansPath));
    const { code, stderr } = await runCli([...args, '--url', url], { XDG_STATE_HOME: directory });
    expect([code, stderr]).toEqual([1, expect.stringMatching(/^[^\n]*before 1\.2\.0.*stop all nodes[^\n]*\n$/)]);
    expect(new Set(paths)).toEqual(new Set(checkPaths));
  });
