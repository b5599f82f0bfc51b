/** Tests the V8 flags of bin/quorate, by running it in a package whose program is a test script. */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { MiB } from '../../src/common/units.ts';

let directory: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-launcher-'));
  cpSync('bin/quorate', join(directory, 'bin/quorate'));
  mkdirSync(join(directory, 'lib'));
});
afterEach(() => rmSync(directory, { recursive: true }));

const runLauncher = (): string => execFileSync(join(directory, 'bin/quorate'), { encoding: 'utf8' });

/** Returns the flags that the launcher passes to Node.js. */
function listFlags(): string[] {
  const script = `#!/bin/sh\nprintf '%s\\n' "$@"\n`;
  writeFileSync(join(directory, 'lib/node'), script, { mode: 0o755 });
  return runLauncher()
    .split('\n')
    .filter((argument) => argument.startsWith('--'));
}

// V8 suspends minor collections during incremental marking, so only these are subject to the limit.
test('minor collections keep the young generation within its limit', () => {
  const script = `
    const { GCProfiler } = require('node:v8');
    const profiler = new GCProfiler();
    profiler.start();
    // The retained objects make the young generation grow, and the others die young.
    const retained = [];
    for (let id = 0; id < 4_000_000; id += 1) {
      retained.push({ id });
      globalThis.garbage = new Array(32);
    }
    const sizes = profiler.stop().statistics
      .filter(({ gcType }) => gcType === 'Scavenge')
      .map(({ beforeGC }) => beforeGC.heapSpaceStatistics.find(({ spaceName }) => spaceName === 'new_space'));
    console.log(JSON.stringify(sizes.map(({ spaceUsedSize }) => spaceUsedSize)));`;
  writeFileSync(join(directory, 'lib/quorate.js'), script);
  symlinkSync(process.execPath, join(directory, 'lib/node'));
  const youngBytes = JSON.parse(runLauncher()) as number[];
  expect(youngBytes).not.toEqual([]);
  expect(Math.max(...youngBytes)).toBeLessThanOrEqual(16 * MiB);
});

test('the container image uses the same flags as the launcher', () => {
  const entryPoint = /^ENTRYPOINT .*/m.exec(readFileSync('Dockerfile', 'utf8'))?.[0];
  expect(entryPoint?.match(/--[^"]+/g)?.toSorted()).toEqual(listFlags().toSorted());
});
