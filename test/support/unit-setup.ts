/**
 * Setup file of the `unit` project, whose test files share a process. Vitest evaluates it before every file, and its imports only
 * once. It restores the global state that a file may have changed; Vitest restores spies itself. It also fails a file
 * during which a server sent a response that violates its schema.
 */
import { afterAll, expect, vi } from 'vitest';
// oxlint-disable-next-line import/no-unassigned-import -- it registers an equality tester
import './compare-bytes.ts';
import { takeViolations } from './response-validation.ts';
import { restoreLimits } from './time-limits.ts';
// oxlint-disable-next-line import/no-unassigned-import -- it registers module hooks
import './ui-loader.ts';

afterAll(() => {
  restoreLimits();
  vi.useRealTimers();
  vi.unstubAllEnvs();
  vi.unstubAllGlobals();
  expect(takeViolations(), 'responses must match their schemas in src/api/v1/schemas').toEqual([]);
});
