/** Runs `quorate backup --every` in a process of its own, because the launcher sets the flags that it needs. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../../api/test-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { createCleanEnvironment, quorateExecutable } from '../run-quorate.ts';

/** Reports each forced collection. */
const preload = `
  const { gc } = globalThis;
  globalThis.gc = (options) => {
    gc(options);
    process.stderr.write('collected ' + (options?.type ?? 'major') + '\\n');
  };`;

test('collects the garbage of a run before it waits for the next one', async () => {
  const node = await TestNode.start();
  onTestFinished(() => node.stop());
  const args = ['backup', '--to', createTestDirectory('backup'), '--every', '1h', '--url', node.url];
  const env = {
    ...createCleanEnvironment(),
    NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(preload)}`,
  };
  const command = spawn(quorateExecutable, args, { env });
  const exited = once(command, 'close');
  onTestFinished(async () => {
    command.kill('SIGKILL');
    await exited;
  });
  let output = '';
  for (const stream of [command.stdout, command.stderr]) stream.on('data', (text) => (output += String(text)));
  await expect.poll(() => output).toContain('backup complete');
  await expect.poll(() => output).toContain('collected major');
});
