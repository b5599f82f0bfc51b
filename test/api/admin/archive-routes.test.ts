/** Authorization and validation of the routes that take over an archive or copy its journal. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { createTestDirectory } from '../../support/fixtures.ts';
import { createTokenEntry, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('take-over-routes', afterAll);
let node: TestNode;

beforeAll(async () => {
  const tokens = [
    createTokenEntry('ada', ['read', 'admin']),
    createTokenEntry('bob', ['read']),
    createTokenEntry('eve', ['read', 'admin'], { services: ['cart'] }),
  ];
  node = await TestNode.start({ auth: writeAuthFile(join(directory, 'auth.json'), { tokens }) });
});
afterAll(async () => node.stop());

/** Sends a POST request if there is a body, and a GET request otherwise. Returns the response status. */
async function request(client: string, path: string, body?: unknown): Promise<number> {
  const headers = { ...asClient(client), 'content-type': 'application/json' };
  const post = body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) };
  const response = await fetch(`${node.url}/api/v1/cluster/archive/${path}`, { headers, ...post });
  await response.arrayBuffer();
  return response.status;
}

test.each(['bob', 'eve'])('rejects %s, who is not an admin of all services', async (client) => {
  const requests = [request(client, 'journal'), request(client, 'take-over'), request(client, 'take-over', {})];
  expect(await Promise.all(requests)).toEqual([403, 403, 403]);
});

test.each([[[]], [null], [{ force: true }], [{ inPlace: 'yes' }]])('rejects the take-over body %j', async (body) => {
  expect(await request('ada', 'take-over', body)).toBe(400);
});

test('without --archive, serves the journal but rejects a take-over', async () => {
  expect([await request('ada', 'journal'), await request('ada', 'take-over', {})]).toEqual([200, 409]);
});
