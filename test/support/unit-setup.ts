/**
 * Setup file of the `unit` project, whose test files share a process. Vitest evaluates this module before every test
 * file, but evaluates its imports only once. The hook below restores the global state that a test file may have
 * changed; Vitest restores spies itself. The hook also fails the test file if a server sent a response that violates
 * its schema.
 */
import { afterAll, expect, vi } from 'vitest';
// oxlint-disable-next-line import/no-unassigned-import -- it registers an equality tester
import './compare-bytes.ts';
import { drainViolations } from './response-validation.ts';
import { restoreLimits } from './time-limits.ts';
// oxlint-disable-next-line import/no-unassigned-import -- it registers module hooks
import './ui-loader.ts';

afterAll(() => {
  restoreLimits();
  vi.useRealTimers();
  vi.unstubAllEnvs();
  vi.unstubAllGlobals();
  expect(drainViolations(), 'responses must match their schemas in src/api/v1/schemas').toEqual([]);
});
