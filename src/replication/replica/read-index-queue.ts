/**
 * Linearizable reads through Raft's ReadIndex (rule D1 in docs/protocol.md). A reader proceeds once this node has
 * applied everything that was committed when the reader arrived. Only one request is in flight at a time, and readers
 * that arrive meanwhile share the next one.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Raft } from '../../raft/raft.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import type { LogReader } from '../../store/log/log-reader.ts';

interface Reader {
  readonly resolve: (index: LogIndex) => void;
  readonly reject: (error: Error) => void;
  readonly cancelDeadline: () => void;
}

export interface ReadIndexQueueOptions {
  readonly clock: Clock;
  /** Included in each request ID, so that a response from before a restart cannot match a new request. */
  readonly boot: string;
  readonly core: Pick<Raft, 'leader' | 'readIndex'>;
  readonly entries: Pick<LogReader, 'getRepairError'>;
  /** Schedules an iteration of the replica's loop, which sends the core's pending messages. */
  readonly wake: () => void;
}

export class ReadIndexQueue {
  readonly #options: ReadIndexQueueOptions;
  #queued = new Set<Reader>();
  #inFlight: { readonly requestId: string; readonly readers: Set<Reader> } | null = null;
  #cancelRetry = (): void => undefined;
  /** Readers that have a read index and are waiting for it to be applied, in ascending order. */
  #waiting: { readonly index: LogIndex; readonly readers: Set<Reader> }[] = [];
  #applied: LogIndex;
  #requestCount = 0;
  #closed = false;

  constructor(options: ReadIndexQueueOptions, applied: LogIndex) {
    this.#options = options;
    this.#applied = applied;
  }

  /** Resolves with an applied index that covers every write acknowledged before the call. Rejects at the deadline. */
  wait(): Promise<LogIndex> {
    return new Promise((resolve, reject) => {
      if (this.#closed) {
        reject(this.unavailableError);
        return;
      }
      const reader: Reader = {
        resolve,
        reject,
        cancelDeadline: this.#options.clock.after(limits.readDeadlineMs, () => {
          this.#remove(reader);
          reject(this.unavailableError);
        }),
      };
      this.#queued.add(reader);
      this.#requestNext();
    });
  }

  #requestNext(): void {
    if (this.#inFlight !== null || this.#queued.size === 0) return;
    this.#requestCount += 1;
    this.#inFlight = { requestId: `${this.#options.boot}:${this.#requestCount}`, readers: this.#queued };
    this.#queued = new Set();
    // The request or its response may be lost.
    this.#cancelRetry = this.#options.clock.after(limits.readRetryMs, () => this.retry());
    this.#options.core.readIndex(this.#inFlight.requestId);
    this.#options.wake();
  }

  /** Repeats the request for all readers without a read index, after a leader change or a lost response. */
  retry(): void {
    this.#cancelRetry();
    if (this.#inFlight !== null) {
      for (const reader of this.#queued) this.#inFlight.readers.add(reader);
      this.#queued = this.#inFlight.readers;
      this.#inFlight = null;
    }
    this.#requestNext();
  }

  /**
   * Handles a ReadIndex response. A null index means that no leader could confirm it, so the retry timer repeats the
   * request.
   */
  onResponse(requestId: string, index: LogIndex | null): void {
    if (this.#inFlight?.requestId !== requestId || index === null) return;
    const { readers } = this.#inFlight;
    this.#inFlight = null;
    this.#cancelRetry();
    this.#waiting.push({ index, readers });
    this.#waiting.sort((a, b) => a.index - b.index);
    this.onApplied(this.#applied);
    this.#requestNext();
  }

  onApplied(applied: LogIndex): void {
    this.#applied = applied;
    while (this.#waiting[0] !== undefined && this.#waiting[0].index <= applied) {
      for (const reader of this.#waiting.shift()?.readers ?? []) {
        reader.cancelDeadline();
        reader.resolve(applied);
      }
    }
  }

  #remove(reader: Reader): void {
    this.#queued.delete(reader);
    this.#inFlight?.readers.delete(reader);
    for (const batch of this.#waiting) batch.readers.delete(reader);
    // Drop empty batches, because every response adds a batch while this node is far behind.
    this.#waiting = this.#waiting.filter((batch) => batch.readers.size > 0);
  }

  /** Rejects the readers without a read index, because there is no leader. */
  abandon(): void {
    this.#cancelRetry();
    this.#rejectAll([...this.#queued, ...(this.#inFlight?.readers ?? [])]);
    this.#queued.clear();
    this.#inFlight = null;
  }

  /** The client error for a read that could not be confirmed. */
  get unavailableError(): QuorateError {
    const { core, entries } = this.#options;
    const repairError = entries.getRepairError(asIndex(this.#applied + 1));
    if (repairError !== null) return repairError;
    const reason =
      core.leader === null
        ? 'no majority of the voters can be reached'
        : 'no majority of the voters confirmed the read in time';
    return new QuorateError('unavailable', `${reason}: retry, or ask with consistency=stale for what this node has`);
  }

  close(): void {
    this.#closed = true;
    this.abandon();
    this.#rejectAll(this.#waiting.flatMap((batch) => [...batch.readers]));
    this.#waiting = [];
  }

  #rejectAll(readers: readonly Reader[]): void {
    for (const reader of readers) {
      reader.cancelDeadline();
      reader.reject(this.unavailableError);
    }
  }
}
