/** `cluster/bootstrap` as a process: what it prints, how it ends. The nodes are stand-ins (fake-node.ts). */
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { thisVersion } from '../../cluster/local-process.ts';
import { Bootstrap, freeBase } from './bootstrap-process.ts';
import { directoryForTest } from '../support/for-test.ts';

const loader = join(import.meta.dirname, 'fake-node.ts');

let bootstrap: Bootstrap | undefined;
afterEach(() => bootstrap?.stop());

function start(args: readonly string[], environment: Record<string, string> = {}): Bootstrap {
  return (bootstrap = new Bootstrap(args, { NODE_OPTIONS: `--import=${loader}`, ...environment }));
}

describe('cluster/bootstrap', () => {
  it('starts three nodes, prints where they are, prefixes their logs, and stops them on Ctrl-C', async () => {
    const base = await freeBase();
    const running = start(['--base-port', String(base), '--data', '/nowhere']);
    await running.printed(/The cluster is ready/);
    const table = running.text.split('\n').filter((line) => /^n\d .*\/v1\/traces/.test(line));
    expect(table.map((line) => line.split(/ +/))).toEqual(
      [1, 2, 3].map((n) => {
        const port = base + 10 * (n - 1);
        const http = `http://localhost:${port + 1}`;
        const peer = `127.0.0.1:${port + 2}`;
        return [`n${n}`, `http://localhost:${port}`, `${http}/v1/traces`, http, peer, `/nowhere/n${n}`];
      }),
    );
    expect(running.text).toMatch(/^n2 \| threads \d+$/m);
    const nodes = running.nodes;
    expect(nodes).toHaveLength(3);
    running.process.kill('SIGINT');
    expect(await running.ended).toBe(0);
    expect(running.text).toMatch(/All nodes have stopped\.\n$/);
    for (const pid of nodes) expect(() => process.kill(pid, 0)).toThrow('ESRCH');
  });

  it('reports a node that dies and keeps the others', async () => {
    const running = start(['--nodes', '4', '--base-port', String(await freeBase())]);
    await running.printed(/The cluster is ready/);
    const [first = 0, ...others] = running.nodes;
    process.kill(first, 'SIGKILL');
    await running.printed(/n1 stopped by itself \(SIGKILL\)\. The other nodes go on\. Its last lines:\n.*threads/s);
    expect(running.nodes).toEqual(others);
    running.process.kill('SIGTERM');
    expect(await running.ended).toBe(0);
  });

  it('ends when no node is left', async () => {
    const running = start(['--base-port', String(await freeBase())], { FAKE: 'fail-later' });
    expect(await running.ended).toBe(1);
    expect(running.text).toContain('The disk refused a write');
  });

  it('names the node that did not start, shows what it said, and leaves nothing running', async () => {
    const running = start(['--base-port', String(await freeBase())], { FAKE: 'fail-start' });
    expect(await running.ended).toBe(1);
    expect(running.text).toMatch(
      /n\d stopped before it was ready \(exit code 1\); its last lines:\n.*Data directory \/x is used/s,
    );
  });

  it('a taken port is one sentence', async () => {
    const base = await freeBase();
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(base + 12, '127.0.0.1', resolve));
    const running = start(['--base-port', String(base)]);
    expect(await running.ended).toBe(1);
    expect(running.text).toBe(
      `Port ${base + 12} (peer of n2) is in use by another program. Stop that program, or choose another --base-port.\n`,
    );
    server.close();
  });

  it('its nodes take the settings of our environment, but for those that tell them apart', async () => {
    const settings = {
      QUORATE_RETENTION: '90m',
      QUORATE_ID: 'x',
      QUORATE_JOIN: '127.0.0.1:1',
      QUORATE_HTTP: '127.0.0.1:1',
    };
    const running = start(['--base-port', String(await freeBase())], settings);
    await running.printed(/The cluster is ready/);
    for (const id of ['n1', 'n2', 'n3']) expect(running.text).toContain(`${id} | id ${id} retention 5400000\n`);
  });

  it('a setting that is wrong is the sentence of the node that refuses it', async () => {
    const running = start(['--base-port', String(await freeBase())], { QUORATE_RETENTION: 'seven weeks' });
    expect(await running.ended).toBe(1);
    expect(running.text).toMatch(/n\d stopped before it was ready[^]*QUORATE_RETENTION/);
  });

  it.each([
    [['--nodes', '2'], '--nodes: "2" is not allowed. Use a whole number from 3 to 5.\n'],
    [['--nodes', 'three'], '--nodes: "three" is not allowed. Use a whole number from 3 to 5.\n'],
    [['--base-port', '65530'], '--base-port: "65530" is not allowed. Use a whole number from 1 to 65505.\n'],
    [
      ['--docker'],
      'No Docker engine answers. Start Docker (`docker info` says what is wrong), or leave out --docker to run the nodes as processes.\n',
    ],
    [['--docker', '--nodes', '3'], '--docker takes no other options. Change the settings in cluster/compose.yaml.\n'],
  ])('refuses %j', async (args, message) => {
    const running = start(args, { DOCKER_HOST: 'unix:///nowhere' });
    expect(await running.ended).toBe(1);
    expect(running.text).toBe(message);
  });
});

