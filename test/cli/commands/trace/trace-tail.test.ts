/** Runs `quorate trace tail` against mock nodes. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, expect, test } from 'vitest';
import { createCleanEnvironment, quorateExecutable } from '../../run-quorate.ts';
import { withVersion } from '../../mock-version.ts';

const servers: Server[] = [];
afterEach(() => {
  for (const server of servers.splice(0)) {
    server.closeAllConnections();
    server.close();
  }
});

const createTrace = (name: string): object => ({
  traceId: name.repeat(32),
  startNs: '1797946692000000000',
  durationNs: '120000000',
  root: { service: 'pay', name: `Charge ${name}` },
  spans: 1,
  errors: 1,
  services: [['pay', '1797946692000000000', '120000000']],
});

/** Starts a node that streams the messages, and then optionally disconnects. `requests` records the tail requests. */
async function startMockNode(id: string, messages: readonly object[], { disconnects }: { disconnects: boolean }) {
  const members: { id: string; http: string }[] = [];
  const requests: string[] = [];
  const server = createServer(
    withVersion((request, response) => {
      if (request.url === '/api/v1/cluster') {
        response.end(JSON.stringify({ id, members }));
        return;
      }
      requests.push(request.url ?? '');
      response.writeHead(200, { 'content-type': 'text/event-stream' });
      response.write('retry: 1000\nid: e-1\n\n');
      for (const [index, message] of messages.entries())
        response.write(`id: e-${index + 2}\ndata: ${JSON.stringify(message)}\n\n`);
      // Node.js coalesces the writes of one tick, so close the socket only after they are flushed.
      if (disconnects) setImmediate(() => response.socket?.destroySoon());
      if (disconnects) server.close();
    }),
  );
  servers.push(server.listen(0, '127.0.0.1'));
  await once(server, 'listening');
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, members, requests };
}

test('prints the header once, even if empty messages precede the first trace', async () => {
  const messages = [[], [], [createTrace('a')]].map((traces) => ({ traces, skipped: 0 }));
  const { url } = await startMockNode('n1', messages, { disconnects: false });
  const command = spawn(quorateExecutable, ['trace', 'tail', '--url', url], { env: createCleanEnvironment() });
  let stdout = '';
  for await (const text of command.stdout) if ((stdout += String(text)).includes('Charge a')) break;
  command.kill('SIGINT');
  expect(stdout.match(/DURATION/g)).toHaveLength(1);
});

test('reconnects to a multi-cell gateway, and does not fail over to a node that its status lists', async () => {
  const node = await startMockNode('n2', [{ traces: [createTrace('b')], skipped: 0 }], { disconnects: false });
  const gateway = createServer(
    withVersion(({ url = '' }, response) => {
      const traces = url.includes('after=') ? [createTrace('a')] : [];
      if (url === '/api/v1/cluster')
        response.end(JSON.stringify({ id: 'n1', members: [{ id: 'n2', http: node.url }] }));
      else response.end(`id: a:e-1,b:f-1\ndata: ${JSON.stringify({ traces, skipped: 0 })}\n\n`);
    }),
  );
  servers.push(gateway.listen(0, '127.0.0.1'));
  await once(gateway, 'listening');
  const gatewayUrl = `http://127.0.0.1:${(gateway.address() as AddressInfo).port}`;
  const command = spawn(quorateExecutable, ['trace', 'tail', '--url', gatewayUrl], { env: createCleanEnvironment() });
  let stdout = '';
  for await (const text of command.stdout) if (/Charge ./.test((stdout += String(text)))) break;
  command.kill('SIGINT');
  expect(stdout).toContain('Charge a');
  expect(node.requests).toEqual([]);
});

test('resumes on another node after the last event ID that it received', async () => {
  const second = await startMockNode('n2', [{ traces: [createTrace('b')], skipped: 0 }], { disconnects: false });
  const first = await startMockNode('n1', [{ traces: [createTrace('a')], skipped: 3 }], { disconnects: true });
  first.members.push({ id: 'n1', http: first.url }, { id: 'n2', http: second.url });
  const command = spawn(quorateExecutable, ['trace', 'tail', 'service:pay', 'error', '--url', first.url], {
    env: createCleanEnvironment(),
  });
  let [stdout, stderr] = ['', ''];
  command.stderr.on('data', (text) => (stderr += String(text)));
  for await (const text of command.stdout) if ((stdout += String(text)).includes('Charge b')) break;
  command.kill('SIGINT');
  expect(stdout.match(/Charge ./g)).toEqual(['Charge a', 'Charge b']);
  expect(stderr).toContain('3 more traces');
  expect(stderr).toContain(`Reconnected to ${second.url}.`);
  expect([...first.requests, ...second.requests]).toEqual([
    '/api/v1/tail?q=service%3Apay+error',
    '/api/v1/tail?q=service%3Apay+error&after=e-2',
  ]);
});
