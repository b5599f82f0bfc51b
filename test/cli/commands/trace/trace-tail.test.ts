/** `quorate trace tail`, against nodes that answer as the API promises. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, expect, test } from 'vitest';
import { cleanEnvironment, quorate } from '../../run-quorate.ts';

const servers: Server[] = [];
afterEach(() => {
  for (const server of servers.splice(0)) {
    server.closeAllConnections();
    server.close();
  }
});

const traceOf = (name: string): object => ({
  traceId: name.repeat(32),
  startNs: '1797946692000000000',
  durationNs: '120000000',
  root: { service: 'pay', name: `Charge ${name}` },
  spans: 1,
  errors: 1,
  services: [['pay', '1797946692000000000', '120000000']],
});

/** A node that sends these messages, and then breaks the connection if that is said. `asked` has the requests for a tail. */
async function node(id: string, messages: readonly object[], { breaks }: { breaks: boolean }) {
  const members: { id: string; http: string }[] = [];
  const asked: string[] = [];
  const server = createServer((request, response) => {
    if (request.url === '/api/v1/cluster') {
      response.end(JSON.stringify({ id, members }));
      return;
    }
    asked.push(request.url ?? '');
    response.writeHead(200, { 'content-type': 'text/event-stream' });
    response.write('retry: 1000\nid: e-1\n\n');
    for (const [at, message] of messages.entries())
      response.write(`id: e-${at + 2}\ndata: ${JSON.stringify(message)}\n\n`);
    // Node.js sends what was written in the same turn together, a little later.
    if (breaks) setImmediate(() => response.socket?.destroySoon());
    if (breaks) server.close();
  });
  servers.push(server.listen(0, '127.0.0.1'));
  await once(server, 'listening');
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, members, asked };
}

test('it goes on at another node, after the last place that it had', async () => {
  const second = await node('n2', [{ traces: [traceOf('b')], skipped: 0 }], { breaks: false });
  const first = await node('n1', [{ traces: [traceOf('a')], skipped: 3 }], { breaks: true });
  first.members.push({ id: 'n1', http: first.url }, { id: 'n2', http: second.url });
  const command = spawn(quorate, ['trace', 'tail', 'service:pay', 'error', '--url', first.url], {
    env: cleanEnvironment(),
  });
  let [out, said] = ['', ''];
  command.stderr.on('data', (text) => (said += String(text)));
  for await (const text of command.stdout) if ((out += String(text)).includes('Charge b')) break;
  command.kill('SIGINT');
  expect(out.match(/Charge ./g)).toEqual(['Charge a', 'Charge b']);
  expect(said).toContain('3 more traces');
  expect(said).toContain(`Reading on from ${second.url}.`);
  expect([...first.asked, ...second.asked]).toEqual([
    '/api/v1/tail?q=service%3Apay+error',
    '/api/v1/tail?q=service%3Apay+error&after=e-2',
  ]);
});
