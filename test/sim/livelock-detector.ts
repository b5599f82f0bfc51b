/**
 * Detects a livelock (invariant L3): steps keep running, but no entry is committed and virtual time barely advances.
 *
 * The passage of time counts as progress, because a cluster without a quorum can do any amount of useful background
 * work. A livelock that lets time pass misses a deadline instead: every wait of the simulation has one.
 */
import { createViolation } from './invariant-checker.ts';

/** A run that is busy with finding duplicates takes about 30,000 steps between two signs of progress. */
export const maxStepsWithoutProgress = 200_000;
const minAdvanceMs = 1_000;

export class LivelockDetector {
  #lastProgress = { step: 0, nowMs: 0, commitIndex: 0 };

  /** Call after every step. Throws a violation if the run has stopped making progress. */
  check(step: number, nowMs: number, commitIndex: number): void {
    const last = this.#lastProgress;
    const elapsedMs = nowMs - last.nowMs;
    if (commitIndex > last.commitIndex || elapsedMs >= minAdvanceMs) this.#lastProgress = { step, nowMs, commitIndex };
    else if (step - last.step >= maxStepsWithoutProgress)
      throw createViolation(
        `L3: livelock: ${maxStepsWithoutProgress} steps in ${elapsedMs.toFixed(1)} ms committed no entry`,
      );
  }
}
