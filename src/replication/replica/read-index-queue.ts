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
  readonly bootId: string;
  readonly core: Pick<Raft, 'leader' | 'readIndex'>;
  readonly logReader: Pick<LogReader, 'getRepairError'>;
  /** Schedules an iteration of the replica's loop, which sends the core's pending messages. */
  readonly wake: () => void;
}

export class ReadIndexQueue {
  readonly #options: ReadIndexQueueOptions;
  #readersAwaitingRequest = new Set<Reader>();
  #inFlightRequest: { readonly requestId: string; readonly readers: Set<Reader> } | null = null;
  #cancelRetry = (): void => undefined;
  /** Readers that have a read index and are waiting for it to be applied, in ascending order. */
  #batchesAwaitingApply: { readonly index: LogIndex; readonly readers: Set<Reader> }[] = [];
  #appliedIndex: LogIndex;
  #requestCount = 0;
  #closed = false;

  constructor(options: ReadIndexQueueOptions, appliedIndex: LogIndex) {
    this.#options = options;
    this.#appliedIndex = appliedIndex;
  }

  /** Resolves with an applied index that covers every write acknowledged before the call. Rejects at the deadline. */
  waitForReadIndex(): Promise<LogIndex> {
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
      this.#readersAwaitingRequest.add(reader);
      this.#sendNextRequest();
    });
  }

  #sendNextRequest(): void {
    if (this.#inFlightRequest !== null || this.#readersAwaitingRequest.size === 0) return;
    this.#requestCount += 1;
    this.#inFlightRequest = {
      requestId: `${this.#options.bootId}:${this.#requestCount}`,
      readers: this.#readersAwaitingRequest,
    };
    this.#readersAwaitingRequest = new Set();
    // Retry after a timeout, because the request or its response may be lost.
    this.#cancelRetry = this.#options.clock.after(limits.readRetryMs, () => this.retry());
    this.#options.core.readIndex(this.#inFlightRequest.requestId);
    this.#options.wake();
  }

  /** Repeats the request for all readers without a read index, after a leader change or a lost response. */
  retry(): void {
    this.#cancelRetry();
    if (this.#inFlightRequest !== null) {
      for (const reader of this.#readersAwaitingRequest) this.#inFlightRequest.readers.add(reader);
      this.#readersAwaitingRequest = this.#inFlightRequest.readers;
      this.#inFlightRequest = null;
    }
    this.#sendNextRequest();
  }

  /**
   * Handles a ReadIndex response. A null index means that no leader could confirm it, so the retry timer repeats the
   * request.
   */
  onResponse(requestId: string, index: LogIndex | null): void {
    if (this.#inFlightRequest?.requestId !== requestId || index === null) return;
    const { readers } = this.#inFlightRequest;
    this.#inFlightRequest = null;
    this.#cancelRetry();
    this.#batchesAwaitingApply.push({ index, readers });
    this.#batchesAwaitingApply.sort((a, b) => a.index - b.index);
    this.onApplied(this.#appliedIndex);
    this.#sendNextRequest();
  }

  onApplied(appliedIndex: LogIndex): void {
    this.#appliedIndex = appliedIndex;
    while (this.#batchesAwaitingApply[0] !== undefined && this.#batchesAwaitingApply[0].index <= appliedIndex) {
      for (const reader of this.#batchesAwaitingApply.shift()?.readers ?? []) {
        reader.cancelDeadline();
        reader.resolve(appliedIndex);
      }
    }
  }

  #remove(reader: Reader): void {
    this.#readersAwaitingRequest.delete(reader);
    this.#inFlightRequest?.readers.delete(reader);
    for (const batch of this.#batchesAwaitingApply) batch.readers.delete(reader);
    // Drop empty batches, because every response adds a batch while this node is far behind.
    this.#batchesAwaitingApply = this.#batchesAwaitingApply.filter((batch) => batch.readers.size > 0);
  }

  /** Rejects the readers without a read index, because there is no leader. */
  rejectUnconfirmedReads(): void {
    this.#cancelRetry();
    this.#rejectAll([...this.#readersAwaitingRequest, ...(this.#inFlightRequest?.readers ?? [])]);
    this.#readersAwaitingRequest.clear();
    this.#inFlightRequest = null;
  }

  /** The client error for a read that could not be confirmed. */
  get unavailableError(): QuorateError {
    const { core, logReader } = this.#options;
    const repairError = logReader.getRepairError(asIndex(this.#appliedIndex + 1));
    if (repairError !== null) return repairError;
    const reason =
      core.leader === null ? 'no quorum is reachable' : 'timed out waiting for a quorum to confirm the read';
    return new QuorateError('unavailable', `${reason}: retry, or use consistency=stale to read this node's local data`);
  }

  close(): void {
    this.#closed = true;
    this.rejectUnconfirmedReads();
    this.#rejectAll(this.#batchesAwaitingApply.flatMap((batch) => [...batch.readers]));
    this.#batchesAwaitingApply = [];
  }

  #rejectAll(readers: readonly Reader[]): void {
    for (const reader of readers) {
      reader.cancelDeadline();
      reader.reject(this.unavailableError);
    }
  }
}
