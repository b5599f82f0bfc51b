/** examples/alert-on-error delivers every alert at least once. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { deriveTraceId } from '../support/json-spans.ts';
import { eventually } from '../support/quorate-client.ts';

test('retries the first alert until the webhook accepts it', async () => {
  const node = await TestNode.start();
  onTestFinished(() => node.stop());
  const [failureStatuses, accepted] = [[500, 429], [] as string[]];
  const webhook = createServer((request, response) => {
    void text(request).then((body) => {
      if (failureStatuses.length === 0) accepted.push(body);
      response.writeHead(failureStatuses.shift() ?? 200).end();
    });
  });
  await once(webhook.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => webhook.close().closeAllConnections());
  const cwd = createTestDirectory('alerts');
  const args = [
    join(import.meta.dirname, '../../examples/alert-on-error'),
    'till',
    `http://127.0.0.1:${(webhook.address() as AddressInfo).port}`,
  ];
  const example = spawn(process.execPath, args, { cwd, env: { QUORATE_URLS: node.url }, stdio: 'ignore' });
  onTestFinished(() => void example.kill());
  await eventually('a saved position', async () => readdirSync(cwd).length > 0);

  const traceId = deriveTraceId('failed');
  const body = JSON.stringify([
    { traceId, id: '1'.repeat(16), localEndpoint: { serviceName: 'till' }, tags: { error: 'true' } },
  ]);
  await fetch(`${node.url}/zipkin/api/v2/spans`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body,
  });
  await eventually('the alert', async () => accepted.length > 0);
  expect(accepted).toEqual([expect.stringContaining(traceId)]);
});
