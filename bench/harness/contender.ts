/** A cluster that the bench measures: Quorate, or etcd for comparison. */
import type { Generator } from '../load/generator.ts';

export type ContenderName = 'Quorate' | 'etcd';

export interface Contender {
  readonly name: ContenderName;
  readonly generator: Generator;
  /** The server processes that run now. */
  readonly servers: readonly { readonly id: string; readonly pid: number }[];
  /** The highest term that any server has seen, and its leader. */
  whoLeads(): Promise<{ readonly term: number; readonly leader: string }>;
  /** 99th percentile of this server's event-loop delay since the last call, ms; NaN when it has no event loop. */
  takeLoopDelayP99Ms(id: string): Promise<number>;
}
