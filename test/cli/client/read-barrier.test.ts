import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { awaitReadBarrier } from '../../../src/cli/client/read-barrier.ts';

const path = '/api/v1/deletions/traces?consistency=linearizable';

test.each([
  ['requests no tombstones', false, [`${path}&after=latest`]],
  ['falls back to the whole list on an older node', true, [`${path}&after=latest`, path]],
])('the read barrier %s', async (_, isOldNode, expectedPaths) => {
  const paths: string[] = [];
  const server = createServer(({ url = '' }, response) => {
    paths.push(url);
    const isRejected = isOldNode && url.includes('after=');
    response.writeHead(isRejected ? 400 : 200, {
      'content-type': `application/${isRejected ? 'json' : 'octet-stream'}`,
    });
    response.end(isRejected ? JSON.stringify({ error: { code: 'bad-request', message: 'unknown parameter' } }) : '');
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  await awaitReadBarrier(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, 'spans may be missing');
  expect(paths).toEqual(expectedPaths);
});
