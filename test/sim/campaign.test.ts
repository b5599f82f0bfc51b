/**
 * Runs a campaign of simulator seeds that starts at `SEED`, and tests how a campaign reports failures. A *coverage
 * mark* is a situation, such as a leader change, that enough seeds must reach.
 */
import { availableParallelism } from 'node:os';
import { expect, test } from 'vitest';
import { deepTest, isDeep } from '../support/depth.ts';
import { testSeed } from '../support/seeded-random.ts';
import { findRareMarks, describeTotals, formatFailures, runCampaign } from './campaign.ts';
import { plantedBugs } from './plants.ts';
import { runPlantedBug } from './run-planted-bug.ts';
import { requireCatchingSeed } from './seed-search.ts';
import { type CoverageMark, coverageMarks } from './simulation.ts';

const seedCount = Number(process.env['SIM_SEEDS'] ?? (isDeep ? 150 : 4));

test(`${seedCount} seeds from ${testSeed} violate no invariant`, async () => {
  const totals = await runCampaign({
    from: testSeed,
    seeds: seedCount,
    maxDurationMs: Infinity,
    jobs: isDeep ? availableParallelism() : 1,
    onProgress: () => undefined,
    fixedOptions: {},
  });
  expect(totals.failures).toEqual([]);
  expect(totals.seeds).toBe(seedCount);
  expect(findRareMarks(totals), describeTotals(totals, testSeed)).toEqual([]);
}, 3_600_000);

test('requires every coverage mark that the fixed options allow', () => {
  const missed = new Set<CoverageMark>(['trim', 'format upgrade']);
  const totals = { seeds: 100, marks: new Map(coverageMarks.map((mark) => [mark, missed.has(mark) ? 0 : 100])) };
  expect(findRareMarks(totals)).toEqual(['trim', 'format upgrade']);
  expect(findRareMarks(totals, { modes: true })).toEqual(['trim']);
});

test('groups failures by invariant, the most frequent first', () => {
  const createFailure = (seed: number, invariant: string) => ({
    seed,
    invariant,
    message: `seed ${seed}\nlast events`,
  });
  const lines = formatFailures([createFailure(1, 'V4'), createFailure(9, 'L6'), createFailure(2, 'L6')]).split('\n');
  expect(lines).toEqual(['L6: 2 failed: 2, 9', '  seed 2', 'V4: 1 failed: 1', '  seed 1']);
});

deepTest('--keep-going runs the remaining seeds after a failure, and still fails', async () => {
  const bug = plantedBugs.find(({ id }) => id === 'ack-before-sync');
  if (bug === undefined) throw new Error('this bug is no longer planted');
  const from = String(await requireCatchingSeed(bug));
  const { caught, output } = await runPlantedBug(bug, {
    options: ['--from', from, '--seeds', '3', '--keep-going', '--jobs', '1'],
  });
  expect(caught, output).toBe(true);
  expect(output).toContain(`3 seeds from ${from}`);
});
