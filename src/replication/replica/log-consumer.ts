/** A part of a node that follows the log, each at its own place. The trace index is the first consumer. */
import type { Entry, LogIndex, LogPosition } from '../../raft/types.ts';

export interface LogConsumer {
  /** For sentences: "this node is rebuilding its NAME". */
  readonly name: string;
  /** The last entry that the consumer has. null: it keeps nothing, and gets what is applied from this start on. */
  readonly applied: LogIndex | null;
  /** While this is true, the node is not ready. */
  readonly rebuilding?: boolean;
  /** Called with every committed entry, in the order of the log. */
  apply(entry: Entry): void;
  /** The log begins after entry `base` now. The consumer has had that entry. */
  trimTo(base: LogIndex): void;
  /** The log begins after a base that came from another node. The consumer gets no more entries up to there. */
  installBase(base: LogPosition): void;
  /** Writes to disk if it is time. Called several times a second while the disk has space. */
  maybeFlush?(): Promise<void>;
  /** The node stops. `close` follows once no more entries are applied. */
  stop?(): void;
  close(): Promise<void>;
}
