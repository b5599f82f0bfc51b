/** What browsers get from a node besides the API: the files of the web UI, and the way to them. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Fastify, { type FastifyInstance } from 'fastify';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { sendError } from '../../../src/api/http/error-responses.ts';
import { ClientWarnings } from '../../../src/api/http/client-warnings.ts';
import { uiRoutes } from '../../../src/api/ui/ui-routes.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { realClock } from '../../../src/platform/real/clock.ts';

const folder = mkdtempSync(join(tmpdir(), 'quorate-ui-'));
const page = '<!doctype html><script src="./assets/index-1a2b.js"></script>';
const html = { accept: 'text/html,*/*' };

async function serverOf(from: string): Promise<FastifyInstance> {
  const server = Fastify({ routerOptions: { ignoreTrailingSlash: true } });
  server.setErrorHandler((error, _request, reply) => sendError(reply, error, silentLogger));
  const warnings = new ClientWarnings({ clock: realClock, logger: silentLogger });
  await server.register(uiRoutes, { warnings, ports: { http: 1, grpc: 2 }, folder: from });
  return server;
}

let server: FastifyInstance;
beforeAll(async () => {
  mkdirSync(join(folder, 'assets'));
  writeFileSync(join(folder, 'index.html'), page);
  writeFileSync(join(folder, 'assets/index-1a2b.js'), 'start()');
  writeFileSync(join(folder, 'assets/log-worker-3c4d.js'), 'read()');
  server = await serverOf(folder);
});
afterAll(() => rmSync(folder, { recursive: true }));

test('every place within the UI is the same page, under a policy that forbids foreign scripts', async () => {
  for (const url of ['/ui', '/ui/', '/ui/trace/4bf9?span=1']) {
    const { statusCode, headers, body } = await server.inject({ url });
    expect([statusCode, body, headers['cache-control']]).toEqual([
      200,
      expect.stringContaining('<!doctype html>'),
      'no-cache',
    ]);
    expect(headers['content-security-policy']).toContain("script-src 'self'");
  }
});

test('a file with a hash in its name is kept for ever, and comes compressed to those who accept that', async () => {
  const plain = await server.inject({ url: '/ui/assets/index-1a2b.js' });
  expect([plain.headers['content-type'], plain.body]).toEqual(['text/javascript; charset=utf-8', 'start()']);
  expect(plain.headers['cache-control']).toContain('immutable');
  const short = await server.inject({ url: '/ui/assets/index-1a2b.js', headers: { 'accept-encoding': 'gzip, br' } });
  expect(short.headers['content-encoding']).toBe('gzip');
});

test('only the worker that reads logs may ask another server, and only the one that it is for', async () => {
  const policyOf = async (file: string, connect: string): Promise<string> => {
    const { headers } = await server.inject({ url: `/ui/${file}?connect=${encodeURIComponent(connect)}` });
    return String(headers['content-security-policy']);
  };
  const loki = 'https://loki.example:3100';
  expect(await policyOf('assets/log-worker-3c4d.js', loki)).toBe(`default-src 'none'; connect-src ${loki}`);
  for (const wrong of ['', '*', 'https:', `${loki}/path`, `${loki} *`, `${loki};script-src`, 'data:'])
    expect(await policyOf('assets/log-worker-3c4d.js', wrong)).toBe("default-src 'none'; connect-src 'none'");
  for (const file of ['', 'trace/4bf9', 'assets/index-1a2b.js'])
    expect(await policyOf(file, loki)).toContain("connect-src 'self';");
});

test('a file of another version is not found', async () => {
  expect((await server.inject({ url: '/ui/assets/index-0.js' })).json()).toMatchObject({
    error: { message: expect.stringContaining('reload the page') },
  });
});

test('browsers find the UI by the address of the node alone, and by links that were made for Jaeger', async () => {
  expect((await server.inject({ url: '/', headers: html })).headers.location).toBe('ui/');
  for (const [path, location] of [
    ['/quorate', '/quorate/ui/'],
    ['/a/b/', '/a/b/ui/'],
    ['//evil.example', 'ui/'],
  ] as const) {
    const headers = { ...html, 'x-forwarded-prefix': path };
    expect((await server.inject({ url: '/', headers })).headers.location).toBe(location);
  }
  expect((await server.inject({ url: '/' })).statusCode).toBe(404);
  expect((await server.inject({ url: '/trace/4bf9', headers: html })).headers.location).toBe('../ui/trace/4bf9');
  expect((await server.inject({ url: '/trace/4bf9/' })).headers.location).toBe('../../ui/trace/4bf9');
});

test('a page finds its files below whatever path a proxy has put before the node', async () => {
  const places = [
    '/ui',
    '/ui/',
    '/ui?q=a/b',
    '/ui/map',
    '/ui/map/',
    '/ui/trace/4bf9',
    '/ui/services/a%2Fb',
    '/ui/compare/1/2',
  ];
  for (const place of places) {
    const [, way = ''] = /src="([^"]+)"/.exec((await server.inject({ url: place })).body) ?? [];
    const file = new URL(way, `http://proxy/some/path${place}`).pathname;
    expect(file).toMatch(/^\/some\/path\/ui\//);
    expect((await server.inject({ url: file.replace('/some/path', '') })).body).toBe('start()');
  }
});

test('a node without the files says how to build them', async () => {
  const { statusCode, body } = await (await serverOf(join(folder, 'absent'))).inject({ url: '/ui/' });
  expect([statusCode, body]).toEqual([404, expect.stringContaining('make install')]);
});
