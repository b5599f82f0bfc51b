/** A seed is reproducible, and a failing seed can be minimized. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { deepTest, isDeep } from '../support/depth.ts';
import { plantedBugs } from './plants.ts';
import { replant } from './replant.ts';
import { simulate } from './simulation.ts';

test('a seed gives the same trace again, on another machine too', async () => {
  const { traceHash, acked } = await simulate({ seed: 5 });
  expect(acked).toBeGreaterThan(0);
  // As unlike this process as one machine can make it: another place, another language, and, where there is time, nothing optimized.
  const { stdout } = await promisify(execFile)(
    process.execPath,
    [...(isDeep ? ['--no-opt'] : []), '--max-semi-space-size=1', 'test/sim/main.ts', '--seed', '5'],
    {
      cwd: join(import.meta.dirname, '../..'),
      env: { ...process.env, NODE_OPTIONS: '', TZ: 'Pacific/Chatham', LC_ALL: 'tr_TR.UTF-8' },
    },
  );
  expect(stdout).toContain(`trace hash ${traceHash}`);
});

deepTest('a failing seed is made small, and the command that is printed breaks the same rule', async () => {
  const bug = plantedBugs.find(({ id }) => id === 'read-before-apply');
  if (bug === undefined) throw new Error('this bug is no longer planted');
  const { verdict, output } = await replant(bug, { shrinks: true });
  // Less time, fewer faults, or both.
  const [, seed, faultMs, only] = /make sim SEED=(\d+)(?: FAULT_MS=(\d+))?(?: ONLY=(\S+))?/.exec(output) ?? [];
  const rule = /^seed \d+: [A-Z]\d+:/.exec(verdict)?.[0] ?? 'no rule';
  expect(rule).toBe(`seed ${seed}: R5:`);
  const smaller = [
    ...(faultMs === undefined ? [] : ['--fault-ms', faultMs]),
    ...(only === undefined ? [] : ['--only', only]),
  ];
  expect(smaller).not.toEqual([]);
  const options = ['--seed', `${seed}`, ...smaller];
  expect((await replant(bug, { options })).verdict).toContain(rule);
});
