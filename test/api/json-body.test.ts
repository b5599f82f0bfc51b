/** Every route that can receive a body bounds its size and nesting before parsing it. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { FastifyInstance } from 'fastify';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { limits } from '../../src/limits.ts';
import { OneNode } from './one-node.ts';

/** These stream their bodies, within the limits for exports (test/system/bombs.test.ts). */
const streamedRoutes = /^\/v1\/|\/api\/v2\/spans$/;
const routes: { readonly method: string; readonly path: string }[] = [];
let node: OneNode;

function collectRoutes(message: unknown): void {
  (message as { readonly fastify: FastifyInstance }).fastify.addHook('onRoute', ({ method: methods, url }) => {
    for (const method of [methods].flat())
      if (!['GET', 'HEAD'].includes(method) && !streamedRoutes.test(url))
        routes.push({ method, path: url.replaceAll(/:\w+/g, 'a1'.repeat(16)) });
  });
}

beforeAll(async () => {
  subscribe('fastify.initialization', collectRoutes);
  node = await OneNode.start().finally(() => unsubscribe('fastify.initialization', collectRoutes));
});
afterAll(() => node.stop());

const nest = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth);

async function send(method: string, path: string, body: string): Promise<{ status: number; text: string }> {
  const response = await fetch(`${node.url}${path}`, { method, body, headers: { 'content-type': 'application/json' } });
  return { status: response.status, text: await response.text() };
}

test('every route rejects deeply nested JSON', async () => {
  expect(routes.length).toBeGreaterThan(10);
  for (const { method, path } of routes) {
    const { status, text } = await send(method, path, nest(limits.jsonBodyDepthMax + 1));
    expect.soft([status, text], `${method} ${path}`).toEqual([400, expect.stringContaining('nested')]);
  }
});

test('every route rejects oversized JSON', async () => {
  const body = JSON.stringify('x'.repeat(limits.jsonBodyBytesMax));
  for (const { method, path } of routes)
    expect.soft((await send(method, path, body)).status, `${method} ${path}`).toBe(413);
});

test('brackets and escaped quotes inside strings do not count as nesting', async () => {
  const where = `note=${JSON.stringify(`"${'['.repeat(100)}`)}`;
  expect(await send('POST', '/api/v1/deletions/found', JSON.stringify({ where }))).toMatchObject({ status: 200 });
});
