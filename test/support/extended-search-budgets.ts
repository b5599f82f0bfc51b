/**
 * Setup file: extends the search time budgets while the tests of a file run. Modules are imported before the tests
 * start, so a module always sees the default limits at load time, regardless of which test file imports it first.
 */
import { beforeAll } from 'vitest';
import { extendSearchBudgets } from './time-limits.ts';

beforeAll(extendSearchBudgets);
