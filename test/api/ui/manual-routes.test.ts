/** The routes that serve the manual. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import Fastify, { type FastifyInstance } from 'fastify';
import { expect, onTestFinished, test } from 'vitest';
import { sendError } from '../../../src/api/http/error-responses.ts';
import { manualRoutes } from '../../../src/api/ui/manual-routes.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { writeAuthFile } from '../../support/secrets.ts';
import { TestNode } from '../test-node.ts';

/** Each file contains its own name. */
async function createServer(
  names = ['index.html', 'holds.html', 'a.png', 'cluster/a@.service'],
): Promise<FastifyInstance> {
  const directory = createTestDirectory('manual');
  const manualFolder = join(directory, 'site');
  mkdirSync(join(manualFolder, 'cluster'), { recursive: true });
  writeFileSync(join(directory, 'outside.html'), '');
  for (const name of names) writeFileSync(join(manualFolder, name), name);
  const server = Fastify({ routerOptions: { ignoreTrailingSlash: true } });
  server.setErrorHandler((error, _request, reply) => sendError(reply, error, silentLogger));
  await server.register(manualRoutes, { manualFolder });
  return server;
}

test.each([
  ['', 'index.html', 'text/html'],
  ['holds.html?from=a/', 'holds.html', 'text/html'],
  ['a.png', 'a.png', 'image/png'],
  ['cluster/a@.service', 'cluster/a@.service', 'text/plain'],
])('serves /ui/docs/%s from %s as %s, with the policy of the UI', async (path, name, type) => {
  const { body, headers } = await (await createServer()).inject({ url: `/ui/docs/${path}` });
  expect(body).toBe(name);
  expect(headers['content-type']).toContain(type);
  expect(headers['content-security-policy']).toContain("default-src 'none'");
});

test.each([
  ['/ui/docs', '/ui/docs/'],
  ['/ui/docs/holds', '/ui/docs/holds.html'],
  ['/ui/docs/holds/', '/ui/docs/holds.html'],
  ['/ui/docs/holds.md', '/ui/docs/holds.html'],
  ['/ui/docs/holds.html/', '/ui/docs/holds.html'],
])('redirects %s to %s under any path prefix', async (url, target) => {
  const { headers } = await (await createServer()).inject({ url });
  expect(new URL(String(headers.location), `http://proxy/prefix${url}`).pathname).toBe(`/prefix${target}`);
});

test.each(['absent.html', 'cluster', '..%2Foutside.html'])('responds to /ui/docs/%s with 404', async (path) => {
  const response = await (await createServer()).inject({ url: `/ui/docs/${path}` });
  expect([response.statusCode, response.json()]).toMatchObject([404, { error: { code: 'no-such-path' } }]);
});

test('explains how to build the manual if its files are missing', async () => {
  const { statusCode, body } = await (await createServer([])).inject({ url: '/ui/docs/' });
  expect([statusCode, body]).toEqual([404, expect.stringContaining('make install')]);
});

test('a node with --auth serves the manual without credentials', async () => {
  const auth = writeAuthFile(join(createTestDirectory('manual'), 'auth.json'), { tokens: [], anonymous: ['metrics'] });
  const node = await TestNode.start({ auth });
  onTestFinished(async () => node.stop());
  expect((await fetch(`${node.url}/api/v1/traces`)).status).toBe(401);
  for (const path of ['', 'holds.html'])
    expect(await (await fetch(`${node.url}/ui/docs/${path}`)).text()).toContain('assets/manual.js');
});
