/** The output and exit behavior of `cluster/bootstrap`. Most tests use fake nodes (fake-node.ts). */
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { BootstrapProcess, findFreeBasePort } from './bootstrap-process.ts';
import { createTestDirectory } from '../support/fixtures.ts';

const loader = join(import.meta.dirname, 'fake-node.ts');

let bootstrap: BootstrapProcess | undefined;
afterEach(() => bootstrap?.stop());

function start(args: readonly string[], environment: Record<string, string> = {}): BootstrapProcess {
  return (bootstrap = new BootstrapProcess(args, { NODE_OPTIONS: `--import=${loader}`, ...environment }));
}

describe('cluster/bootstrap', () => {
  it('starts three nodes, prints their addresses, prefixes their logs, and stops them on Ctrl-C', async () => {
    const base = await findFreeBasePort();
    const running = start(['--base-port', String(base), '--data', '/nowhere']);
    await running.waitForOutput(/The cluster is ready/);
    const table = running.output.split('\n').filter((line) => /^n\d .*\/v1\/traces/.test(line));
    expect(table.map((line) => line.split(/ +/))).toEqual(
      [1, 2, 3].map((n) => {
        const port = base + 10 * (n - 1);
        const http = `http://localhost:${port + 1}`;
        const peer = `127.0.0.1:${port + 2}`;
        return [`n${n}`, `http://localhost:${port}`, `${http}/v1/traces`, http, peer, `/nowhere/n${n}`];
      }),
    );
    expect(running.output).toMatch(/^n2 \| threads \d+$/m);
    const nodes = running.nodePids;
    expect(nodes).toHaveLength(3);
    running.process.kill('SIGINT');
    expect(await running.exited).toBe(0);
    expect(running.output).toMatch(/All nodes have stopped\.\n$/);
    for (const pid of nodes) expect(() => process.kill(pid, 0)).toThrow('ESRCH');
  });

  it('reports a node that crashes, and keeps the others running', async () => {
    const running = start(['--nodes', '4', '--base-port', String(await findFreeBasePort())]);
    await running.waitForOutput(/The cluster is ready/);
    const [first = 0, ...others] = running.nodePids;
    process.kill(first, 'SIGKILL');
    await running.waitForOutput(
      /n1 exited unexpectedly \(SIGKILL\)\. Other nodes are left running\. Last log lines:\n.*threads/s,
    );
    expect(running.nodePids).toEqual(others);
    running.process.kill('SIGTERM');
    expect(await running.exited).toBe(0);
  });

  it('exits with code 1 when all nodes have failed', async () => {
    const running = start(['--base-port', String(await findFreeBasePort())], { FAKE: 'fail-later' });
    expect(await running.exited).toBe(1);
    expect(running.output).toContain('disk write failed');
  });

  it('reports a node that fails to start, with its output, and exits', async () => {
    const running = start(['--base-port', String(await findFreeBasePort())], { FAKE: 'fail-start' });
    expect(await running.exited).toBe(1);
    expect(running.output).toMatch(
      /n\d exited before it was ready \(exit code 1\); last log lines:\n.*Data directory \/x is used/s,
    );
  });

  it('reports a port that is in use in a single line', async () => {
    const base = await findFreeBasePort();
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(base + 12, '127.0.0.1', resolve));
    const running = start(['--base-port', String(base)]);
    expect(await running.exited).toBe(1);
    expect(running.output).toBe(
      `Port ${base + 12} (n2 peer) is in use by another program. Stop that program, or choose another --base-port.\n`,
    );
    server.close();
  });

  it('passes settings from the environment to the nodes, except for the per-node ones', async () => {
    const settings = {
      QUORATE_RETENTION: '90min',
      QUORATE_ID: 'x',
      QUORATE_JOIN: '127.0.0.1:1',
      QUORATE_HTTP: '127.0.0.1:1',
    };
    const running = start(['--base-port', String(await findFreeBasePort())], settings);
    await running.waitForOutput(/The cluster is ready/);
    for (const id of ['n1', 'n2', 'n3']) expect(running.output).toContain(`${id} | id ${id} retention 5400000\n`);
  });

  it("shows the node's error message for an invalid setting", async () => {
    const running = start(['--base-port', String(await findFreeBasePort())], { QUORATE_RETENTION: 'seven weeks' });
    expect(await running.exited).toBe(1);
    expect(running.output).toMatch(/n\d exited before it was ready[^]*QUORATE_RETENTION/);
  });

  it.each([
    [['--nodes', '2'], '--nodes: "2" is not valid. Use an integer from 3 to 5.\n'],
    [['--nodes', 'three'], '--nodes: "three" is not valid. Use an integer from 3 to 5.\n'],
    [['--base-port', '65530'], '--base-port: "65530" is not valid. Use an integer from 1 to 65505.\n'],
    [
      ['--docker'],
      'Cannot connect to the Docker daemon. Start Docker (run `docker info` for details), or omit --docker to run the nodes as processes.\n',
    ],
    [
      ['--docker', '--nodes', '3'],
      '--docker cannot be combined with other options. Change the settings in cluster/compose.yaml.\n',
    ],
  ])('rejects %j', async (args, message) => {
    const running = start(args, { DOCKER_HOST: 'unix:///nowhere' });
    expect(await running.exited).toBe(1);
    expect(running.output).toBe(message);
  });
});

