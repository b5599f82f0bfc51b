/**
 * The route declarations of /api/v1 are complete. test/support/response-validation.ts checks the responses in all API
 * tests.
 */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { FastifyInstance } from 'fastify';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { Route } from '../../../src/api/v1/route.ts';
import { routes } from '../../../src/api/v1/routes.ts';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { findViolations } from '../../support/response-validation.ts';
import { TestNode } from '../test-node.ts';

const declared: readonly Route[] = Object.values(routes);
const declaredNames = declared.map(({ method, path }) => `${method} ${path}`).toSorted();

/** Calls `start`, and returns the /api/v1 routes that the started server has registered. */
async function listRegisteredRoutes(start: () => Promise<{ stop(): Promise<void> }>): Promise<string[]> {
  let registeredRoutes: string[] = [];
  const instrument = (message: unknown): void => {
    const { fastify } = message as { fastify: FastifyInstance };
    const names = new Set<string>();
    fastify.addHook('onRoute', ({ method, url, config }) => {
      if (url.startsWith('/api/v1') && method !== 'HEAD')
        names.add(`${String(method)} ${url}${config?.declaration === undefined ? ' (undeclared)' : ''}`);
    });
    fastify.addHook('onListen', async () => void (registeredRoutes = [...names].toSorted()));
  };
  subscribe('fastify.initialization', instrument);
  const server = await start().finally(() => unsubscribe('fastify.initialization', instrument));
  await server.stop();
  return registeredRoutes;
}

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
});
afterAll(() => node.stop());

describe('the registered routes equal the declared ones', () => {
  test('on a node', async () => {
    expect(await listRegisteredRoutes(() => TestNode.start())).toEqual(declaredNames);
  });

  test('on a gateway for one cluster', async () => {
    expect(await listRegisteredRoutes(() => TestGateway.start({ members: [node.url] }))).toEqual(declaredNames);
  });

  test('on a gateway with cells', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-routes-'));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    const cells = join(directory, 'cells.json');
    writeFileSync(cells, JSON.stringify({ cells: [{ name: 'a', state: 'write', urls: [node.url] }] }));
    expect(await listRegisteredRoutes(() => TestGateway.start({ cells }))).toEqual(declaredNames);
  });
});

test('every route declares exactly the parameters in its path', () => {
  for (const { path, params = {} } of declared)
    expect(Object.keys(params), path).toEqual([...path.matchAll(/:(\w+)/g)].map(([, name]) => name));
});

test.each([
  '/api/v1/usual?at=now&from=never',
  '/api/v1/traces?step=never',
  '/api/v1/cluster?consistency=eventual',
  '/api/v1/cluster/holds?consistensy=linearizable',
])('an invalid parameter is ignored if the request does not use it: %s', async (path) => {
  expect((await fetch(node.url + path)).status).toBe(200);
});

test.each([
  ['an undeclared field', 'application/json', '{"allowed":true,"reason":"admin"}'],
  ['a missing field', 'application/json', '{}'],
  ['a field of the wrong type', 'application/json', '{"allowed":1}'],
  ['an undeclared media type', 'application/x-ndjson', '{"allowed":true}\n'],
])('response validation reports %s', (_name, type, body) => {
  expect(findViolations(routes.getDeletionPermission, 200, type, body)).toHaveLength(1);
});
