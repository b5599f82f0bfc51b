/** What every client of a simulated cluster has, and what it tells the simulation. */
import type { TraceStore } from '../../src/service/trace-store.ts';
import type { ApWitness } from './ap-witness.ts';
import type { BrokenInvariant } from './invariants.ts';
import type { SimProcess } from './platform/process.ts';
import type { SimScheduler } from './platform/scheduler.ts';

export interface ClientOptions {
  readonly scheduler: SimScheduler;
  /** The running stores; a client picks one and may find it dead a moment later. */
  readonly stores: () => readonly Target[];
  /** A client met what no client may meet. */
  readonly broken: (what: BrokenInvariant) => void;
  /** Where the mode changes: who watches that. Otherwise null, and every read is a linearizable one. */
  readonly apWatch: ApWatch | null;
  /** A client has ended an operation. */
  readonly note: (operation: ClientOperation) => void;
}

/** Both as `ApWitness` has them; it throws when a promise is broken. */
export type ApWatch = Pick<ApWitness, 'acknowledged' | 'reads' | 'shown'>;

export interface ClientOperation {
  readonly client: string;
  readonly node: string;
  readonly what: 'write' | 'read' | 'search' | 'count';
  readonly startMs: number;
  readonly outcome: 'ok' | 'unknown' | 'refused';
}

/** A running node and the store it opened. */
export interface Target {
  readonly id: string;
  readonly store: TraceStore;
  readonly process: SimProcess;
}
