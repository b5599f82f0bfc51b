/** Every route that can receive a body bounds its size and nesting before parsing it. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { type BodyRoute, recordBodyRoutes } from '../../support/route-table.ts';
import { TestNode } from '../test-node.ts';

/** These routes stream their bodies, within the limits for exports (test/system/body-limits.test.ts). */
const exportRoutes = /^\/v1\/|\/api\/v2\/spans$/;
let routes: readonly BodyRoute[];
let node: TestNode;

beforeAll(async () => {
  const recorded = await recordBodyRoutes(() => TestNode.start());
  node = recorded.started;
  routes = recorded.routes.filter(({ path }) => !exportRoutes.test(path));
});
afterAll(() => node.stop());

const nest = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth);

async function send(method: string, path: string, body: string): Promise<{ status: number; text: string }> {
  const response = await fetch(`${node.url}${path}`, { method, body, headers: { 'content-type': 'application/json' } });
  return { status: response.status, text: await response.text() };
}

test('every route rejects deeply nested JSON', async () => {
  expect(routes.length).toBeGreaterThan(10);
  for (const { method, path } of [...routes, { method: 'POST', path: '/zipkin/api/v2/spans' }]) {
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
