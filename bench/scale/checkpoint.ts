/** The progress and results of a scale run, which a later process can continue from. */
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Stage } from './figures.ts';

export interface RunState {
  /** The span count of each stage, as given by `--spans`. `stages` has these counts, capped to fit on the disk. */
  readonly requestedSpans: readonly number[];
  readonly stages: readonly Stage[];
  /** The start time of the oldest span. */
  readonly startMs: number;
  /** All exports before this one are stored. */
  nextExport: number;
  /** The number of exports that were sent again after an unknown outcome, and may be stored twice. */
  resentExports: number;
}

export class Checkpoint {
  readonly state: RunState;
  readonly isResumed: boolean;
  readonly #path: string;

  /** Throws if the checkpoint exists but cannot be read. */
  constructor(directory: string, createState: () => RunState) {
    this.#path = join(directory, 'checkpoint.json');
    this.isResumed = existsSync(this.#path);
    this.state = this.isResumed ? (JSON.parse(readFileSync(this.#path, 'utf8')) as RunState) : createState();
    this.save();
  }

  save(): void {
    writeFileSync(`${this.#path}.new`, JSON.stringify(this.state, null, 2), { flush: true });
    renameSync(`${this.#path}.new`, this.#path);
  }
}
