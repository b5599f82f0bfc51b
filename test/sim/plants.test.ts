/**
 * Tests the simulator itself: each bug in plants.ts is patched into the source, and must violate an expected invariant.
 */
import { describe, expect, test } from 'vitest';
import { isDeep } from '../support/depth.ts';
import { plantedBugs } from './plants.ts';
import { readPlantSeeds, runPlantedBug } from './run-planted-bug.ts';

/** Set by CI. A bug is rerun only if its target file or the simulator has changed. */
const changed = process.env['CHANGED_FILES']?.split('\n');
const selected =
  changed === undefined || changed.some((path) => path.startsWith('test/sim/'))
    ? plantedBugs
    : plantedBugs.filter(({ file }) => changed.includes(file));

test('every planted bug has a recorded seed', () => {
  expect(Object.keys(readPlantSeeds()), 'run `make plant-seeds`').toEqual(plantedBugs.map(({ id }) => id));
});

describe('planted bugs are caught', { concurrent: true }, () => {
  // Outside the deep test tier, run only one bug, to show that the simulator can fail.
  const bugs = plantedBugs.filter((bug) => bug.id === 'ack-before-sync' || (isDeep && selected.includes(bug)));
  test.each(bugs)('$id: $name', async (bug) => {
    const { caught, verdict, output } = await runPlantedBug(bug);
    expect(caught, `run \`make plant-seeds ONLY=${bug.id}\`: ${verdict || output.slice(-2_000)}`).toBe(true);
  });
});
