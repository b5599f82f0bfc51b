/**
 * Finds a seed that catches a planted bug. plant-seeds.json is a cache of the results: any change to the order of events
 * can invalidate an entry, and a miss costs only a search.
 */
import { runSeed, type SeedOutcome } from './campaign.ts';
import type { PlantedBug } from './plants.ts';
import { getFeatureOverrides, readPlantSeeds, runPlantedBug } from './run-planted-bug.ts';

export interface SearchLimits {
  /** The search tries the seeds from 1 to this number. */
  readonly maxSeeds: number;
}

export type SearchResult =
  | { readonly kind: 'recorded' | 'found'; readonly seed: number }
  | { readonly kind: 'failed'; readonly message: string };

const controlRuns = new Map<string, Promise<SeedOutcome>>();

/** Runs the seed without the bug. Many bugs share a seed, so each result is cached. */
function runControl(seed: number, bug: PlantedBug): Promise<SeedOutcome> {
  const { modes, faultMs } = bug;
  const options = {
    features: getFeatureOverrides(bug),
    ...(modes && { modes }),
    ...(faultMs !== undefined && { faultMs }),
  };
  const key = JSON.stringify([seed, options]);
  const outcome = controlRuns.get(key) ?? runSeed(seed, options);
  controlRuns.set(key, outcome);
  return outcome;
}

/** Tries the recorded seed first. A new seed counts only if it passes without the bug. */
export async function findCatchingSeed(
  bug: PlantedBug,
  { maxSeeds }: SearchLimits,
  recordedSeed = readPlantSeeds()[bug.id],
): Promise<SearchResult> {
  if (recordedSeed !== undefined && (await runPlantedBug(bug, { options: ['--seed', String(recordedSeed)] })).caught)
    return { kind: 'recorded', seed: recordedSeed };

  const options = ['--from', '1', '--seeds', String(maxSeeds), '--jobs', '1', '--until', bug.caughtBy.join(',')];
  const { caught, verdict, output } = await runPlantedBug(bug, { options });
  if (!caught) {
    const message = `not caught by ${bug.caughtBy.join(', ')} in ${maxSeeds} seeds\n${output.slice(-2_000)}`;
    return { kind: 'failed', message };
  }

  const seed = Number(/\d+/.exec(verdict)?.[0]);
  const control = await runControl(seed, bug);
  return control.ok
    ? { kind: 'found', seed }
    : { kind: 'failed', message: `seed ${seed} also fails without the bug: fix that first\n${control.message}` };
}

/** Like `findCatchingSeed`, for a bug that most seeds catch. Throws if none of the first few does. */
export async function requireCatchingSeed(bug: PlantedBug): Promise<number> {
  const result = await findCatchingSeed(bug, { maxSeeds: 20 });
  if ('message' in result) throw new Error(`${bug.id}: ${result.message}`);
  return result.seed;
}
