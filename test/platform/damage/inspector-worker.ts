/** The entry point of the child process that `StoreInspector` starts. */
import { openLevel } from '../../../src/platform/real/key-value.ts';
import { readStore } from './read-store.ts';
import type { InspectionRequest } from './store-inspector.ts';
import { openLog } from './log-outcome.ts';

process.on('message', ({ path, options, target }: InspectionRequest) => {
  const open = () => openLevel(path, options);
  const result = target.kind === 'log' ? openLog(open, target.verifyBytes) : readStore(open, target.keys);
  result.then(
    (outcome) => process.send?.(outcome),
    (error: unknown) => process.send?.(error instanceof Error ? error : new Error(String(error))),
  );
});
