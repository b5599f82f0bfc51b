/**
 * Checks Raft's invariants under random schedules, with message loss, duplication and reordering, one-way partitions,
 * crashes, and disks that lose entries.
 */
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { hangTimeoutMs } from '../support/timeouts.ts';
import { createCoverage } from './invariant-checker.ts';
import { RandomCluster, arbitrarySchedule } from './random-cluster.ts';

/** Bounds the shrinking of a failure. A passing run that reaches this limit fails, instead of passing with fewer schedules. */
const shrinkLimit = { interruptAfterTimeLimit: hangTimeoutMs, markInterruptAsFailure: true };

describe('random schedules', () => {
  test.each([
    { size: 3, runs: 200, mean: 1000 },
    { size: 5, runs: 80, mean: 2000 },
    { size: 4, runs: 60, mean: 1000 },
    { size: 1, runs: 40, mean: 300 },
  ])('$size voters maintain all invariants, and converge once faults end', ({ size, runs, mean }) => {
    const coverage = createCoverage();
    fc.assert(
      fc.property(arbitrarySchedule(mean), (choices) => {
        const cluster = new RandomCluster(size, false, coverage);
        for (const choice of choices) cluster.step(choice);
        cluster.heal();
      }),
      { numRuns: runs, ...shrinkLimit },
    );
    // Guard against schedules that pass because nothing happens.
    const { steps, leaders, committed, readsConfirmed, truncations, transfers, trims, installs } = coverage;
    expect(committed).toBeGreaterThan(steps / 200);
    expect(readsConfirmed).toBeGreaterThan(steps / 500);
    if (size === 1) return;
    expect(leaders).toBeGreaterThan(steps / 1000);
    expect(transfers).toBeGreaterThan(steps / 20_000);
    expect(truncations).toBeGreaterThan(steps / 10_000);
    expect(trims).toBeGreaterThan(steps / 1_000);
    // With an even number of voters, a replica rarely falls far enough behind to need a snapshot.
    if (size !== 4) expect(installs).toBeGreaterThan(steps / 50_000);
  });

  test.each([
    { size: 3, runs: 200, mean: 1000 },
    { size: 5, runs: 80, mean: 2000 },
  ])('$size voters whose disks lose acknowledged entries lose no committed entry', ({ size, runs, mean }) => {
    const coverage = createCoverage();
    fc.assert(
      fc.property(arbitrarySchedule(mean), (choices) => {
        const cluster = new RandomCluster(size, true, coverage);
        for (const choice of choices) cluster.step(choice);
      }),
      { numRuns: runs, ...shrinkLimit },
    );
    const { steps, committed, entryLosses, recovered } = coverage;
    expect(committed).toBeGreaterThan(steps / 200);
    expect(entryLosses).toBeGreaterThan(steps / 5_000);
    expect(recovered).toBeGreaterThan(steps / 10_000);
  });
});
