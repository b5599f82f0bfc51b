/** A few sequences of the model-based system test (test/README.md). `make model` runs any number of them. */
import { expect, test } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { installDuckDb } from '../model/programs.ts';
import { runSequence } from '../model/sequence.ts';

/**
 * Seed 2 runs one node without tenants. The others use tenants, and cover one node, three in AP mode, and two cells.
 * Seed 5 deletes across cells under --redact-prompts.
 */
const seeds = [1, 2, 3, 5, 14];

test.each(seeds)('the deployment matches the model throughout sequence %i', async (seed) => {
  const programs = { quorate: process.env['PROGRAM'] || currentProgramPath, duckdb: await installDuckDb() };
  const { failure } = await runSequence(seed, { programs });
  if (failure !== null) expect.fail(failure);
});
