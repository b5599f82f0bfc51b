/**
 * Extends Quorate's time limits in this process. A node that times out on a busy machine behaves correctly, but would
 * fail a test that expects a complete response. The limits themselves are tested in simulated time.
 */
import { type Limits, limits } from '../../src/common/limits.ts';

const extensionFactor = 20;
const defaults: Limits = { ...limits };

function extendLimits(names: readonly (keyof Limits)[]): void {
  for (const name of names) Object.assign(limits, { [name]: extensionFactor * defaults[name] });
}

/** Extends the time after which a search or a sample returns a partial result. */
export function extendSearchBudgets(): void {
  extendLimits(['searchWorkMs', 'searchStreamMs', 'traceqlQueryMs', 'sampleWorkMs', 'sampleMs', 'tailWorkMs']);
}

/** vitest.config.ts sets the variable, and a test file opts out with `useProductionDeadlines`. */
export const areDeadlinesExtended = (): boolean => process.env['EXTEND_DEADLINES'] === '1';

/** Extends the deadlines after which a node or a gateway fails a request. Call it before starting a server on the real clock. */
export function extendRequestDeadlines(): void {
  if (!areDeadlinesExtended()) return;
  extendLimits([
    'writeDeadlineMs',
    'readDeadlineMs',
    'leaderlessMs',
    'stallMs',
    'voterProbeMs',
    'queueWaitMsMax',
    'archiveReadMs',
    'archiveSearchMs',
  ]);
  extendLimits(['memberAnswerMs', 'cellPatienceMs']);
}

/** Restores every limit to its default, including those that a test changed itself. */
export function restoreLimits(): void {
  Object.assign(limits, defaults);
}
