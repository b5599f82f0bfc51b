/** The seed of all randomized tests. It is fixed so that runs are repeatable; `SEED=n` selects another one. */
export const testSeed = Number(process.env['SEED'] || 1);

if (!Number.isSafeInteger(testSeed)) throw new Error(`SEED must be an integer, got "${process.env['SEED']}"`);

export { SeededRandom } from '../../src/cli/dev/sample/seeded-random.ts';
