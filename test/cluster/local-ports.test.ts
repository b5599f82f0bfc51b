import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { allocatePort, allocateNodePorts } from '../../cluster/local-ports.ts';

const source = join(import.meta.dirname, '../../cluster/local-ports.ts');
const rangeOf = (port: number): number => Math.floor((port - 10_100) / 300);

test('no port is given again while others of the range are left', async () => {
  const ports = await Promise.all(Array.from({ length: 250 }, allocatePort));
  expect(new Set(ports).size).toBe(250);
});

test('another program never gets a port of this one, even if it looks at the same place first', async () => {
  const [node] = await allocateNodePorts(1);
  const range = rangeOf(node?.http ?? 0);
  const script = `Math.random = () => ${(range + 0.5) / 72}; const { freePort } = await import(${JSON.stringify(source)}); console.log(await freePort())`;
  const theirs = execFileSync(process.execPath, ['--input-type=module', '--eval', script], { encoding: 'utf8' });
  expect(rangeOf(Number(theirs))).not.toBe(range);
});
