/** Runs the nginx configuration of docs/gateway.md, with only its addresses changed, in front of three nodes. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { createCleanEnvironment, quorateExecutable, runCli } from '../cli/run-quorate.ts';
import { createTestDirectory, startTestCluster } from '../support/fixtures.ts';
import { postSpans, toNs } from '../support/json-spans.ts';
import { eventually } from '../support/quorate-client.ts';
import { BootstrapProcess, findFreeBasePort } from './bootstrap-process.ts';

function startProcess(program: string, args: readonly string[]): BootstrapProcess {
  const env = { ...createCleanEnvironment(), PATH: `${process.env['PATH']}:/usr/sbin` };
  const child = new BootstrapProcess(args, {}, program, env);
  onTestFinished(async () => {
    child.process.kill();
    await child.exited;
  });
  return child;
}

/** Returns the URL of the proxy. */
async function startNginx(nodeUrls: readonly string[]): Promise<string> {
  const page = readFileSync(join(import.meta.dirname, '../../docs/gateway.md'), 'utf8');
  const address = `127.0.0.1:${await findFreeBasePort()}`;
  const documented = (/```nginx\n(.*?)```/s.exec(page)?.[1] ?? '')
    .replaceAll(/10\.0\.0\.(\d):4318/g, (_, number: string) => new URL(nodeUrls[Number(number) - 1] ?? '').host)
    .replace('listen 4318;', `listen ${address};`);
  expect(documented).toContain(address);
  const directory = createTestDirectory('nginx');
  chmodSync(directory, 0o755);
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
  writeFileSync(
    join(directory, 'nginx.conf'),
    `daemon off; pid nginx.pid; error_log stderr; events {} http { access_log off; ${paths.join(' ')}\n${documented} }`,
  );
  const nginx = startProcess('nginx', ['-p', directory, '-c', 'nginx.conf', '-e', 'stderr']);
  await eventually('nginx', async () => {
    expect(nginx.process.exitCode, nginx.output).toBeNull();
    return (await fetch(`http://${address}/readyz`).catch(() => null))?.ok === true;
  });
  return `http://${address}`;
}

test('large exports, streams and the web UI work through nginx, and survive restarts', async () => {
  const cluster = await startTestCluster();
  const url = await startNginx(cluster.nodes.map(({ http }) => http));
  const send = async (name: string, count = 1): Promise<number> => {
    const startNs = toNs(Date.now());
    const spans = Array.from({ length: count }, (_, index) => {
      const values = { body: randomBytes(1_200).toString('hex') };
      return { trace: randomBytes(8).toString('hex'), id: `${index}`, name, startNs, endNs: startNs, values };
    });
    return (await postSpans(url, spans)).status;
  };
  // By default, nginx rejects more than 1 MiB.
  expect(await send('large', 2_048)).toBe(200);
  const exported = await runCli(['trace', 'export', '--from', '1h', '--url', url]);
  expect([exported.code, exported.stdout.match(/large/g)?.length]).toEqual([0, 2_048]);

  // A node compares the origin of a browser's request with the Host header.
  const headers = { origin: url, 'content-type': 'application/json' };
  const change = await fetch(`${url}/api/v1/cluster/ok-to-stop`, { method: 'POST', headers, body: '{"all":true}' });
  expect(change.status, await change.text()).toBe(200);
  const socket = new WebSocket(`${url.replace('http', 'ws')}/api/v1/events`);
  expect((await Promise.race([once(socket, 'open'), once(socket, 'error')]))[0]).toMatchObject({ type: 'open' });
  socket.close();

  const tail = startProcess(quorateExecutable, ['trace', 'tail', '--url', url]);
  const waitForTail = (name: string) =>
    eventually(`the tail to show ${name}`, async () => (await send(name)) === 200 && tail.output.includes(name));
  await waitForTail('before');
  const follower = cluster.node((await cluster.leader()).id === 'n1' ? 'n2' : 'n1');
  await follower.kill('SIGKILL');
  for (let count = 0; count < 6; count += 1) expect(await send('two nodes')).toBe(200);

  for (const node of cluster.nodes) if (node !== follower) await node.kill('SIGKILL');
  expect(await send('no node')).toBe(502);
  await Promise.all(cluster.nodes.map((node) => node.start()));
  await waitForTail('after');
});
