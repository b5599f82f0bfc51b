/**
 * Chooses how many groups of blocks a scan processes at once. Such a *wave* counts entirely or not at all, so a scan
 * that times out has covered a prefix of its groups. Large waves keep all workers busy with few messages. They start
 * small and grow geometrically, because many scans end early and the cost of a group is unknown.
 */
import { limits } from '../../common/limits.ts';
import { maxOutputBytes } from './scan-dispatcher.ts';

const growthFactor = 8;
const maxWaveGroups = 1_024;
/** The share of the remaining time, and of the memory limit, that a wave is expected to use. */
const targetShare = 1 / 3;

export interface WaveCost {
  readonly groupCount: number;
  readonly elapsedMs: number;
  readonly outputBytes: number;
}

export function computeNextWaveSize({ groupCount, elapsedMs, outputBytes }: WaveCost, remainingMs: number): number {
  // A long query reports progress and can be canceled between waves, so a wave lasts about one slice.
  const budgetMs = Math.min(remainingMs, limits.querySliceMs / targetShare);
  const headroom = Math.min(budgetMs / Math.max(1, elapsedMs), maxOutputBytes / Math.max(1, outputBytes));
  return Math.max(1, Math.min(maxWaveGroups, Math.floor(groupCount * Math.min(growthFactor, targetShare * headroom))));
}
