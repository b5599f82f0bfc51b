/** Legal holds over HTTP: who may ask, and what a client learns of a mistake. */
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { directoryForTest } from '../../support/for-test.ts';
import { smallExport } from '../../support/otlp-workload.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { OneNode } from '../one-node.ts';

const directory = directoryForTest('holds', afterAll);
const path = '/api/v1/cluster/holds';
const { traceId, body } = smallExport(new SeededRandom(1), { spans: 2 });
let node: OneNode;

const tokenOf = (name: string, rights: object): object => ({
  ...{ name, sha256: createHash('sha256').update(name).digest('hex'), roles: ['read', 'admin'] },
  ...rights,
});

beforeAll(async () => {
  const auth = join(directory, 'auth.json');
  const tokens = [tokenOf('ada', {}), tokenOf('bob', { roles: ['read'] }), tokenOf('eve', { services: ['cart'] })];
  writeFileSync(auth, JSON.stringify({ tokens, anonymous: ['write'] }));
  const archive = { location: join(directory, 'archive'), everyMs: 3_600_000, keep: [], duckdb: null };
  node = await OneNode.start({ auth, archive, audit: join(directory, 'audit.log') });
  const headers = { 'content-type': 'application/x-protobuf' };
  await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(body) });
});
afterAll(() => node.end());

interface Answer {
  readonly status: number;
  /** Of the holds, or the message of the error. */
  readonly says: unknown;
}

async function ask(method: string, at: string, given?: unknown, token = 'ada'): Promise<Answer> {
  const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
  const sent = given === undefined ? {} : { body: JSON.stringify(given) };
  const { authorization, ...typed } = headers;
  const answer = await fetch(node.url + at, {
    method,
    headers: given === undefined ? { authorization } : { ...typed, authorization },
    ...sent,
  });
  const read = (await answer.json()) as {
    readonly holds?: readonly { readonly ticket: string; readonly by: string }[];
    readonly error?: { readonly message: string };
  };
  return {
    status: answer.status,
    says: read.error?.message ?? read.holds?.map(({ ticket, by }) => `${ticket} by ${by}`),
  };
}

test('an admin holds a trace, lists it and releases it', async () => {
  const hold = (ticket: string): Promise<Answer> => ask('POST', path, { traceId, ticket });
  await eventually('the archive has begun', async () => (await hold('case 12')).status === 200);
  expect(await hold(' case 12 ')).toEqual({ status: 200, says: ['case 12 by ada'] });
  expect(await hold('DSR 8')).toEqual({ status: 200, says: ['case 12 by ada', 'DSR 8 by ada'] });
  expect(await ask('GET', path)).toEqual({ status: 200, says: ['case 12 by ada', 'DSR 8 by ada'] });
  expect(await ask('DELETE', `${path}/${traceId}`)).toMatchObject({ status: 409 });
  expect(await ask('DELETE', `${path}/${traceId}?ticket=case%2012`)).toEqual({ status: 200, says: ['DSR 8 by ada'] });
  expect(await ask('DELETE', `${path}/${traceId}`)).toEqual({ status: 200, says: [] });
  expect(await ask('DELETE', `${path}/${traceId}`)).toEqual({ status: 404, says: `trace ${traceId} is not held` });
  const lines = readFileSync(join(directory, 'audit.log'), 'utf8')
    .split('\n')
    .filter((line) => line.includes(path));
  expect(JSON.parse(lines[0] ?? '')).toMatchObject({
    ...{ audit: 'change', client: 'ada', request: `POST ${path}`, asked: { traceId, ticket: 'case 12' } },
  });
});

test('mistakes are refused with a sentence', async () => {
  const refusals: [unknown, number, string][] = [
    [{ traceId: 'f'.repeat(32), ticket: 'x' }, 404, 'no span of trace'],
    [{ traceId: 'nonsense', ticket: 'x' }, 400, 'is not a trace id'],
    [{ traceId, ticket: '  ' }, 400, 'the ticket is empty'],
    [{ traceId, ticket: 'x'.repeat(201) }, 400, 'give at most 200'],
    [{ traceId, ticket: 'a\nb' }, 400, 'control characters'],
    [{ traceId, ticket: 12 }, 400, 'the body must be'],
    [{ traceId }, 400, 'the body must be'],
    [[], 400, 'the body must be'],
    [null, 400, 'the body must be'],
  ];
  for (const [given, status, says] of refusals)
    expect(await ask('POST', path, given)).toEqual({ status, says: expect.stringContaining(says) });
});

test('only admins that may read all services have holds', async () => {
  for (const token of ['bob', 'eve'])
    for (const [method, at, given] of [
      ['GET', path, undefined],
      ['POST', path, { traceId, ticket: 'x' }],
      ['DELETE', `${path}/${traceId}`, undefined],
    ] as const)
      expect(await ask(method, at, given, token)).toMatchObject({ status: 403 });
});
