/** A component that consumes committed entries and tracks its own position in the log, such as the trace index. */
import type { Entry, LogIndex, LogPosition } from '../../raft/types.ts';

export interface LogConsumer {
  /** Used in messages: "this node is rebuilding its NAME". */
  readonly name: string;
  /** The last entry that the consumer has applied. Null if it persists nothing, and so needs no replay at startup. */
  readonly applied: LogIndex | null;
  /** While this is true, the node is not ready. */
  readonly isRebuilding?: boolean;
  /** Called with every committed entry, in log order. */
  apply(entry: Entry): void;
  /** Called after the log has been trimmed up to `base`, an entry that the consumer has already applied. */
  trimTo?(base: LogIndex): void;
  /** Called after a base from another node has been installed. The consumer will not receive the entries up to it. */
  installBase?(base: LogPosition): void;
  /** Flushes to disk if a flush is due. Called several times per second while the disk has space. */
  maybeFlush?(): Promise<void>;
  /** Called when the node stops. `close` follows once no more entries are being applied. */
  stop?(): void;
  close?(): Promise<void>;
}
