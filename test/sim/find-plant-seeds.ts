/**
 * `make plant-seeds`: finds a seed that catches each planted bug, and records it in plant-seeds.json. A recorded seed
 * is kept while it still catches its bug. Progress is saved after each bug, so the search can be interrupted.
 */
import { writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { type PlantedBug, plantedBugs } from './plants.ts';
import { plantSeedsPath, readPlantSeeds } from './run-planted-bug.ts';
import { findCatchingSeed } from './seed-search.ts';

const { values } = parseArgs({
  options: { only: { type: 'string' }, seeds: { type: 'string', default: '1000' }, jobs: { type: 'string' } },
});
const only = values.only?.split(',');
const unknown = only?.filter((id) => !plantedBugs.some((bug) => bug.id === id)) ?? [];
if (unknown.length > 0) throw new Error(`unknown planted bug ${unknown.join(', ')}: \`make sim PLANT=\` lists them`);

const seeds = readPlantSeeds();

/** Returns an error message, or null once a catching seed is recorded. */
async function recordSeed(bug: PlantedBug): Promise<string | null> {
  const result = await findCatchingSeed(bug, { maxSeeds: Number(values.seeds) });
  if ('message' in result) return result.message;
  seeds[bug.id] = result.seed;
  const recorded = Object.fromEntries(plantedBugs.map(({ id }) => [id, seeds[id]]));
  writeFileSync(plantSeedsPath, `${JSON.stringify(recorded, null, 2)}\n`);
  return null;
}

// The workers share one iterator, so each bug is processed once.
const queue = plantedBugs.filter(({ id }) => only?.includes(id) ?? true).values();
await Promise.all(
  Array.from({ length: Number(values.jobs ?? availableParallelism()) }, async () => {
    for (const bug of queue) {
      const error = await recordSeed(bug);
      console.log(`${bug.id}: ${error ?? `seed ${seeds[bug.id]}`}`);
      if (error !== null) process.exitCode = 1;
    }
  }),
);
