/** What a section of `make bench` receives. */
import type { RunOptions } from './phases.ts';
import type { QuorateUnderTest } from './system-under-test.ts';
import type { Testbed } from './testbed.ts';

export interface SectionContext extends RunOptions {
  readonly testbed: Testbed;
  /** The value of `--spans`. Each section has its own default. */
  readonly spans: number | undefined;
  readonly kills: number;
}

export interface SharedClusterContext extends SectionContext {
  /** The cluster that several sections use in turn. It keeps the spans of earlier sections. */
  readonly quorate: QuorateUnderTest;
}
