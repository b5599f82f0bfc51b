/** A step of the scale benchmark. A step that was interrupted is repeated from its start, so it must be repeatable. */
import type { RunState } from './checkpoint.ts';
import type { Dataset } from './dataset.ts';
import type { Figures, Stage } from './figures.ts';
import type { ScaleCluster } from './scale-cluster.ts';

export interface StepContext {
  readonly directory: string;
  readonly cluster: ScaleCluster;
  readonly dataset: Dataset;
  readonly state: RunState;
  readonly stage: Stage;
}

export type Step = (context: StepContext) => Promise<Figures>;
