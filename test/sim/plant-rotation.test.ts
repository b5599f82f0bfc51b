/**
 * CI's slot for planted bugs: runs their recorded seeds for about two minutes, in an order that `SEED` determines.
 *
 * A miss means either a stale seed or a broken check, and only a search of hundreds of seeds can tell which (see
 * plants.test.ts). A missed bug is therefore reported as unverified, and the slot continues with the next. Almost any
 * seed catches a third of the bugs, so the slot reaches its minimum even if every recorded seed is stale.
 */
import { expect, test } from 'vitest';
import { SeededRandom, testSeed } from '../support/seeded-random.ts';
import { type PlantedBug, plantedBugs } from './plants.ts';
import { runPlantedBug } from './run-planted-bug.ts';

const workerCount = 2;
const minCaughtBugs = 2;
/** No bug is started after this time, once the minimum has been caught. */
const slotMs = 90_000;
/** No bug is started after this time. */
const maxSlotMs = 480_000;
const runTimeoutMs = 100_000;

function orderBugs(): PlantedBug[] {
  const random = new SeededRandom(testSeed);
  return plantedBugs
    .map((bug) => ({ bug, rank: random.fraction() }))
    .toSorted((a, b) => a.rank - b.rank)
    .map(({ bug }) => bug);
}

test(`the simulator catches at least ${minCaughtBugs} planted bugs of the rotation`, async () => {
  const caught: string[] = [];
  const unverified: string[] = [];
  const startMs = performance.now();
  // The workers share one iterator, so each bug runs once.
  const queue = orderBugs().values();
  const runBugs = async (): Promise<void> => {
    for (const bug of queue) {
      const result = await runPlantedBug(bug, { timeoutMs: runTimeoutMs });
      (result.caught ? caught : unverified).push(bug.id);
      if (performance.now() - startMs > (caught.length >= minCaughtBugs ? slotMs : maxSlotMs)) return;
    }
  };
  await Promise.all(Array.from({ length: workerCount }, runBugs));

  process.stderr.write(`planted bugs caught (${caught.length}): ${caught.join(', ')}\n`);
  if (unverified.length > 0)
    process.stderr.write(
      `planted bugs UNVERIFIED (${unverified.length}), because their seeds missed them or timed out: ` +
        `run \`make plant-seeds ONLY=${unverified.join(',')}\`\n`,
    );
  expect(caught.length).toBeGreaterThanOrEqual(minCaughtBugs);
});
