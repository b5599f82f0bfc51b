/**
 * Decides whether a resource has leveled off. The first third of the run is warm-up, and the rest is divided into four
 * windows. Growth is the median of the last window minus the higher median of the first two. Medians ignore spikes and
 * the sawtooth of garbage collection and compaction, and a cache that fills up early in the run does not count as a leak.
 */
import { percentile } from '../../bench/harness/statistics.ts';

export interface Sample {
  /** The time since the start of the run. */
  readonly atMs: number;
  readonly value: number;
  /** The process that was measured, if any. */
  readonly pid?: number;
}

export interface PlateauRule {
  /** The allowed growth is the sum of `absolute` and this fraction of the baseline. */
  readonly relative: number;
  readonly absolute: number;
  /** Whether all samples after the warm-up must come from one process, because a restart would hide a leak. */
  readonly requiresOneProcess?: boolean;
}

export interface PlateauResult {
  readonly verdict: 'level' | 'growing' | 'restarted' | 'too few samples';
  readonly medians: readonly number[];
  readonly growth: number;
  readonly allowedGrowth: number;
}

/** Memory and disk usage are in MiB. */
export const plateauRules = {
  memory: { relative: 0.03, absolute: 4 },
  /** The memory of a process that restarts also varies with its age. */
  restartedMemory: { relative: 0.15, absolute: 8 },
  /** The parts only explain the growth of the total, which has the limit. */
  memoryPart: { relative: 0, absolute: Infinity },
  descriptors: { relative: 0, absolute: 6 },
  disk: { relative: 0.1, absolute: 4 },
  archive: { relative: 0.1, absolute: 0 },
} satisfies Record<string, PlateauRule>;

const windowCount = 4;
const minSamplesPerWindow = 10;

export function assessPlateau(samples: readonly Sample[], durationMs: number, rule: PlateauRule): PlateauResult {
  const warmUpMs = durationMs / 3;
  const windowMs = (durationMs - warmUpMs) / windowCount;
  const windows = Array.from({ length: windowCount }, (_, index) =>
    samples.filter(({ atMs }) => Math.floor((atMs - warmUpMs) / windowMs) === index),
  );
  const medians = windows.map((window) =>
    percentile(
      window.map(({ value }) => value),
      0.5,
    ),
  );
  const baseline = Math.max(...medians.slice(0, 2));
  const growth = (medians.at(-1) ?? Number.NaN) - baseline;
  const allowedGrowth = rule.absolute + rule.relative * baseline;
  const figures = { medians, growth, allowedGrowth };
  if (windows.some(({ length }) => length < minSamplesPerWindow)) return { verdict: 'too few samples', ...figures };
  if (rule.requiresOneProcess === true && new Set(windows.flat().map(({ pid }) => pid)).size > 1)
    return { verdict: 'restarted', ...figures };
  return { verdict: growth <= allowedGrowth ? 'level' : 'growing', ...figures };
}
