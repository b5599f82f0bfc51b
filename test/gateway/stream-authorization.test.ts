/** A gateway with `--auth` in front of a node without it. */
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { deriveTestToken, createTokenEntry, writeAuthFile } from '../support/secrets.ts';
import { TestGateway } from './test-gateway.ts';

test("closes a stream when its client's token is revoked", async () => {
  const path = join(createTestDirectory('stream-authorization'), 'auth.json');
  const auth = writeAuthFile(path, { tokens: [createTokenEntry('ops', ['read'])] });
  const node = await TestNode.start();
  const gateway = await TestGateway.start({ auth, members: [node.url] });
  onTestFinished(async () => {
    await gateway.stop();
    await node.stop();
  });
  const headers = { accept: 'text/event-stream', authorization: `Bearer ${deriveTestToken('ops')}` };
  const response = await fetch(`${gateway.url}/api/v1/events`, { headers });
  expect(response.status).toBe(200);
  writeAuthFile(path, { tokens: [createTokenEntry('other', ['read'])] });
  await expect(response.text()).rejects.toThrow('terminated');
  expect((await fetch(`${gateway.url}/api/v1/events`, { headers })).status).toBe(401);
});
