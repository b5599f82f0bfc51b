/** Options shared by all clients of a simulated cluster, including the callbacks through which they report results. */
import type { TraceStore } from '../../src/service/trace-store.ts';
import type { ApChecker } from './ap-checker.ts';
import type { ViolationMessage } from './invariants.ts';
import type { SimProcess } from './platform/process.ts';
import type { SimScheduler } from './platform/scheduler.ts';

/** The name of the client that runs the final checks, after all faults have ended. It is part of the trace hash. */
export const finalCheckClient = 'at last';

export interface ClientOptions {
  readonly scheduler: SimScheduler;
  /** Returns the running nodes. A node may die right after a client has picked it. */
  readonly getTargets: () => readonly ClientTarget[];
  readonly reportViolation: (message: ViolationMessage) => void;
  /** Checks reads and writes in runs that use AP mode. If null, every read is linearizable. */
  readonly apObserver: ApObserver | null;
  /** Called when an operation has finished. */
  readonly recordOperation: (operation: ClientOperation) => void;
}

/** The methods of `ApChecker` that clients call. */
export type ApObserver = Pick<ApChecker, 'onLocalAck' | 'beginRead' | 'checkRead'>;

export interface ClientOperation {
  readonly client: string;
  readonly node: string;
  readonly action: 'write' | 'read' | 'search' | 'count';
  readonly startMs: number;
  readonly outcome: 'ok' | 'unknown' | 'refused';
}

/** A running node with its open store. */
export interface ClientTarget {
  readonly id: string;
  readonly store: TraceStore;
  readonly process: SimProcess;
}
