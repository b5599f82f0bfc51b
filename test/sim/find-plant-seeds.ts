/**
 * `make plant-seeds`: finds a seed that catches each planted bug, and records it in plant-seeds.json. A recorded seed
 * is kept while it still catches its bug. A new seed counts only if it passes without the bug. Progress is saved after
 * each bug, so the search can be interrupted.
 */
import { writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { runSeed, type SeedOutcome } from './campaign.ts';
import { type PlantedBug, plantedBugs } from './plants.ts';
import { getFeatureOverrides, plantSeedsPath, readPlantSeeds, runPlantedBug } from './run-planted-bug.ts';

const { values } = parseArgs({
  options: { only: { type: 'string' }, seeds: { type: 'string', default: '1000' }, jobs: { type: 'string' } },
});
const only = values.only?.split(',');
const unknown = only?.filter((id) => !plantedBugs.some((bug) => bug.id === id)) ?? [];
if (unknown.length > 0) throw new Error(`unknown planted bug ${unknown.join(', ')}: \`make sim PLANT=\` lists them`);

const seeds = readPlantSeeds();
const controlRuns = new Map<string, Promise<SeedOutcome>>();

/** Runs the seed without the bug. Many bugs share a seed, so each result is cached. */
function runControl(seed: number, bug: PlantedBug): Promise<SeedOutcome> {
  const { modes, faultMs } = bug;
  const features = getFeatureOverrides(bug);
  const key = JSON.stringify([seed, modes, features, faultMs]);
  const outcome =
    controlRuns.get(key) ??
    runSeed(seed, {
      features,
      ...(modes && { modes }),
      ...(faultMs !== undefined && { faultMs }),
    });
  controlRuns.set(key, outcome);
  return outcome;
}

/** Returns an error message, or null once a catching seed is recorded. */
async function findSeed(bug: PlantedBug): Promise<string | null> {
  if (bug.id in seeds && (await runPlantedBug(bug)).caught) return null;
  const options = ['--from', '1', '--seeds', values.seeds, '--jobs', '1', '--until', bug.caughtBy.join(',')];
  const { caught, verdict, output } = await runPlantedBug(bug, { options });
  if (!caught) return `not caught by ${bug.caughtBy.join(', ')} in ${values.seeds} seeds\n${output.slice(-2_000)}`;
  const seed = Number(/\d+/.exec(verdict)?.[0]);
  const control = await runControl(seed, bug);
  if (!control.ok) return `seed ${seed} also fails without the bug: fix that first\n${control.message}`;
  seeds[bug.id] = seed;
  const recorded = Object.fromEntries(plantedBugs.map(({ id }) => [id, seeds[id]]));
  writeFileSync(plantSeedsPath, `${JSON.stringify(recorded, null, 2)}\n`);
  return null;
}

// The workers share one iterator, so each bug is processed once.
const queue = plantedBugs.filter(({ id }) => only?.includes(id) ?? true).values();
await Promise.all(
  Array.from({ length: Number(values.jobs ?? availableParallelism()) }, async () => {
    for (const bug of queue) {
      const error = await findSeed(bug);
      console.log(`${bug.id}: ${error ?? `seed ${seeds[bug.id]}`}`);
      if (error !== null) process.exitCode = 1;
    }
  }),
);
