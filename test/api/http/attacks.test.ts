/**
 * Attempts to bypass the authentication of a node with `--auth`, sent as raw bytes. None may gain more access than an
 * unauthenticated client has. When the node stops, its log is scanned for secrets (test/support/secrets.ts).
 */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { GrpcClient } from '../../support/grpc-client.ts';
import { deriveTestToken, createTokenEntry, writeAuthFile } from '../../support/secrets.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';
import { TestNode } from '../test-node.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-attacks-'));
const token = deriveTestToken('ops');
const bearer = `authorization: Bearer ${token}`;
const clusterPath = '/api/v1/cluster';
let node: TestNode;

beforeAll(async () => {
  const tokens = [createTokenEntry('ops', ['read', 'write', 'admin', 'metrics']), createTokenEntry('reader', ['read'])];
  const auth = writeAuthFile(join(directory, 'auth.json'), { tokens });
  node = await TestNode.start({ auth, headersTimeoutMs: 2_000, requestTimeoutMs: 4_000 });
});
afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true });
});

/** Returns everything that the node sends until it closes the connection. */
async function sendRaw(bytes: string): Promise<string> {
  const socket = connect(node.node.http.port, '127.0.0.1');
  const received: Buffer[] = [];
  socket.on('data', (chunk: Buffer) => received.push(chunk));
  // The node may close the connection while the client is still sending.
  socket.on('error', () => undefined);
  socket.write(bytes);
  await once(socket, 'close');
  return Buffer.concat(received).toString('latin1');
}
const formatHead = (line: string, ...headers: string[]): string =>
  [`${line} HTTP/1.1`, 'host: n1', 'connection: close', ...headers, '', ''].join('\r\n');
const parseStatuses = (response: string): string[] =>
  [...response.matchAll(/HTTP\/1\.1 (\d+) /g)].map(([, code = '']) => code);

test('a valid token can read the route that the following tests target', async () => {
  expect(parseStatuses(await sendRaw(formatHead(`GET ${clusterPath}`, bearer)))).toEqual(['200']);
});

describe('a token outside a single well-formed Authorization header', () => {
  test.each([
    ['no token', []],
    ['in a cookie', [`cookie: authorization=${token}; token=${token}`]],
    ['in proxy headers', [`proxy-authorization: Bearer ${token}`, 'x-forwarded-user: ops', 'x-real-ip: 127.0.0.1']],
    ['in a header with a lookalike name', [`authorization\u00a0: Bearer ${token}`]],
    ['a valid token after an invalid one', ['authorization: Bearer wrong', bearer]],
    ['a valid token before an invalid one', [bearer, 'Authorization: Bearer wrong']],
    ['folded over two lines', ['authorization: Bearer', ` ${token}`]],
    ['two tokens in one header', [`authorization: Bearer wrong, Bearer ${token}`]],
  ])('is rejected: %s', async (_, headers) => {
    const [status = ''] = parseStatuses(await sendRaw(formatHead(`GET ${clusterPath}`, ...headers)));
    expect(['400', '401']).toContain(status);
  });

  test.each(['token', 'access_token', 'authorization', 'api_key'])(
    'is ignored in the URL parameter %s',
    async (name) => {
      expect(parseStatuses(await sendRaw(formatHead(`GET ${clusterPath}?${name}=${token}`)))).toEqual(['401']);
      expect(parseStatuses(await sendRaw(formatHead(`GET http://ops:${token}@n1${clusterPath}`)))).not.toContain('200');
    },
  );
});

