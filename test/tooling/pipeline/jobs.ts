/** The jobs of `make test-all` and `.ci/run`. A job is one `make` invocation, and is selected and timed as a unit. */
import { globSync } from 'node:fs';
import { listDeepFiles } from '../deep-files.ts';

export type Stage = 'test' | 'browser' | 'packages' | 'containers' | 'interop' | 'deep';

export interface Job {
  /** The test file in the interop and deep stages; otherwise the name of the stage. */
  readonly id: string;
  readonly stage: Stage;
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

/** Whether the job checks that the simulator detects planted bugs. */
export const isPlantJob = ({ id }: Job): boolean => /^test\/sim\/plants[^/]*\.test\.ts$/.test(id);

export function buildMakeArguments({ id, stage }: Job): readonly string[] {
  const argumentsByStage: Record<Stage, readonly string[]> = {
    test: ['test', 'FULL=1'],
    browser: ['test-ui'],
    packages: ['test-packages'],
    containers: ['test-containers'],
    interop: ['interop', `ONLY=${id}`],
    deep: ['test-deep', `ONLY=${id}`],
  };
  return argumentsByStage[stage];
}