it('`quorate dev` starts a node again that was killed, as docs/install.md says', async () => {
  const data = directoryForTest('dev');
  const words = ['dev', '--base-port', String(await freeBase()), '--data', data];
  const running = new Bootstrap(words, { NODE_OPTIONS: `--import=${loader}` }, thisVersion);
  bootstrap = running;
  await running.printed(/Three nodes are running/);
  process.kill(running.nodes[0] ?? 0, 'SIGKILL');
  await running.printed(/n1 is back/);
  expect(running.nodes).toHaveLength(3);
  expect(await running.stop()).toBe(0);
});

describe('cluster/bootstrap with real nodes, on what is left of their data', () => {
  const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
  const span = { traceId, spanId: 'a1a2a3a4a5a6a7a8', name: 'x' };
  const statusOf = async (port: number, consistency: string): Promise<number> =>
    (await fetch(`http://127.0.0.1:${port}/api/v1/traces/${traceId}?consistency=${consistency}`)).status;

  it('a lost directory is filled again; a lost majority waits, says what helps, and answers stale reads', async () => {
    const data = mkdtempSync(join(tmpdir(), 'quorate-left-'));
    const base = await freeBase();
    const args = ['--data', data, '--base-port', String(base)];
    const run = (...more: string[]): Bootstrap => (bootstrap = new Bootstrap([...args, ...more]));
    const refusal = async (...more: string[]): Promise<string> => {
      const refused = new Bootstrap([...args, ...more]);
      expect(await refused.ended).toBe(1);
      return refused.text;
    };
    await run().printed(/The cluster is ready/);
    const headers = { 'content-type': 'application/json' };
    const body = JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] });
    expect((await fetch(`http://127.0.0.1:${base + 1}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
    expect(await refusal()).toMatch(/^A node is running on the data in /);
    await bootstrap?.stop();
    expect(await refusal('--nodes', '5')).toMatch(
      / holds a cluster of 3 \(n1, n2, n3\)\. Leave out --nodes to start it/,
    );

    rmSync(join(data, 'n2'), { recursive: true });
    await run().printed(/n2 has its data back/);
    expect(await statusOf(base + 11, 'linearizable')).toBe(200);
    await bootstrap?.stop();

    for (const id of ['n1', 'n2']) rmSync(join(data, id), { recursive: true });
    await run().printed(/the data of n1 and n2 is missing[^]*quorate recover --data \S+n3 --cluster n1=/);
    await expect.poll(() => statusOf(base + 21, 'stale').catch(() => 0), { timeout: 30_000 }).toBe(200);
    expect(await bootstrap?.stop()).toBe(0);
    rmSync(data, { recursive: true });
  });
});
