/**
 * Follows one write a second from the leader to the disks, for status pages. It shows that an acknowledgement waits for a
 * majority, and not for the slowest disk.
 */
import type { Clock } from '../../platform/clock.ts';
import { type LogIndex, type NodeId, toNodeId, type ReplicaId } from '../../raft/types.ts';

/** Times are µs since the leader took the write. */
export interface WriteTimeline {
  readonly index: LogIndex;
  readonly committedMicros: number;
  /** When the leader knew that the write is on the disk of each node. A node that was too late is missing. */
  readonly onDiskMicros: Readonly<Record<NodeId, number>>;
}

interface Followed {
  readonly index: LogIndex;
  readonly sinceMs: number;
  readonly onDisk: Map<ReplicaId, number>;
  committedMicros: number | null;
}

/** The slowest disk has this long. */
const everyMs = 1_000;

export class FollowedWrite {
  readonly #clock: Clock;
  #now: Followed | null = null;
  #last: WriteTimeline | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The leader appended entries up to `index`. */
  appended(index: LogIndex): void {
    const sinceMs = this.#clock.monotonicMs();
    if (this.#now !== null && sinceMs - this.#now.sinceMs < everyMs) return;
    this.#last = this.last;
    this.#now = { index, sinceMs, onDisk: new Map(), committedMicros: null };
  }

  /** A replica has the log on its disk up to `index`. */
  onDisk(replica: ReplicaId, index: LogIndex): void {
    const now = this.#now;
    if (now === null || index < now.index || now.onDisk.has(replica)) return;
    now.onDisk.set(replica, this.#since(now));
  }

  committed(index: LogIndex): void {
    const now = this.#now;
    if (now !== null && now.committedMicros === null && index >= now.index) now.committedMicros = this.#since(now);
  }

  #since({ sinceMs }: Followed): number {
    return Math.round(1_000 * (this.#clock.monotonicMs() - sinceMs));
  }

  /** This replica does not lead any more. */
  forget(): void {
    this.#now = null;
    this.#last = null;
  }

  /** The newest write whose time is over; null: there is none. */
  get last(): WriteTimeline | null {
    const now = this.#now;
    if (now === null || now.committedMicros === null || this.#clock.monotonicMs() - now.sinceMs < everyMs)
      return this.#last;
    const onDiskMicros = Object.fromEntries([...now.onDisk].map(([replica, micros]) => [toNodeId(replica), micros]));
    return { index: now.index, committedMicros: now.committedMicros, onDiskMicros };
  }
}
