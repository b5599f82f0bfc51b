/**
 * Samples one write per second on the leader and records when it reaches each disk. Status pages use this to show that
 * an acknowledgement waits for a quorum, not for the slowest disk.
 */
import type { Clock } from '../../platform/clock.ts';
import { type LogIndex, type NodeId, toNodeId, type ReplicaId } from '../../raft/types.ts';

/** Times are relative to the moment the leader appended the write. */
export interface WriteTimeline {
  readonly index: LogIndex;
  readonly committedMicros: number;
  /** When the leader learned that the write was durable on each node. Omits nodes that took longer than a second. */
  readonly onDiskMicros: Readonly<Record<NodeId, number>>;
}

interface Sample {
  readonly index: LogIndex;
  readonly appendedAtMs: number;
  readonly durableMicrosByReplica: Map<ReplicaId, number>;
  committedMicros: number | null;
}

/** The sampling interval, which is also the time allowed for the slowest disk. */
const intervalMs = 1_000;

export class WriteSampler {
  readonly #clock: Clock;
  #current: Sample | null = null;
  #last: WriteTimeline | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records that the leader has appended entries up to `index`. */
  onAppend(index: LogIndex): void {
    const appendedAtMs = this.#clock.monotonicMs();
    if (this.#current !== null && appendedAtMs - this.#current.appendedAtMs < intervalMs) return;
    this.#last = this.last;
    this.#current = { index, appendedAtMs, durableMicrosByReplica: new Map(), committedMicros: null };
  }

  /** Records that a replica's log is durable up to `index`. */
  onDurable(replica: ReplicaId, index: LogIndex): void {
    const current = this.#current;
    if (current === null || index < current.index || current.durableMicrosByReplica.has(replica)) return;
    current.durableMicrosByReplica.set(replica, this.#getElapsedMicros(current));
  }

  onCommit(index: LogIndex): void {
    const current = this.#current;
    if (current !== null && current.committedMicros === null && index >= current.index)
      current.committedMicros = this.#getElapsedMicros(current);
  }

  #getElapsedMicros({ appendedAtMs }: Sample): number {
    return Math.round(1_000 * (this.#clock.monotonicMs() - appendedAtMs));
  }

  /** Call this when the replica loses leadership. */
  reset(): void {
    this.#current = null;
    this.#last = null;
  }

  /** The most recent sample whose interval has ended, or null if there is none. */
  get last(): WriteTimeline | null {
    const current = this.#current;
    if (current?.committedMicros == null) return this.#last;
    if (this.#clock.monotonicMs() - current.appendedAtMs < intervalMs) return this.#last;
    const onDiskMicros = Object.fromEntries(
      [...current.durableMicrosByReplica].map(([replica, micros]) => [toNodeId(replica), micros]),
    );
    return { index: current.index, committedMicros: current.committedMicros, onDiskMicros };
  }
}
