/** Setup file: seeds every fast-check property from `testSeed` instead of the clock. */
import * as fc from 'fast-check';
import { testSeed } from './seeded-random.ts';

fc.configureGlobal({ seed: testSeed });
