/** Who read spans, changed the cluster or was refused, as the file of `--audit` says it. */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { WebSocket } from 'ws';
import { Audit } from '../../../src/api/auth/audit.ts';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { smallExport } from '../../support/otlp-workload.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { OneNode } from '../one-node.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-audit-'));
const file = join(directory, 'audit.log');
const entryOf = (name: string, roles: readonly string[]): object => ({
  name,
  sha256: createHash('sha256').update(`secret-of-${name}`).digest('hex'),
  roles,
});
const { traceId, body } = smallExport(new SeededRandom(5), { spans: 3 });
const protobuf = { 'content-type': 'application/x-protobuf' };

let node: OneNode;
beforeAll(async () => {
  const auth = join(directory, 'auth.json');
  const tokens = [entryOf('ada', ['read']), entryOf('shop', ['write']), entryOf('ops', ['admin'])];
  writeFileSync(auth, JSON.stringify({ tokens }));
  node = await OneNode.start({ auth, audit: file });
});
afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true });
});

const as = (name: string): { authorization: string } => ({ authorization: `Bearer secret-of-${name}` });
const ask = async (path: string, request: RequestInit = {}): Promise<number> => {
  const answer = await fetch(node.url + path, request);
  await answer.arrayBuffer();
  return answer.status;
};

type Line = Readonly<Record<string, unknown>>;
const linesIn = (path: string): Line[] =>
  existsSync(path)
    ? readFileSync(path, 'utf8')
        .split('\n')
        .filter((line) => line !== '')
        .map((line) => JSON.parse(line) as Line)
    : [];

/** The lines that `act` adds, without what they all have. */
async function linesOf(count: number, act: () => Promise<unknown>): Promise<Line[]> {
  const before = linesIn(file).length;
  await act();
  const lines = await eventually('the lines', async () => {
    const added = linesIn(file).slice(before);
    return added.length >= count && added;
  });
  return lines.map(({ time, node: id, address, ...line }) => {
    expect([Math.abs(Date.parse(String(time)) - Date.now()) < 60_000, id, address]).toEqual([true, 'n1', '127.0.0.1']);
    return line;
  });
}

test('reads of spans have a line, and the state of the cluster and exports have none', async () => {
  const lines = await linesOf(4, async () => {
    const headers = { ...as('shop'), ...protobuf };
    expect(await ask('/v1/traces', { method: 'POST', headers, body: new Uint8Array(body) })).toBe(200);
    expect(await ask('/api/v1/cluster', { headers: as('ada') })).toBe(200);
    expect(await ask('/livez')).toBe(200);
    expect(await ask(`/api/v1/traces/0x${traceId.toUpperCase()}`, { headers: as('ada') })).toBe(200);
    await ask(`/api/v1/traces/${'ab'.repeat(16)}`, { headers: as('ada') });
    await ask('/api/v1/traces?q=user.id%3D4711&token=secret-of-ada', { headers: as('ada') });
    await ask('/api/v1/attributes/user.id/values', { headers: as('ada') });
  });
  const read = { audit: 'read', client: 'ada', status: 200 };
  expect(lines).toEqual([
    { ...read, request: 'GET /api/v1/traces/:traceId', asked: { traceId } },
    { ...read, request: 'GET /api/v1/traces/:traceId', asked: { traceId: 'ab'.repeat(16) }, status: 404 },
    { ...read, request: 'GET /api/v1/traces', asked: { q: 'user.id=4711' } },
    { ...read, request: 'GET /api/v1/attributes/:key/values', asked: { key: 'user.id' } },
  ]);
});

test('a client that goes away in the middle of a large answer has a line', async () => {
  const large = smallExport(new SeededRandom(6), { spans: 12_000 });
  const headers = { ...as('shop'), ...protobuf };
  expect(await ask('/v1/traces', { method: 'POST', headers, body: new Uint8Array(large.body) })).toBe(200);
  const [line] = await linesOf(1, async () => {
    const socket = connect(node.node.http.port, '127.0.0.1');
    const { authorization } = as('ada');
    socket.write(`GET /api/v1/traces/${large.traceId} HTTP/1.1\r\nHost: n1\r\nAuthorization: ${authorization}\r\n\r\n`);
    await once(socket, 'data');
    socket.resetAndDestroy();
  });
  expect(line).toMatchObject({ audit: 'read', client: 'ada', status: 200 });
});

test('a WebSocket has a line, and needs a token like every other request', async () => {
  const url = `${node.url.replace('http', 'ws')}/api/v1/events`;
  const lines = await linesOf(2, async () => {
    const refused = new WebSocket(url);
    await once(refused, 'unexpected-response');
    refused.on('error', () => undefined).terminate();
    const socket = new WebSocket(url, { headers: as('ada') });
    await once(socket, 'open');
    socket.close();
  });
  expect(lines).toMatchObject([
    { audit: 'refused', status: 401, request: 'GET /api/v1/events' },
    { audit: 'read', client: 'ada', status: 101, request: 'GET /api/v1/events' },
  ]);
});

