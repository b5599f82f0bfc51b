/**
 * Checks Raft's invariants under random schedules, with message loss, duplication and reordering, one-way partitions,
 * crashes, and disks that lose entries.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { hangTimeoutMs } from '../support/timeouts.ts';
import { createCoverage } from './invariant-checker.ts';
import { RandomCluster, arbitrarySchedule } from './random-cluster.ts';

/**
 * Limits the duration of a run, including shrinking. A run that times out fails, instead of passing with fewer
 * schedules.
 */
const timeLimit = { interruptAfterTimeLimit: hangTimeoutMs, markInterruptAsFailure: true };

describe('random schedules', () => {
  test.each([
    { size: 3, runs: 200, meanLength: 1000 },
    { size: 5, runs: 80, meanLength: 2000 },
    { size: 4, runs: 60, meanLength: 1000 },
    { size: 1, runs: 40, meanLength: 300 },
  ])('$size voters maintain all invariants, and converge once faults end', async ({ size, runs, meanLength }) => {
    const coverage = createCoverage();
    await fc.assert(
      fc.property(arbitrarySchedule(meanLength), (choices) => {
        const cluster = new RandomCluster(size, false, coverage);
        for (const choice of choices) cluster.step(choice);
        cluster.heal();
      }),
      { numRuns: runs, ...timeLimit },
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
    { size: 3, runs: 200, meanLength: 1000 },
    { size: 5, runs: 80, meanLength: 2000 },
  ])(
    '$size voters whose disks lose acknowledged entries lose no committed entry',
    async ({ size, runs, meanLength }) => {
      const coverage = createCoverage();
      await fc.assert(
        fc.property(arbitrarySchedule(meanLength), (choices) => {
          const cluster = new RandomCluster(size, true, coverage);
          for (const choice of choices) cluster.step(choice);
        }),
        { numRuns: runs, ...timeLimit },
      );
      const { steps, committed, entryLosses, recovered } = coverage;
      expect(committed).toBeGreaterThan(steps / 200);
      expect(entryLosses).toBeGreaterThan(steps / 5_000);
      expect(recovered).toBeGreaterThan(steps / 10_000);
    },
  );
});
