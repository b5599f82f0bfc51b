/** `GET /api/v1/log` exposes all stored data, so it requires an admin of all services. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { gatewayHeader } from '../../../src/api/auth/authorizer.ts';
import { deriveTestToken, createTokenEntry, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { TestNode } from '../test-node.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-log-'));
let node: TestNode;
beforeAll(async () => {
  const tokens = [
    createTokenEntry('all', ['admin']),
    createTokenEntry('operator', ['read', 'admin']),
    createTokenEntry('tenant', ['read', 'admin'], { tenants: ['shop'] }),
    createTokenEntry('limited', ['read', 'admin'], { services: ['cart'] }),
    createTokenEntry('reader', ['read']),
  ];
  node = await TestNode.start({ auth: writeAuthFile(join(directory, 'auth.json'), { tokens }) });
});
afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true });
});

test.each([
  ['all', '', 200, /clusterId/],
  ['all', '?after=1', 200, /clusterId/],
  ['all', '?after=1', 200, /"formatLevel":17\b/],
  // A command rejects a header above its own level.
  ['all', '?after=1&formatLevel=16', 200, /"formatLevel":16\b/],
  ['all', '?after=1&formatLevel=15', 400, /upgrade it to Quorate 1\.2\.0/],
  ['all', '?after=one', 400, /must be a log index/],
  ['all', '?after=9000', 503, /has not committed entry 9000 yet \(commit index is \d+\)/],
  ['limited', '', 403, /limited is restricted to specific services/],
  ['reader', '', 403, /admin role is required/],
])('the token "%s" with the query %j gets status %i', async (name, query, status, expectedBody) => {
  const headers = { authorization: `Bearer ${deriveTestToken(name)}` };
  const response = await fetch(`${node.url}/api/v1/log${query}`, { headers });
  expect([response.status, await response.text()]).toEqual([status, expect.stringMatching(expectedBody)]);
});

test('only unrestricted administrators see the destination of a backup, and may change the list', async () => {
  const call = (name: string, path: string, init: RequestInit = {}, headers = {}): Promise<Response> =>
    fetch(`${node.url}/api/v1/${path}`, { ...init, headers: { ...asClient(name), ...headers } });
  const post = (name: string, path: string, body: object): Promise<Response> =>
    call(name, path, { method: 'POST', body: JSON.stringify(body) }, { 'content-type': 'application/json' });
  const [id, counts] = ['a'.repeat(16), { first: 1, last: 1, startMs: 0, endMs: 0, purgedDeletion: 0, gaps: 0 }];
  const report = {
    id,
    destination: '/secret-place',
    host: 'secret-host',
    ...counts,
    isDiscontinued: true,
    hasNewData: true,
  };
  expect((await post('all', 'backups', report)).status).toBe(200);
  for (const name of ['limited', 'reader', 'tenant']) {
    const responses = [
      await call(name, 'backups'),
      await post(name, 'backups', report),
      await call(name, `backups/${id}`, { method: 'DELETE' }),
    ];
    expect(responses.map(({ status }) => status)).toEqual([403, 403, 403]);
    expect(await (await call(name, 'cluster')).text()).toMatch(new RegExp(`^(?!.*secret).*${id}`));
  }
  for (const response of [
    await post('tenant', 'deletions', { traceId: '1'.repeat(32) }),
    await post('tenant', 'deletions/found', { where: 'user.id=1' }),
    await call('tenant', 'deletions'),
    await call('operator', 'cluster', {}, { [gatewayHeader]: '1' }),
  ])
    expect(await response.text()).toMatch(new RegExp(`^(?!.*secret).*${id}`));
  expect(await (await call('operator', 'cluster')).text()).toContain('/secret-place');
});
