/**
 * What an intruder tries against a node with --auth, as bytes on a connection: each of these must get the answer of somebody
 * who is unknown. The node's log is searched for secrets when it stops (test/support/secrets.ts).
 */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { GrpcClient } from '../../support/grpc-client.ts';
import { testToken, tokenEntry, writeAuthFile } from '../../support/secrets.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';
import { OneNode } from '../one-node.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-attacks-'));
const token = testToken('ops');
const bearer = `authorization: Bearer ${token}`;
const cluster = '/api/v1/cluster';
let node: OneNode;

beforeAll(async () => {
  const tokens = [tokenEntry('ops', ['read', 'write', 'admin', 'metrics']), tokenEntry('reader', ['read'])];
  const auth = writeAuthFile(join(directory, 'auth.json'), { tokens });
  node = await OneNode.start({ auth, headersTimeoutMs: 2_000, requestTimeoutMs: 4_000 });
});
afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true });
});

/** The status line and all that follows, until the node closes the connection. */
async function answerTo(bytes: string): Promise<string> {
  const socket = connect(node.node.http.port, '127.0.0.1');
  const received: Buffer[] = [];
  socket.on('data', (chunk) => received.push(chunk));
  // A node may close the connection while there is more to send.
  socket.on('error', () => undefined);
  socket.write(bytes);
  await once(socket, 'close');
  return Buffer.concat(received).toString('latin1');
}
const head = (line: string, ...headers: string[]): string =>
  [`${line} HTTP/1.1`, 'host: n1', 'connection: close', ...headers, '', ''].join('\r\n');
const statusesIn = (answer: string): string[] =>
  [...answer.matchAll(/HTTP\/1\.1 (\d+) /g)].map(([, code = '']) => code);

test('the right token opens what the attacks below are after', async () => {
  expect(statusesIn(await answerTo(head(`GET ${cluster}`, bearer)))).toEqual(['200']);
});

describe('no token where the node looks for it', () => {
  test.each([
    ['none', []],
    ['in a cookie', [`cookie: authorization=${token}; token=${token}`]],
    [
      'in a header of proxies',
      [`proxy-authorization: Bearer ${token}`, 'x-forwarded-user: ops', 'x-real-ip: 127.0.0.1'],
    ],
    ['a name of a header that only looks the same', [`authorization\u00a0: Bearer ${token}`]],
    ['a right one behind a wrong one', ['authorization: Bearer wrong', bearer]],
    ['a right one before a wrong one', [bearer, 'Authorization: Bearer wrong']],
    ['folded over two lines', ['authorization: Bearer', ` ${token}`]],
    ['two in one header', [`authorization: Bearer wrong, Bearer ${token}`]],
  ])('%s', async (_, headers) => {
    const [status = ''] = statusesIn(await answerTo(head(`GET ${cluster}`, ...headers)));
    expect(['400', '401']).toContain(status);
  });

  test.each(['token', 'access_token', 'authorization', 'api_key'])('in the URL, as %s', async (name) => {
    expect(statusesIn(await answerTo(head(`GET ${cluster}?${name}=${token}`)))).toEqual(['401']);
    expect(statusesIn(await answerTo(head(`GET http://ops:${token}@n1${cluster}`)))).not.toContain('200');
  });
});

