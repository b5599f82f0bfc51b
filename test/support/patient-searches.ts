/**
 * Setup file: extends the search budgets while the tests of a file run. Modules are imported before that, so they see the default
 * limits whichever file imports them first.
 */
import { beforeAll } from 'vitest';
import { extendSearchBudgets } from './time-limits.ts';

beforeAll(extendSearchBudgets);
