import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';

const moduleUrl = new URL('../../../src/cli/output/print.ts', import.meta.url).href;
const script = `
  const { printAll } = await import(${JSON.stringify(moduleUrl)});
  let page = 0;
  while (page < 50 && (await printAll(['x'.repeat(99_999) + '\\n']))) page += 1;
  process.stderr.write(page === 50 ? 'complete' : 'closed');`;

const run = (redirection: string) =>
  spawnSync(
    'bash',
    ['--norc', '-o', 'pipefail', '-c', `"$0" --input-type=module -e "$1" ${redirection}`, process.execPath, script],
    {
      encoding: 'utf8',
    },
  );

test('many pages are printed without a warning', () => {
  expect(run('| wc -c')).toMatchObject({
    status: 0,
    stderr: 'complete',
    stdout: expect.stringContaining('5000000') as string,
  });
});

test('a closed pipe ends the output without an error', () => {
  expect(run('| head -c 1')).toMatchObject({ status: 0, stdout: 'x', stderr: 'closed' });
});

test.runIf(process.platform === 'linux')('a full disk fails the command', () => {
  expect(run('> /dev/full')).toMatchObject({ status: 1, stderr: expect.stringContaining('ENOSPC') as string });
});
