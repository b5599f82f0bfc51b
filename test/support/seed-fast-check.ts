/** Setup file: seeds every fast-check property from `freshSeed` instead of the clock. */
import fc from 'fast-check';
import { freshSeed } from './seeded-random.ts';

fc.configureGlobal({ seed: freshSeed });
