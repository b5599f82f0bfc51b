/** A seed is reproducible, and a failing seed can be minimized. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { deepTest, isDeep } from '../support/depth.ts';
import { plantedBugs } from './plants.ts';
import { runPlantedBug } from './run-planted-bug.ts';
import { requireCatchingSeed } from './seed-search.ts';
import { simulate } from './simulation.ts';

test('a seed produces the same trace hash in a different process and environment', async () => {
  const { traceHash, acked } = await simulate({ seed: 5 });
  expect(acked).toBeGreaterThan(0);
  // Vary as much as one machine can: the time zone, the locale, the heap size and, in the deep tier, the optimizer.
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

deepTest('shrinks a failing seed, and prints a command that violates the same invariant', async () => {
  const bug = plantedBugs.find(({ id }) => id === 'read-before-apply');
  if (bug === undefined) throw new Error('this bug is no longer planted');
  const seedOptions = ['--seed', String(await requireCatchingSeed(bug))];
  const { verdict, output } = await runPlantedBug(bug, { options: seedOptions, shouldShrink: true });
  // The result has a shorter fault phase, fewer faults, or both.
  const [, seed, faultMs, only] = /make sim SEED=(\d+)(?: FAULT_MS=(\d+))?(?: ONLY=(\S+))?/.exec(output) ?? [];
  const violation = /^seed \d+: [A-Z]\d+:/.exec(verdict)?.[0] ?? 'no rule';
  expect(violation).toBe(`seed ${seed}: R5:`);
  const shrunkArgs = [
    ...(faultMs === undefined ? [] : ['--fault-ms', faultMs]),
    ...(only === undefined ? [] : ['--only', only]),
  ];
  expect(shrunkArgs).not.toEqual([]);
  const options = ['--seed', `${seed}`, ...shrunkArgs];
  expect((await runPlantedBug(bug, { options })).verdict).toContain(violation);
});
