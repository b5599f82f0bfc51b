/** The jobs of `make test-all` and `.ci/run`. A job is one `make` invocation, and is selected and timed as a unit. */
import { globSync } from 'node:fs';
import { listDeepFiles } from '../deep-files.ts';

export type Stage = 'test' | 'browser' | 'packages' | 'containers' | 'interop' | 'deep';

export interface Job {
  /** The test file in the interop and deep stages; otherwise the name of the stage. */
  readonly id: string;
  readonly stage: Stage;
  /** Runs the test at its smaller size (see test/support/reduced-size.ts). */
  readonly isReduced?: true;
}

/** Lists all jobs in execution order. */
export function listJobs(): readonly Job[] {
  const interopFiles = globSync('test/interop/**/*.test.ts').toSorted();
  return [
    ...(['test', 'browser', 'packages', 'containers'] as const).map((stage) => ({ id: stage, stage })),
    ...interopFiles.map((id) => ({ id, stage: 'interop' as const })),
    ...listDeepFiles()
      .filter((id) => !interopFiles.includes(id))
      .map((id) => ({ id, stage: 'deep' as const })),
  ];
}

/** Distinguishes the two sizes of a test in the list of jobs. */
export const getJobName = ({ id, isReduced }: Job): string => (isReduced === true ? `${id} (reduced)` : id);

export function buildMakeArguments({ id, stage, isReduced }: Job): readonly string[] {
  const argumentsByStage: Record<Stage, readonly string[]> = {
    test: ['test', 'FULL=1'],
    browser: ['test-ui'],
    packages: ['test-packages'],
    containers: ['test-containers'],
    interop: ['interop', `ONLY=${id}`],
    deep: ['test-deep', `ONLY=${id}`],
  };
  return [...argumentsByStage[stage], ...(isReduced === true ? ['REDUCED=1'] : [])];
}
