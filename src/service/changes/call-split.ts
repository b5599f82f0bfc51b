/** The arithmetic with which the calls of one change are subtracted from those of another. */
import type { MinuteRange, PrefixSums } from './call-table.ts';

export interface CallTally {
  readonly calls: number;
  /** The failed or the slow calls, depending on the kind of change. */
  readonly affected: number;
  /** The sum of log2(duration in ms). */
  readonly logDuration: number;
}

/** A set of calls, split into those during a change and those of all other minutes. */
export interface CallSplit {
  readonly during: CallTally;
  readonly baseline: CallTally;
}

const noCalls: CallTally = { calls: 0, affected: 0, logDuration: 0 };

export const sumRange = (sums: Float64Array, start: number, end: number): number =>
  (sums[end] as number) - (sums[start] as number);

/** `missedCalls` are affected calls that the row lacks. They are added to those during the change. */
export function splitCalls(sums: PrefixSums, column: keyof PrefixSums, range: MinuteRange, missedCalls = 0): CallSplit {
  const tally = ({ start, end }: MinuteRange): CallTally => ({
    calls: sumRange(sums.calls, start, end),
    affected: sumRange(sums[column], start, end),
    logDuration: sumRange(sums.logDuration, start, end),
  });
  const during = tally(range);
  const missed = { ...noCalls, affected: missedCalls };
  return {
    during: addTallies(during, missed),
    baseline: subtractTallies(tally({ start: 0, end: sums.calls.length - 1 }), during),
  };
}

export const sumSplits = (splits: readonly CallSplit[]): CallSplit => ({
  during: splits.map(({ during }) => during).reduce(addTallies, noCalls),
  baseline: splits.map(({ baseline }) => baseline).reduce(addTallies, noCalls),
});

export const subtractSplits = (first: CallSplit, second: CallSplit): CallSplit => ({
  during: subtractTallies(first.during, second.during),
  baseline: subtractTallies(first.baseline, second.baseline),
});

/** Returns the affected calls during the change, beyond those that the rate of the baseline predicts. */
export const computeExcess = ({ during, baseline }: CallSplit): number =>
  during.affected - (during.calls * baseline.affected) / Math.max(1, baseline.calls);

const addTallies = (first: CallTally, second: CallTally): CallTally => ({
  calls: first.calls + second.calls,
  affected: first.affected + second.affected,
  logDuration: first.logDuration + second.logDuration,
});

/** `second` may have calls that `first` lacks, so the counts are clamped. */
function subtractTallies(first: CallTally, second: CallTally): CallTally {
  const calls = Math.max(0, first.calls - second.calls);
  const affected = Math.min(calls, Math.max(0, first.affected - second.affected));
  return { calls, affected, logDuration: first.logDuration - second.logDuration };
}
