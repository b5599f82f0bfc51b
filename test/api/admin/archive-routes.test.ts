/** Who may take over an archive or copy its journal, and which requests are rejected. */
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { directoryForTest } from '../../support/for-test.ts';
import { OneNode } from '../one-node.ts';

const directory = directoryForTest('take-over-routes', afterAll);
let node: OneNode;

beforeAll(async () => {
  const auth = join(directory, 'auth.json');
  const rights = { ada: {}, bob: { roles: ['read'] }, eve: { services: ['cart'] } };
  const tokens = Object.entries(rights).map(([name, own]) => ({
    ...{ name, sha256: createHash('sha256').update(name).digest('hex'), roles: ['read', 'admin'] },
    ...own,
  }));
  writeFileSync(auth, JSON.stringify({ tokens }));
  node = await OneNode.start({ auth });
});
afterAll(async () => node.stop());

async function request(token: string, path: string, body?: unknown): Promise<number> {
  const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
  const post = body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) };
  const response = await fetch(`${node.url}/api/v1/cluster/archive/${path}`, { headers, ...post });
  await response.arrayBuffer();
  return response.status;
}

test.each(['bob', 'eve'])('%s is not an admin of all services, and is rejected', async (token) => {
  const requests = [request(token, 'journal'), request(token, 'take-over'), request(token, 'take-over', {})];
  expect(await Promise.all(requests)).toEqual([403, 403, 403]);
});

test.each([[[]], [null], [{ force: true }], [{ inPlace: 'yes' }]])('the body %j is rejected', async (body) => {
  expect(await request('ada', 'take-over', body)).toBe(400);
});

test('without --archive, the journal can be copied, but there is nothing to take over', async () => {
  expect([await request('ada', 'journal'), await request('ada', 'take-over', {})]).toEqual([200, 409]);
});
