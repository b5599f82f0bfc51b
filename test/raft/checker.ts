/** The interface of the checkers that observe a test cluster. */
import type { Message } from '../../src/raft/message.ts';
import type { LogIndex, LogWrite } from '../../src/raft/types.ts';
import type { TestReplica } from './test-replica.ts';

/** The output of one action on a replica. */
export interface Effects {
  readonly writes: readonly LogWrite[];
  readonly messages: readonly Message[];
  readonly reads: readonly { readonly requestId: string; readonly index: LogIndex | null }[];
}

export interface Checker {
  /** Called after each action on `replica`. Throws a Violation if an invariant does not hold. */
  check: (replica: TestReplica, effects: Effects) => void;
  onCrash?: (replica: TestReplica) => void;
  onReadStart?: (name: string) => void;
}

export class Violation extends Error {}

export function assertInvariant(condition: boolean, message: () => string): void {
  if (!condition) throw new Violation(message());
}
