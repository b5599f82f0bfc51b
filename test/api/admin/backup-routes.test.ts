/** `GET /api/v1/log` exposes all stored data, so it requires an admin of all services. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { deriveTestToken, createTokenEntry, writeAuthFile } from '../../support/secrets.ts';
import { TestNode } from '../test-node.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-log-'));
let node: TestNode;
beforeAll(async () => {
  const tokens = [
    createTokenEntry('all', ['admin']),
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
  ['all', '?after=one', 400, /must be a log index/],
  ['all', '?after=9000', 503, /has not committed entry 9000 yet \(commit index is \d+\)/],
  ['limited', '', 403, /limited is restricted to specific services/],
  ['reader', '', 403, /admin role is required/],
])('the token "%s" with the query %j gets status %i', async (name, query, status, expectedBody) => {
  const headers = { authorization: `Bearer ${deriveTestToken(name)}` };
  const response = await fetch(`${node.url}/api/v1/log${query}`, { headers });
  expect([response.status, await response.text()]).toEqual([status, expect.stringMatching(expectedBody)]);
});