describe('tricks with the path', () => {
  test.each([
    `//${cluster}`,
    `${cluster}/`,
    '/api/v1/%63luster',
    `/livez/..${cluster}`,
    `/livez/%2e%2e${cluster}`,
    `/ui/../${cluster.slice(1)}`,
    `/ui/..%2f${cluster.slice(1)}`,
    `${cluster};/livez`,
    `${cluster}#/livez`,
    `${cluster}?/livez`,
    `/livez\\..\\..${cluster}`,
    '/API/V1/CLUSTER',
    'http://n1/api/v1/cluster',
    '/v1/../api/v1/cluster',
    '/metrics/',
    '/metrics?x=/livez',
  ])('%s gives nothing away', async (path) => {
    const answer = await answerTo(head(`GET ${path}`));
    expect(answer).not.toMatch(/"clusterId"|"members"|quorate_[a-z_]+\{/);
    expect(['400', '401', '404', '200']).toContain(statusesIn(answer)[0]);
  });

  test.each(['HEAD', 'OPTIONS', 'TRACE', 'PROPFIND', 'CONNECT'])('%s instead of GET', async (method) => {
    const answer = await answerTo(head(`${method} ${cluster}`));
    expect(answer).not.toContain('"members"');
    expect(statusesIn(answer)).not.toContain('200');
  });

  test('a reader cannot become an admin by another method or header', async () => {
    const reader = `authorization: Bearer ${testToken('reader')}`;
    for (const more of ['x-http-method-override: POST', 'x-original-url: /api/v1/cluster/leader'])
      expect(statusesIn(await answerTo(head('POST /api/v1/cluster/leader', reader, more)))).toEqual(['403']);
  });
});

describe('one request hidden in another', () => {
  const hidden = `GET ${cluster} HTTP/1.1\r\nhost: n1\r\n\r\n`;
  test.each([
    ['two lengths', [`content-length: ${hidden.length}`, 'content-length: 0']],
    ['a length and chunks', [`content-length: ${hidden.length}`, 'transfer-encoding: chunked']],
    ['chunks by another name', ['transfer-encoding: xchunked']],
    ['chunks twice', ['transfer-encoding: chunked, identity']],
    ['a length with a sign', [`content-length: +${hidden.length}`]],
    ['a header with a bare line feed', [`x: y\n${bearer}`]],
    ['a space before the colon', ['content-length : 0']],
  ])('%s', async (_, headers) => {
    const statuses = statusesIn(await answerTo(head('POST /v1/traces', bearer, ...headers) + hidden));
    expect(statuses).toEqual(['400']);
  });

  test('a request behind one that had a token needs its own', async () => {
    const first = head(`GET ${cluster}`, bearer).replace('connection: close\r\n', '');
    expect(statusesIn(await answerTo(first + head(`GET ${cluster}`)))).toEqual(['200', '401']);
  });
});

describe('a page in the browser of somebody who may do everything', () => {
  test.each([
    ['a foreign page', ['origin: https://evil.example']],
    ['a page that says nothing of itself', ['sec-fetch-site: cross-site']],
    ['a name that points to this node by now', ['origin: http://evil.example', 'host: evil.example']],
    ['a file', ['origin: null']],
  ])('%s changes nothing, not even with a token', async (_, headers) => {
    const all = ['POST /api/v1/cluster/leader HTTP/1.1', 'connection: close', 'content-length: 0', bearer, ...headers];
    const hosts = headers.some((header) => header.startsWith('host')) ? [] : ['host: n1'];
    expect(statusesIn(await answerTo([...all, ...hosts, '', ''].join('\r\n')))).toEqual(['403']);
  });

  test('a page under a foreign name that points to this node reads nothing, as its browser has no token for it', async () => {
    const answer = await fetch(node.url + cluster, { headers: { host: 'evil.example', cookie: 'a=b' } });
    expect([answer.status, answer.headers.get('access-control-allow-origin')]).toEqual([401, null]);
    // A challenge for `Basic` would make browsers keep a password and send it by themselves.
    expect(answer.headers.get('www-authenticate')).toBe('Bearer');
  });
});

describe('headers that take room or time', () => {
  test('huge ones', async () => {
    expect(statusesIn(await answerTo(head(`GET ${cluster}`, `authorization: Bearer ${'a'.repeat(100_000)}`)))).toEqual([
      '431',
    ]);
  });

  test('ones that never end', async () => {
    expect(await answerTo(`GET ${cluster} HTTP/1.1\r\nhost: n1\r\nauthorization: Bearer `)).toContain('HTTP/1.1 408 ');
  });

  test('a body that an unknown client announces is not waited for', async () => {
    const unread = head('POST /v1/traces', 'content-type: application/x-protobuf', 'content-length: 60000000');
    expect(await answerTo(unread)).toMatch(/^HTTP\/1\.1 401 /);
    expect(await answerTo(head('GET /metrics', bearer))).toContain('\nquorate_admitted_bytes 0\n');
  });
});

test('over gRPC: no token, a wrong one, and one in another header', async () => {
  const client = new GrpcClient(node.grpcAddress);
  const path = '/opentelemetry.proto.collector.trace.v1.TraceService/Export';
  const codes = [{}, { authorization: 'Bearer wrong' }, { 'grpc-authorization': `Bearer ${token}` }].map(
    async (headers) => (await client.call(path, Buffer.alloc(0), { headers, timeoutMs: hangTimeoutMs })).code,
  );
  expect(await Promise.all(codes)).toEqual([16, 16, 16]);
  client.close();
});

test('no answer, log line or metric repeats what a client sent as a token', async () => {
  const wrong = 'qrt_wrong-token-of-a-client';
  const answers = await Promise.all([
    answerTo(head(`GET ${cluster}`, `authorization: Bearer ${wrong}`)),
    answerTo(head(`GET ${cluster}`, `authorization: ${wrong}`)),
    answerTo(head(`POST /v1/traces`, `authorization: Bearer ${wrong}`, 'content-length: 0')),
    answerTo(head(`POST /nowhere?token=${wrong}`, 'content-length: 0')),
    answerTo(head(`GET /metrics`, bearer)),
  ]);
  for (const answer of answers) expect(answer).not.toContain('qrt_');
});
