/** Authorization and validation of the routes that take over an archive or copy its journal. */
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { createTestDirectory } from '../../support/fixtures.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('take-over-routes', afterAll);
let node: TestNode;

beforeAll(async () => {
  const auth = join(directory, 'auth.json');
  const rights = { ada: {}, bob: { roles: ['read'] }, eve: { services: ['cart'] } };
  const tokens = Object.entries(rights).map(([name, overrides]) => ({
    ...{ name, sha256: createHash('sha256').update(name).digest('hex'), roles: ['read', 'admin'] },
    ...overrides,
  }));
  writeFileSync(auth, JSON.stringify({ tokens }));
  node = await TestNode.start({ auth });
});
afterAll(async () => node.stop());

async function request(token: string, path: string, body?: unknown): Promise<number> {
  const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
  const post = body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) };
  const response = await fetch(`${node.url}/api/v1/cluster/archive/${path}`, { headers, ...post });
  await response.arrayBuffer();
  return response.status;
}

test.each(['bob', 'eve'])('rejects %s, who is not an admin of all services', async (token) => {
  const requests = [request(token, 'journal'), request(token, 'take-over'), request(token, 'take-over', {})];
  expect(await Promise.all(requests)).toEqual([403, 403, 403]);
});

test.each([[[]], [null], [{ force: true }], [{ inPlace: 'yes' }]])('rejects the take-over body %j', async (body) => {
  expect(await request('ada', 'take-over', body)).toBe(400);
});

test('without --archive, serves the journal but rejects a take-over', async () => {
  expect([await request('ada', 'journal'), await request('ada', 'take-over', {})]).toEqual([200, 409]);
});
