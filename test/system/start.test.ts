/** The signal handling, exit codes and error output of `quorate start`, with a fake node (fake-node.ts). */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { LocalNode } from '../../src/cli/dev/local-node.ts';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { limits } from '../../src/common/limits.ts';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';

const loader = join(import.meta.dirname, 'fake-node.ts');

let node: LocalNode | undefined;
afterEach(() => node?.kill('SIGKILL'));

async function prepare(fake: string, wrapper: readonly string[] = []): Promise<LocalNode> {
  const http = `127.0.0.1:${await allocatePort()}`;
  const environment = { FAKE: fake, NODE_OPTIONS: `--import=${loader}` };
  node = new LocalNode({
    id: 'n1',
    data: '/nowhere',
    http,
    grpc: '127.0.0.1:2',
    peer: '127.0.0.1:1',
    members: { cluster: 'n1=127.0.0.1:1' },
    environment,
    wrapper,
  });
  return node;
}
const getPlainLines = ({ lastLines }: LocalNode): readonly string[] =>
  lastLines.filter((line) => !line.startsWith('{'));

describe('quorate start', () => {
  it('shuts down gracefully on SIGTERM, with exit code 0', async () => {
    const running = await prepare('well-behaved');
    await running.start();
    expect(await running.stop()).toBe('exit code 0');
    expect(running.lastLines.join('\n')).toContain('"msg":"node stopped"');
  });

  it.each(['SIGINT', 'SIGHUP'] as const)('shuts down gracefully on %s', async (signal) => {
    const running = await prepare('well-behaved');
    await running.start();
    await running.kill(signal);
    expect(await running.exited).toBe('exit code 0');
  });

  it('ignores SIGHUP when started by nohup', async () => {
    const running = await prepare('well-behaved', ['nohup']);
    await running.start();
    await running.kill('SIGHUP');
    // A process that responds has already received the signal.
    for (const _ of [1, 2]) expect(await running.isReady()).toBe(true);
    await running.kill('SIGTERM');
    expect(await running.waitForLine('node stopping')).toContain('"signal":"SIGTERM"');
    expect(await running.exited).toBe('exit code 0');
  });

  const pinnedNode = join(import.meta.dirname, '../../node_modules/.bin/node');
  it.each([
    ['bin/quorate', currentProgramPath, []],
    ["the container image's entry point", join(import.meta.dirname, '../../src/cli/quorate.ts'), [pinnedNode]],
  ])(
    '%s stops on SIGTERM as PID 1 of a container, even while it is still loading',
    async (_name, program, interpreter) => {
      const running = await prepare('slow-import', ['unshare', '--pid', '--fork', ...interpreter]);
      running.program = program;
      running.spawn();
      await running.waitForLine('loading');
      const parent = running.process?.pid;
      const initPid = Number(readFileSync(`/proc/${parent}/task/${parent}/children`, 'utf8'));
      process.kill(initPid, 'SIGTERM');
      // 128 plus the signal number, which container runtimes treat as a requested stop.
      expect(await running.exited).toBe('exit code 143');
    },
  );

  it('exits immediately with code 1 on a second signal', async () => {
    const running = await prepare('never-stop');
    await running.start();
    await running.kill('SIGTERM');
    await running.waitForLine('stopping');
    await running.kill('SIGTERM');
    expect(await running.exited).toBe('exit code 1');
  });

  it('reports a startup failure on one line, with exit code 1', async () => {
    const running = await prepare('fail-start');
    running.spawn();
    expect(await running.exited).toBe('exit code 1');
    expect(getPlainLines(running)).toEqual(['Data directory /x is used by another process: stop that one first.']);
  });

  it('reports a fatal error, with exit code 1', async () => {
    const running = await prepare('fail-later');
    await running.start();
    expect(await running.exited).toBe('exit code 1');
    expect(getPlainLines(running)).toContain('disk write failed: replace the disk');
  });

  it('exits with code 1 if the shutdown fails', async () => {
    const running = await prepare('fail-stop');
    await running.start();
    expect(await running.stop()).toBe('exit code 1');
  });

  it('sets the size of the thread pool before anything uses it', async () => {
    const running = await prepare('well-behaved');
    await running.start();
    expect(await running.waitForLine('threads ')).toBe(`threads ${limits.threadPoolSize}`);
  });
});

describe('LocalNode', () => {
  it('reports the name and last output of a node that exits before it is ready', async () => {
    const running = await prepare('fail-start');
    await expect(running.start()).rejects.toThrow(
      /^n1 exited before it was ready \(exit code 1\); last log lines:\n[^]*Data directory \/x is used/,
    );
  });

  it('times out if the node never becomes ready, and leaves it running for inspection', async () => {
    const running = await prepare('well-behaved');
    running.spawn();
    await running.waitForLine('threads');
    await running.kill('SIGSTOP');
    await expect(running.waitUntilReady(100)).rejects.toThrow('n1 was not ready after 0.1s');
    expect(running.process).not.toBeNull();
    expect(await running.stop()).toBe('exit code 0');
  });

  it('calls onUnexpectedExit for a crash, but not for a requested kill', async () => {
    const deaths: string[] = [];
    const running = await prepare('fail-later');
    const other = new LocalNode({
      ...running.options,
      onUnexpectedExit: (dead, exitStatus) => deaths.push(`${dead.id}: ${exitStatus}`),
    });
    node = other;
    await other.start();
    await other.exited;
    await other.start();
    await other.kill('SIGKILL');
    expect(deaths).toEqual(['n1: exit code 1']);
  });
});
