/** The `quorate` command survives a collection that deoptimizes the caller of a native function. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, test } from 'vitest';

const program = join(import.meta.dirname, '../../src/cli/quorate.ts');
const flags = ['--expose-gc', '--allow-natives-syntax', '--no-incremental-marking', '--retain-maps-for-n-gc=0'];

/**
 * The optimized function depends on the shape of an object that has died, so the next full collection deoptimizes it.
 * The call starts that collection, by moving small arrays off the heap until external memory reaches its limit.
 */
const script = `
  import { crc32 } from 'node:zlib';
  process.once('exit', () => {
    const run = (object, bytes) => (crc32(bytes, 0) & 1) + object.number;
    const arrays = Array.from({ length: 60_000 }, () => new Uint8Array(64));
    const live = { number: 1 };
    gc();
    gc();
    globalThis.ballast = new ArrayBuffer(62 * 2 ** 20);
    (() => {
      const dead = Object.create({});
      dead.number = 1;
      %PrepareFunctionForOptimization(run);
      for (let count = 0; count < 600; count += 1) run(count % 2 === 0 ? dead : live, arrays[0]);
      %OptimizeFunctionOnNextCall(run);
      run(live, arrays[0]);
    })();
    for (let index = 0; index < arrays.length; index += 1) run(live, arrays[index]);
    console.log('survived');
  });`;

test('checksums of small arrays do not abort the process', () => {
  const hook = `data:text/javascript,${encodeURIComponent(script)}`;
  const { status, stdout } = spawnSync(process.execPath, [...flags, '--import', hook, program, '--version'], {
    encoding: 'utf8',
  });
  expect({ status, hasSurvived: stdout.includes('survived') }).toEqual({ status: 0, hasSurvived: true });
});