it('`quorate dev` restarts a killed node, as documented in docs/install.md', async () => {
  const data = createTestDirectory('dev');
  const args = ['dev', '--base-port', String(await findFreeBasePort()), '--data', data];
  const running = new BootstrapProcess(args, { NODE_OPTIONS: `--import=${loader}` }, currentProgramPath);
  bootstrap = running;
  await running.waitForOutput(/Three nodes are running/);
  process.kill(running.nodePids[0] ?? 0, 'SIGKILL');
  await running.waitForOutput(/n1 is back/);
  expect(running.nodePids).toHaveLength(3);
  expect(await running.stop()).toBe(0);
});

describe('cluster/bootstrap with real nodes, after data loss', () => {
  const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
  const span = { traceId, spanId: 'a1a2a3a4a5a6a7a8', name: 'x' };
  const fetchLookupStatus = async (port: number, consistency: string): Promise<number> =>
    (await fetch(`http://127.0.0.1:${port}/api/v1/traces/${traceId}?consistency=${consistency}`)).status;

  it('rebuilds a lost data directory; after losing a majority, waits, suggests recovery and serves stale reads', async () => {
    const data = mkdtempSync(join(tmpdir(), 'quorate-data-loss-'));
    const base = await findFreeBasePort();
    const args = ['--data', data, '--base-port', String(base)];
    const run = (...extraArgs: string[]): BootstrapProcess =>
      (bootstrap = new BootstrapProcess([...args, ...extraArgs]));
    const runExpectingFailure = async (...extraArgs: string[]): Promise<string> => {
      const failing = new BootstrapProcess([...args, ...extraArgs]);
      expect(await failing.exited).toBe(1);
      return failing.output;
    };
    await run().waitForOutput(/The cluster is ready/);
    const headers = { 'content-type': 'application/json' };
    const body = JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] });
    expect((await fetch(`http://127.0.0.1:${base + 1}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
    expect(await runExpectingFailure()).toMatch(/ is in use by a running node\./);
    await bootstrap?.stop();
    expect(await runExpectingFailure('--nodes', '5')).toMatch(
      / already contains a 3-node cluster \(n1, n2, n3\)\. Omit --nodes to start it/,
    );

    rmSync(join(data, 'n2'), { recursive: true });
    await run().waitForOutput(/n2 has recovered its data/);
    expect(await fetchLookupStatus(base + 11, 'linearizable')).toBe(200);
    await bootstrap?.stop();

    for (const id of ['n1', 'n2']) rmSync(join(data, id), { recursive: true });
    await run().waitForOutput(/data is missing for n1 and n2[^]*quorate recover --data \S+n3 --cluster n1=/);
    await expect.poll(() => fetchLookupStatus(base + 21, 'stale').catch(() => 0)).toBe(200);
    expect(await bootstrap?.stop()).toBe(0);
    rmSync(data, { recursive: true });
  });
});
