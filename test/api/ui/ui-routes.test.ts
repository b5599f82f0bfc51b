/** The routes that serve the web UI's files, and the redirects that lead to it. */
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

const directory = mkdtempSync(join(tmpdir(), 'quorate-ui-'));
const page = '<!doctype html><script src="./assets/index-1a2b.js"></script>';
const html = { accept: 'text/html,*/*' };

async function createServer(assetDirectory: string): Promise<FastifyInstance> {
  const server = Fastify({ routerOptions: { ignoreTrailingSlash: true } });
  server.setErrorHandler((error, _request, reply) => sendError(reply, error, silentLogger));
  const warnings = new ClientWarnings({ clock: realClock, logger: silentLogger });
  await server.register(uiRoutes, { warnings, ports: { http: 1, grpc: 2 }, folder: assetDirectory });
  return server;
}

let server: FastifyInstance;
beforeAll(async () => {
  mkdirSync(join(directory, 'assets'));
  writeFileSync(join(directory, 'index.html'), page);
  writeFileSync(join(directory, 'assets/index-1a2b.js'), 'start()');
  writeFileSync(join(directory, 'assets/log-worker-3c4d.js'), 'read()');
  server = await createServer(directory);
});
afterAll(() => rmSync(directory, { recursive: true }));

test('serves the same page for every UI route, with a CSP that forbids external scripts', async () => {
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

test('serves a content-hashed file as immutable, and compresses it if the client accepts that', async () => {
  const plain = await server.inject({ url: '/ui/assets/index-1a2b.js' });
  expect([plain.headers['content-type'], plain.body]).toEqual(['text/javascript; charset=utf-8', 'start()']);
  expect(plain.headers['cache-control']).toContain('immutable');
  const compressed = await server.inject({
    url: '/ui/assets/index-1a2b.js',
    headers: { 'accept-encoding': 'gzip, br' },
  });
  expect(compressed.headers['content-encoding']).toBe('gzip');
});

test('only the log worker may connect to another server, and only to the origin in its URL', async () => {
  const fetchPolicy = async (file: string, connect: string): Promise<string> => {
    const { headers } = await server.inject({ url: `/ui/${file}?connect=${encodeURIComponent(connect)}` });
    return String(headers['content-security-policy']);
  };
  const loki = 'https://loki.example:3100';
  expect(await fetchPolicy('assets/log-worker-3c4d.js', loki)).toBe(`default-src 'none'; connect-src ${loki}`);
  for (const invalid of ['', '*', 'https:', `${loki}/path`, `${loki} *`, `${loki};script-src`, 'data:'])
    expect(await fetchPolicy('assets/log-worker-3c4d.js', invalid)).toBe("default-src 'none'; connect-src 'none'");
  for (const file of ['', 'trace/4bf9', 'assets/index-1a2b.js'])
    expect(await fetchPolicy(file, loki)).toContain("connect-src 'self';");
});

test('returns an error that advises a reload for an asset of another version', async () => {
  expect((await server.inject({ url: '/ui/assets/index-0.js' })).json()).toMatchObject({
    error: { message: expect.stringContaining('reload the page') },
  });
});

test('redirects browsers to the UI from the root path and from Jaeger-style trace links', async () => {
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

test('asset URLs resolve under any path prefix that a proxy adds', async () => {
  const paths = [
    '/ui',
    '/ui/',
    '/ui?q=a/b',
    '/ui/map',
    '/ui/map/',
    '/ui/trace/4bf9',
    '/ui/services/a%2Fb',
    '/ui/compare/1/2',
  ];
  for (const path of paths) {
    const [, scriptSource = ''] = /src="([^"]+)"/.exec((await server.inject({ url: path })).body) ?? [];
    const file = new URL(scriptSource, `http://proxy/some/path${path}`).pathname;
    expect(file).toMatch(/^\/some\/path\/ui\//);
    expect((await server.inject({ url: file.replace('/some/path', '') })).body).toBe('start()');
  }
});

test('explains how to build the UI if its files are missing', async () => {
  const { statusCode, body } = await (await createServer(join(directory, 'absent'))).inject({ url: '/ui/' });
  expect([statusCode, body]).toEqual([404, expect.stringContaining('make install')]);
});
