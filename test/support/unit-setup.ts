/**
 * Setup file of the `unit` project, whose test files share a process. Vitest evaluates it before every file, and its imports only
 * once. It restores the global state that a file may have changed; Vitest restores spies itself.
 */
import { afterAll, vi } from 'vitest';
// oxlint-disable-next-line import/no-unassigned-import -- it registers an equality tester
import './compare-bytes.ts';
import { restoreLimits } from './time-limits.ts';
// oxlint-disable-next-line import/no-unassigned-import -- it registers module hooks
import './ui-loader.ts';

afterAll(() => {
  restoreLimits();
  vi.useRealTimers();
  vi.unstubAllEnvs();
  vi.unstubAllGlobals();
});
