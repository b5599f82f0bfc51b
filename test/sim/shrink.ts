/**
 * Minimizes a failing seed: shortens the fault phase and omits faults for as long as the same invariant is violated.
 */
import { formatFeatures } from './features.ts';
import { simulate, SimulationFailure, type SimulationOptions } from './simulation.ts';

export interface ShrinkResult {
  readonly options: SimulationOptions;
  readonly failure: SimulationFailure;
  /** Number of simulations that were run. */
  readonly runs: number;
}

export interface ShrinkLimits {
  readonly maxRuns: number;
  readonly maxWallMs: number;
}

export async function shrink(
  options: SimulationOptions,
  failure: SimulationFailure,
  limits: ShrinkLimits,
): Promise<ShrinkResult> {
  const startMs = performance.now();
  let best = { options, failure };
  let runs = 0;
  /** Runs a smaller variant. If it violates the same invariant, records it as the best so far and returns true. */
  const stillFails = async (smaller: SimulationOptions): Promise<boolean> => {
    if (runs >= limits.maxRuns || performance.now() - startMs > limits.maxWallMs) return false;
    runs += 1;
    try {
      await simulate(smaller);
      return false;
    } catch (error) {
      if (!(error instanceof SimulationFailure) || error.invariant !== failure.invariant) return false;
      best = { options: smaller, failure: error };
      return true;
    }
  };

  for (const share of [0.1, 0.25, 0.5, 0.75]) {
    if (await stillFails({ ...options, faultMs: Math.round(failure.timeMs * share) })) break;
  }
  // Often no fault is needed, or just one.
  for (const only of [[], ...best.failure.faultIds.map((faultId) => [faultId])]) {
    if (await stillFails({ ...best.options, only })) return { ...best, runs };
  }
  // Delta debugging: remove halves, then quarters, and so on down to single faults.
  for (let chunks = 2; best.failure.faultIds.length > 0;) {
    let kept = best.failure.faultIds;
    const size = Math.ceil(kept.length / chunks);
    let dropped = false;
    for (let offset = 0; offset < kept.length;) {
      const only = kept.toSpliced(offset, size);
      if (await stillFails({ ...best.options, only })) {
        kept = only;
        dropped = true;
      } else offset += size;
    }
    if (size === 1 && !dropped) break;
    chunks = Math.max(1, Math.min(best.failure.faultIds.length, dropped ? chunks : chunks * 2));
  }
  return { ...best, runs };
}

/** Returns the command that reproduces the run. */
export function formatCommand({ seed, nodes, modes, features, faultMs, only }: SimulationOptions): string {
  return [
    `make sim SEED=${seed}`,
    ...(nodes === undefined ? [] : [`NODES=${nodes}`]),
    ...(modes === undefined ? [] : ['MODES=1']),
    ...(faultMs === undefined ? [] : [`FAULT_MS=${faultMs}`]),
    ...(only === undefined ? [] : [`ONLY=${only.join(',') || 'none'}`]),
    ...(features === undefined ? [] : [`FEATURES=${formatFeatures(features)}`]),
  ].join(' ');
}
