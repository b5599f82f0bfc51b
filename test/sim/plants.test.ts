/**
 * Tests the simulator itself: each bug in plants.ts is patched into the source, and must violate an expected invariant.
 */
import { describe, expect, test } from 'vitest';
import { deepTest, isDeep } from '../support/depth.ts';
import { plantedBugs } from './plants.ts';
import { readPlantSeeds } from './run-planted-bug.ts';
import { findCatchingSeed } from './seed-search.ts';

test('every planted bug has a recorded seed', () => {
  expect(Object.keys(readPlantSeeds()), 'run `make plant-seeds`').toEqual(plantedBugs.map(({ id }) => id));
});

describe('planted bugs are caught', { concurrent: true }, () => {
  // Outside the deep test tier, run only one bug, to show that the simulator can fail. Most seeds catch that bug.
  const bugs = plantedBugs.filter((bug) => isDeep || bug.id === 'ack-before-sync');
  const limits = { maxSeeds: isDeep ? 300 : 20 };
  // A search is bounded by its number of seeds, so the timeout only detects hangs.
  test.for(bugs)('$id: $name', { timeout: 6 * 3_600_000 }, async (bug) => {
    const result = await findCatchingSeed(bug, limits);
    if (result.kind === 'found')
      process.stderr.write(`${bug.id}: caught by seed ${result.seed}; run \`make plant-seeds\` to record it\n`);
    expect(result.kind, 'message' in result ? result.message : '').not.toBe('failed');
  });
});

describe.runIf(isDeep)('a recorded seed that misses its bug', () => {
  const bug = plantedBugs.find(({ id }) => id === 'ack-before-sync');
  if (bug === undefined) throw new Error('this bug is no longer planted');
  // The simulator rejects seed 0, so it never catches a bug.
  const staleSeed = 0;

  deepTest('is replaced by a search', async () => {
    expect(await findCatchingSeed(bug, { maxSeeds: 20 }, staleSeed)).toMatchObject({ kind: 'found' });
  });

  deepTest('fails if no seed within the bound catches the bug', async () => {
    // This invariant is about packs, which the bug does not affect.
    const undetectable = { ...bug, caughtBy: ['X13' as const], faultMs: 1_000 };
    expect(await findCatchingSeed(undetectable, { maxSeeds: 1 }, staleSeed)).toMatchObject({
      kind: 'failed',
      message: expect.stringContaining('1 seeds from 1'),
    });
  });
});