describe('path and method manipulation', () => {
  test.each([
    `//${clusterPath}`,
    `${clusterPath}/`,
    '/api/v1/%63luster',
    `/livez/..${clusterPath}`,
    `/livez/%2e%2e${clusterPath}`,
    `/ui/../${clusterPath.slice(1)}`,
    `/ui/..%2f${clusterPath.slice(1)}`,
    `${clusterPath};/livez`,
    `${clusterPath}#/livez`,
    `${clusterPath}?/livez`,
    `/livez\\..\\..${clusterPath}`,
    '/API/V1/CLUSTER',
    'http://n1/api/v1/cluster',
    '/v1/../api/v1/cluster',
    '/metrics/',
    '/metrics?x=/livez',
  ])('%s leaks no data', async (path) => {
    const response = await sendRaw(formatHead(`GET ${path}`));
    expect(response).not.toMatch(/"clusterId"|"members"|quorate_[a-z_]+\{/);
    expect(['400', '401', '404', '200']).toContain(parseStatuses(response)[0]);
  });

  test.each(['HEAD', 'OPTIONS', 'TRACE', 'PROPFIND', 'CONNECT'])('%s instead of GET leaks no data', async (method) => {
    const response = await sendRaw(formatHead(`${method} ${clusterPath}`));
    expect(response).not.toContain('"members"');
    expect(parseStatuses(response)).not.toContain('200');
  });

  test('a reader cannot gain admin access through override headers', async () => {
    const reader = `authorization: Bearer ${deriveTestToken('reader')}`;
    for (const header of ['x-http-method-override: POST', 'x-original-url: /api/v1/cluster/leader'])
      expect(parseStatuses(await sendRaw(formatHead('POST /api/v1/cluster/leader', reader, header)))).toEqual(['403']);
  });
});

describe('request smuggling', () => {
  const smuggled = `GET ${clusterPath} HTTP/1.1\r\nhost: n1\r\n\r\n`;
  test.each([
    ['two Content-Length headers', [`content-length: ${smuggled.length}`, 'content-length: 0']],
    ['both Content-Length and Transfer-Encoding', [`content-length: ${smuggled.length}`, 'transfer-encoding: chunked']],
    ['an obfuscated chunked encoding', ['transfer-encoding: xchunked']],
    ['another encoding after chunked', ['transfer-encoding: chunked, identity']],
    ['a signed Content-Length', [`content-length: +${smuggled.length}`]],
    ['a header with a bare line feed', [`x: y\n${bearer}`]],
    ['a space before the colon', ['content-length : 0']],
  ])('rejects a request with %s', async (_, headers) => {
    const statuses = parseStatuses(await sendRaw(formatHead('POST /v1/traces', bearer, ...headers) + smuggled));
    expect(statuses).toEqual(['400']);
  });

  test('a pipelined request does not inherit the token of the previous one', async () => {
    const first = formatHead(`GET ${clusterPath}`, bearer).replace('connection: close\r\n', '');
    expect(parseStatuses(await sendRaw(first + formatHead(`GET ${clusterPath}`)))).toEqual(['200', '401']);
  });
});

describe("cross-site requests from an admin's browser", () => {
  test.each([
    ['a page from another origin', ['origin: https://evil.example']],
    ['a cross-site page without an Origin header', ['sec-fetch-site: cross-site']],
    ['a DNS rebinding page', ['origin: http://evil.example', 'host: evil.example']],
    ['a local file', ['origin: null']],
  ])('%s cannot change the cluster, even with a token', async (_, headers) => {
    const lines = [
      'POST /api/v1/cluster/leader HTTP/1.1',
      'connection: close',
      'content-length: 0',
      bearer,
      ...headers,
    ];
    const hosts = headers.some((header) => header.startsWith('host')) ? [] : ['host: n1'];
    expect(parseStatuses(await sendRaw([...lines, ...hosts, '', ''].join('\r\n')))).toEqual(['403']);
  });

  test('a DNS rebinding page cannot read data, because the browser has no token for its origin', async () => {
    const response = await fetch(node.url + clusterPath, { headers: { host: 'evil.example', cookie: 'a=b' } });
    expect([response.status, response.headers.get('access-control-allow-origin')]).toEqual([401, null]);
    // A `Basic` challenge would make browsers cache the password and send it automatically.
    expect(response.headers.get('www-authenticate')).toBe('Bearer');
  });
});

describe('resource exhaustion through headers', () => {
  test('returns 431 for oversized headers', async () => {
    expect(
      parseStatuses(await sendRaw(formatHead(`GET ${clusterPath}`, `authorization: Bearer ${'a'.repeat(100_000)}`))),
    ).toEqual(['431']);
  });

  test('returns 408 for headers that never end', async () => {
    expect(await sendRaw(`GET ${clusterPath} HTTP/1.1\r\nhost: n1\r\nauthorization: Bearer `)).toContain(
      'HTTP/1.1 408 ',
    );
  });

  test('rejects an unauthenticated request without waiting for its body', async () => {
    const headWithoutBody = formatHead(
      'POST /v1/traces',
      'content-type: application/x-protobuf',
      'content-length: 60000000',
    );
    expect(await sendRaw(headWithoutBody)).toMatch(/^HTTP\/1\.1 401 /);
    expect(await sendRaw(formatHead('GET /metrics', bearer))).toContain('\nquorate_admitted_bytes 0\n');
  });
});

test('over gRPC, rejects a missing token, a wrong token and a token in another header', async () => {
  const client = new GrpcClient(node.grpcAddress);
  const path = '/opentelemetry.proto.collector.trace.v1.TraceService/Export';
  const codes = [{}, { authorization: 'Bearer wrong' }, { 'grpc-authorization': `Bearer ${token}` }].map(
    async (headers) => (await client.call(path, Buffer.alloc(0), { headers, timeoutMs: hangTimeoutMs })).code,
  );
  expect(await Promise.all(codes)).toEqual([16, 16, 16]);
  client.close();
});

test("never echoes a client's token in a response, log line or metric", async () => {
  const wrongToken = 'qrt_wrong-token-of-a-client';
  const responses = await Promise.all([
    sendRaw(formatHead(`GET ${clusterPath}`, `authorization: Bearer ${wrongToken}`)),
    sendRaw(formatHead(`GET ${clusterPath}`, `authorization: ${wrongToken}`)),
    sendRaw(formatHead(`POST /v1/traces`, `authorization: Bearer ${wrongToken}`, 'content-length: 0')),
    sendRaw(formatHead(`POST /nowhere?token=${wrongToken}`, 'content-length: 0')),
    sendRaw(formatHead(`GET /metrics`, bearer)),
  ]);
  for (const response of responses) expect(response).not.toContain('qrt_');
});
