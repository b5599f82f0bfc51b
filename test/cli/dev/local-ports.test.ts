/** Each process reserves one of 72 ranges of 300 ports, starting at port 10100, and allocates its ports from it. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { allocatePort, allocateNodePorts } from '../../../src/cli/dev/local-ports.ts';

const source = join(import.meta.dirname, '../../../src/cli/dev/local-ports.ts');
const toRangeIndex = (port: number): number => Math.floor((port - 10_100) / 300);

test('does not reuse a port while its range has unused ones', async () => {
  const ports = await Promise.all(Array.from({ length: 250 }, allocatePort));
  expect(new Set(ports).size).toBe(250);
});

test('another process gets a different range, even if it tries the same one first', async () => {
  const [node] = await allocateNodePorts(1);
  const range = toRangeIndex(node?.http ?? 0);
  const script = `Math.random = () => ${(range + 0.5) / 72}; const { allocatePort } = await import(${JSON.stringify(source)}); console.log(await allocatePort())`;
  const otherPort = execFileSync(process.execPath, ['--input-type=module', '--eval', script], { encoding: 'utf8' });
  expect(toRangeIndex(Number(otherPort))).not.toBe(range);
});