test('changes of the cluster have a line, whether they succeed or not', async () => {
  const change = (path: string, given: object): Promise<number> =>
    ask(path, {
      method: 'POST',
      headers: { ...as('ops'), 'content-type': 'application/json' },
      body: JSON.stringify(given),
    });
  const lines = await linesOf(2, async () => {
    expect(await change('/api/v1/cluster/mode', { mode: 'cp' })).toBe(200);
    expect(await change('/api/v1/cluster/members', { id: 'n4', replaces: 'n9', secret: 'secret-of-ops' })).toBe(400);
  });
  expect(lines).toEqual([
    { audit: 'change', client: 'ops', request: 'POST /api/v1/cluster/mode', asked: { mode: 'cp' }, status: 200 },
    {
      audit: 'change',
      client: 'ops',
      request: 'POST /api/v1/cluster/members',
      asked: { id: 'n4', replaces: 'n9' },
      status: 400,
    },
  ]);
});

test('refusals have a line, over HTTP and gRPC', async () => {
  const grpc = new GrpcClient(node.grpcAddress);
  const lines = await linesOf(6, async () => {
    await ask(`/api/v1/traces/${traceId}`);
    await ask('/api/v1/traces', { headers: as('nobody') });
    await ask('/api/v1/cluster', { headers: as('shop') });
    await ask('/v1/traces', { method: 'POST', headers: { ...as('ada'), ...protobuf }, body: new Uint8Array(body) });
    await ask('/api/v1/cluster/mode', { method: 'POST', headers: { ...as('ops'), origin: 'https://foreign.example' } });
    expect(await grpc.export(Buffer.from(body), { headers: as('ada') })).toMatchObject({ code: 7 });
  });
  grpc.close();
  const unknown = { audit: 'refused', client: null };
  const method = '/opentelemetry.proto.collector.trace.v1.TraceService/Export';
  expect(lines).toEqual([
    { ...unknown, request: 'GET /api/v1/traces/:traceId', asked: { traceId }, status: 401 },
    { ...unknown, request: 'GET /api/v1/traces', asked: {}, status: 401 },
    { ...unknown, client: 'shop', request: 'GET /api/v1/cluster', asked: {}, status: 403 },
    { ...unknown, client: 'ada', request: 'POST /v1/traces', status: 403 },
    { ...unknown, request: 'POST /api/v1/cluster/mode', asked: {}, status: 403 },
    { ...unknown, client: 'ada', request: method, status: 403 },
  ]);
});

test('the file can be moved away, and nobody else can read it', async () => {
  const moved = `${file}.1`;
  const before = linesIn(file).length;
  renameSync(file, moved);
  await ask('/api/v1/services', { headers: as('ada') });
  await eventually('the new file', async () => linesIn(file).length === 1);
  expect(linesIn(moved)).toHaveLength(before);
  expect(statSync(file).mode & 0o777).toBe(0o600);
  expect(readFileSync(file, 'utf8') + readFileSync(moved, 'utf8')).not.toContain('secret');
});

test('a flood of refusals has few lines, which say how many there were', () => {
  const lines: Line[] = [];
  let minuteEnds = (): void => undefined;
  const clock = {
    nowMs: () => 0,
    monotonicMs: () => 0,
    after: (_: number, fire: () => void) => {
      minuteEnds = fire;
      return () => undefined;
    },
  };
  const audit = new Audit({ clock, logger: { info: (fields) => void lines.push(fields as Line) } });
  const refuse = (address: string): void =>
    expect(() =>
      audit.guard(
        () => ({ address, request: 'GET /' }),
        () => {
          throw new QuorateError('forbidden', 'no', { client: 'ada' });
        },
      ),
    ).toThrow('no');
  for (let client = 0; client < 1_000; client += 1)
    for (let times = 0; times < 3; times += 1) refuse(`10.0.0.${client}`);
  expect(lines).toHaveLength(limits.auditRefusalsMax);
  minuteEnds();
  const summed = lines.slice(limits.auditRefusalsMax);
  expect(summed[0]).toEqual({
    audit: 'refused',
    client: 'ada',
    address: '10.0.0.0',
    request: 'GET /',
    status: 403,
    more: 2,
  });
  expect(summed).toHaveLength(limits.auditRefusalsMax + 1);
  expect(lines.length + summed.reduce((sum, { more }) => sum + Number(more), 0) - summed.length).toBe(3_000);
  refuse('10.0.0.1');
  expect(lines.at(-1)).not.toHaveProperty('more');
});
