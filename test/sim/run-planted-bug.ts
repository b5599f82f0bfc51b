/** Runs the simulator with a planted bug, and checks that an expected invariant catches it. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { runPlanted } from '../support/planted-process.ts';
import { type FeatureOverrides, formatFeatures } from './features.ts';
import type { PlantedBug } from './plants.ts';

export interface PlantedBugResult {
  /** True if the run violated one of the invariants that are expected to catch this bug. */
  readonly caught: boolean;
  /** The line that names the seed and the violated invariant; empty if there is none. */
  readonly verdict: string;
  /** The committed format level when the run ended; null if the simulator printed none. */
  readonly formatLevel: number | null;
  readonly output: string;
}

/** Written by `make plant-seeds`. */
export const plantSeedsPath = join(import.meta.dirname, 'plant-seeds.json');

/** Returns the seed that catches each planted bug, by ID. */
export function readPlantSeeds(): Record<string, number> {
  return JSON.parse(readFileSync(plantSeedsPath, 'utf8')) as Record<string, number>;
}

/** Some features are off unless the bug needs them, so that changes to their workloads do not invalidate its seed. */
export function getFeatureOverrides({ needs = [] }: PlantedBug): FeatureOverrides {
  const needed = Object.fromEntries(needs.map((feature) => [feature, true]));
  return {
    barrier: false,
    'long-queries': false,
    'pack-transfer': false,
    policy: false,
    records: false,
    'slow-links': false,
    tenants: false,
    ...needed,
  };
}

/** Runs the bug's recorded seed, unless `overrides.options` selects other seeds. */
export async function runPlantedBug(
  bug: PlantedBug,
  overrides: {
    readonly options?: readonly string[];
    readonly shouldShrink?: boolean;
    readonly timeoutMs?: number;
  } = {},
): Promise<PlantedBugResult> {
  const args = [
    ...(bug.modes === true ? ['--modes'] : []),
    '--features',
    formatFeatures(getFeatureOverrides(bug)),
    ...(bug.faultMs === undefined ? [] : ['--fault-ms', String(bug.faultMs)]),
    ...(overrides.options ?? ['--seed', String(readPlantSeeds()[bug.id] ?? 1)]),
    ...(overrides.shouldShrink === true ? [] : ['--no-shrink']),
  ];
  const { code, output } = await runPlanted(bug, 'test/sim/main.ts', args, overrides.timeoutMs);
  const verdicts = [...output.matchAll(/^ *(seed \d+: ([A-Z]\d+):.*)/gm)];
  const expected = verdicts.find((match) => bug.caughtBy.some((name) => name === match[2]));
  const level = /^(?:seed \d+: \d+ nodes, )?format level (\d+),/m.exec(output)?.[1];
  return {
    caught: code === 1 && expected !== undefined,
    verdict: (expected ?? verdicts[0])?.[1] ?? '',
    formatLevel: level === undefined ? null : Number(level),
    output,
  };
}
