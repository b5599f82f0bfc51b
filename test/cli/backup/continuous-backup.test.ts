/** Runs `quorate backup --every` in a process of its own, because the launcher sets the flags that it needs. */
import { expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../../api/test-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { startCommand } from '../start-command.ts';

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
  const getOutput = startCommand(args, {
    NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(preload)}`,
  });
  await expect.poll(getOutput).toContain('backup complete');
  await expect.poll(getOutput).toContain('collected major');
});
