/** A node deletes traces for those who may, and its audit never has the value that they looked for. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Deletion } from '../../../src/common/api-types.ts';
import { directoryForTest } from '../../support/for-test.ts';
import { testToken, tokenEntry } from '../../support/secrets.ts';
import { OneNode } from '../one-node.ts';

const directory = directoryForTest('deleting', afterAll);
const audit = join(directory, 'audit.log');
const person = 'unicorn-4711';
let node: OneNode;

beforeAll(async () => {
  const auth = join(directory, 'auth.json');
  const tokens = [
    tokenEntry('ada', ['admin', 'read', 'write']),
    tokenEntry('bob', ['read']),
    { ...tokenEntry('eve', ['admin', 'read']), services: ['cart'] },
  ];
  writeFileSync(auth, JSON.stringify({ tokens }));
  node = await OneNode.start({ auth, audit });
});
afterAll(() => node.stop());

async function ask(client: string, path: string, body?: unknown) {
  const answer = await fetch(node.url + path, {
    headers: { authorization: `Bearer ${testToken(client)}`, 'content-type': 'application/json' },
    ...(body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }),
  });
  return { status: answer.status, body: (await answer.json()) as Record<string, unknown> };
}

/** Stores a span of this person. */
async function send(traceId: string, spanId: string): Promise<void> {
  const attributes = [{ key: 'user.id', value: { stringValue: person } }];
  const times = { startTimeUnixNano: '1700000000000000000', endTimeUnixNano: '1700000000000000001' };
  const spans = [{ traceId, spanId, name: 'GET /cart', kind: 2, ...times, attributes }];
  expect((await ask('ada', '/v1/traces', { resourceSpans: [{ scopeSpans: [{ spans }] }] })).status).toBe(200);
}

test('traces are found, deleted and listed', async () => {
  const ids = ['1', '2', '3'].map((id) => id.padStart(32, '0'));
  for (const id of ids) await send(id, id.slice(16));
  const where = `user.id=${person}`;
  expect((await ask('ada', '/api/v1/deletions/found', { where })).body).toMatchObject({
    ...{ traces: 3, spans: 3, matching: 3, uncopied: [] },
  });
  expect((await ask('ada', '/api/v1/deletions', { where, confirm: 2 })).status).toBe(409);
  const { body } = await ask('ada', '/api/v1/deletions', { where, confirm: 3, ticket: 'DSR-812' });
  expect(body).toMatchObject({ deletion: 1, traces: 3, spans: 3, ticket: 'DSR-812', by: 'ada' });
  const { deletions } = (await ask('ada', '/api/v1/deletions')).body as { deletions: Deletion[] };
  expect(deletions.map(({ deletion, nodes }) => [deletion, nodes.map(({ id }) => id)])).toEqual([[1, ['n1']]]);
  expect((await ask('ada', '/api/v1/deletions/1')).body).toMatchObject({ ticket: 'DSR-812' });
  expect((await ask('ada', '/api/v1/deletions/2')).status).toBe(404);
});

test('an empty list of IDs is rejected', async () => {
  const headers = { authorization: `Bearer ${testToken('ada')}`, 'content-type': 'application/octet-stream' };
  const response = await fetch(`${node.url}/api/v1/deletions`, { method: 'POST', headers, body: new Uint8Array(0) });
  expect(response.status).toBe(400);
});

test('only clients with the role admin may delete, and none that sees only some services', async () => {
  await send('4'.padStart(32, '0'), '4'.padStart(16, '0'));
  for (const client of ['bob', 'eve']) {
    expect((await ask(client, '/api/v1/deletions/found', { where: `user.id=${person}` })).status).toBe(403);
    expect((await ask(client, '/api/v1/deletions', { traceId: '4' })).status).toBe(403);
    expect((await ask(client, '/api/v1/deletions/allowed')).body).toEqual({ allowed: false });
  }
  expect((await ask('ada', '/api/v1/deletions/allowed')).body).toEqual({ allowed: true });
});

test('the audit says who deleted how many, and not what they looked for', async () => {
  // Also if the condition is given as for a search, by mistake.
  for (const path of ['/api/v1/deletions', '/api/v1/deletions/found'])
    expect((await ask('ada', `${path}?query=${person}`, { q: `user.id=${person}` })).status).toBe(400);
  await node.end();
  const text = readFileSync(audit, 'utf8');
  expect(text).not.toContain(person);
  const lines = text
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as Record<string, unknown>);
  expect(lines.filter(({ audit: kind, status }) => kind === 'change' && status === 200)).toEqual([
    expect.objectContaining({ client: 'ada', asked: { ticket: 'DSR-812' }, deletion: 1, traces: 3, spans: 3 }),
  ]);
});
