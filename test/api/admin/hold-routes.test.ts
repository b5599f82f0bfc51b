/** Legal holds over HTTP: their lifecycle, validation errors and authorization. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { Archive } from '../../../src/archive/archive.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { eventually } from '../../support/quorate-client.ts';
import { createTokenEntry, writeAuthFile } from '../../support/secrets.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { asClient } from '../../support/tenants.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('holds', afterAll);
const path = '/api/v1/cluster/holds';
const { traceId, body } = createSmallExport(new SeededRandom(1), { spans: 2 });
let node: TestNode;

beforeAll(async () => {
  const tokens = [
    createTokenEntry('ada', ['read', 'admin']),
    createTokenEntry('bob', ['read']),
    createTokenEntry('eve', ['read', 'admin'], { services: ['cart'] }),
  ];
  const auth = writeAuthFile(join(directory, 'auth.json'), { tokens, anonymous: ['write'] });
  const archive = { location: join(directory, 'archive'), everyMs: 3_600_000, keep: [], duckdb: null };
  node = await TestNode.start({ auth, archive, audit: join(directory, 'audit.log') });
  const headers = { 'content-type': 'application/x-protobuf' };
  await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(body) });
});
afterAll(() => node.stopAndKeepData());

interface HoldsResponse {
  readonly status: number;
  /** The holds as "TICKET by USER", or the error message. */
  readonly summary: unknown;
}

async function send(method: string, route: string, requestBody?: unknown, client = 'ada'): Promise<HoldsResponse> {
  const hasBody = requestBody !== undefined;
  const response = await fetch(node.url + route, {
    method,
    headers: { ...asClient(client), ...(hasBody && { 'content-type': 'application/json' }) },
    ...(hasBody && { body: JSON.stringify(requestBody) }),
  });
  const json = (await response.json()) as {
    readonly holds?: readonly { readonly ticket: string; readonly by: string }[];
    readonly error?: { readonly message: string };
  };
  return {
    status: response.status,
    summary: json.error?.message ?? json.holds?.map(({ ticket, by }) => `${ticket} by ${by}`),
  };
}

test('an admin places, lists and releases holds on a trace', async () => {
  const hold = (ticket: string): Promise<HoldsResponse> => send('POST', path, { traceId, ticket });
  await eventually('the archiver to start', async () => (await hold('case 12')).status === 200);
  expect(await hold(' case 12 ')).toEqual({ status: 200, summary: ['case 12 by ada'] });
  expect(await hold('DSR 8')).toEqual({ status: 200, summary: ['case 12 by ada', 'DSR 8 by ada'] });
  expect(await send('GET', path)).toEqual({ status: 200, summary: ['case 12 by ada', 'DSR 8 by ada'] });
  // While the trace has several holds, a release must name the ticket.
  expect(await send('DELETE', `${path}/${traceId}`)).toMatchObject({ status: 409 });
  expect(await send('DELETE', `${path}/${traceId}?ticket=case%2012`)).toEqual({
    status: 200,
    summary: ['DSR 8 by ada'],
  });
  expect(await send('DELETE', `${path}/${traceId}`)).toEqual({ status: 200, summary: [] });
  expect(await send('DELETE', `${path}/${traceId}`)).toEqual({
    status: 404,
    summary: `trace ${traceId} is not under legal hold`,
  });
  // Audit records are written in batches, after the response. Their `asked` field holds the request parameters.
  const firstLine = await eventually('the audit record of the hold', async () =>
    readFileSync(join(directory, 'audit.log'), 'utf8')
      .split('\n')
      .slice(0, -1)
      .find((line) => line.includes(path)),
  );
  expect(JSON.parse(firstLine)).toMatchObject({
    ...{ audit: 'change', client: 'ada', request: `POST ${path}`, asked: { traceId, ticket: 'case 12' } },
  });
});

test('rejects invalid requests with an explanatory message', async () => {
  const invalidRequests: [unknown, number, string][] = [
    [{ traceId: 'f'.repeat(32), ticket: 'x' }, 404, 'not found'],
    [{ traceId: 'nonsense', ticket: 'x' }, 400, 'is not a valid trace ID'],
    [{ traceId, ticket: '  ' }, 400, 'ticket must not be empty'],
    [{ traceId, ticket: 'x'.repeat(201) }, 400, 'at most 200 characters'],
    [{ traceId, ticket: 'a\nb' }, 400, 'control characters'],
    [{ traceId, ticket: 12 }, 400, 'the body must be'],
    [{ traceId }, 400, 'the body must be'],
    [[], 400, 'the body must be'],
    [null, 400, 'the body must be'],
  ];
  for (const [requestBody, status, message] of invalidRequests)
    expect(await send('POST', path, requestBody)).toEqual({ status, summary: expect.stringContaining(message) });
});

test('rejects clients that are not admins of all services', async () => {
  for (const client of ['bob', 'eve'])
    for (const [method, route, requestBody] of [
      ['GET', path, undefined],
      ['POST', path, { traceId, ticket: 'x' }],
      ['DELETE', `${path}/${traceId}`, undefined],
    ] as const)
      expect(await send(method, route, requestBody, client)).toMatchObject({ status: 403 });
});

test.each([
  ['finds some', () => Promise.resolve(true), 409],
  ['fails', () => Promise.reject(new Error('the archive is unreachable')), 503],
])('if the check for unprotected spans %s, the hold is not placed', async (_, check, status) => {
  vi.spyOn(Archive.prototype, 'hasUnprotectedSpans').mockImplementationOnce(check);
  expect(await send('POST', path, { traceId, ticket: 'late' })).toMatchObject({ status });
  expect((await send('GET', path)).summary).toEqual([]);
});

test('a hold that depends on a take-over is recorded, but the request fails', async () => {
  vi.spyOn(Archive.prototype, 'dependsOnPreviousOwner').mockResolvedValueOnce(true);
  expect(await send('POST', path, { traceId, ticket: 'early' })).toEqual({
    status: 409,
    summary: expect.stringContaining('archive take-over') as string,
  });
  expect((await send('GET', path)).summary).toEqual(['early by ada']);
});
