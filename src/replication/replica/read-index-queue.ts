/**
 * Linearizable reads through Raft's ReadIndex (rule D1 in docs/protocol.md). A reader proceeds once this node has
 * applied everything that was committed when the reader arrived. Readers that arrive while a request is in flight share
 * the next one, which is sent when the response arrives or the retry timer fires.
 *
 * A retry does not cancel earlier requests, because a round trip may take longer than the retry interval. A response
 * serves every reader that arrived before its request was sent, and no others.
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
  /** Oldest first, each with the readers that arrived since the previous request. The oldest always has a reader. */
  #inFlightRequests: { readonly requestId: string; readonly readers: Set<Reader> }[] = [];
  #cancelRetry = (): void => undefined;
  /** Readers that have a read index and are waiting for it to be applied, in ascending order. */
  #batchesAwaitingApply: { readonly index: LogIndex; readonly readers: Set<Reader> }[] = [];
  #appliedIndex: LogIndex;
  #requestCount = 0;
  #isClosed = false;

  constructor(options: ReadIndexQueueOptions, appliedIndex: LogIndex) {
    this.#options = options;
    this.#appliedIndex = appliedIndex;
  }

  /** Resolves with an applied index that covers every write acknowledged before the call. Rejects at the deadline. */
  waitForReadIndex(): Promise<LogIndex> {
    return new Promise((resolve, reject) => {
      if (this.#isClosed) {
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
      if (this.#inFlightRequests.length === 0) this.#sendRequest();
    });
  }

  /** Sends a request for all readers without a read index, if there are any. */
  #sendRequest(): void {
    this.#cancelRetry();
    if (this.#inFlightRequests.length === 0 && this.#readersAwaitingRequest.size === 0) return;
    this.#requestCount += 1;
    const requestId = `${this.#options.bootId}:${this.#requestCount}`;
    this.#inFlightRequests.push({ requestId, readers: this.#readersAwaitingRequest });
    this.#readersAwaitingRequest = new Set();
    // Retry after a timeout, because the request or its response may be lost.
    this.#cancelRetry = this.#options.clock.after(limits.readRetryMs, () => this.#sendRequest());
    this.#options.core.readIndex(requestId);
    this.#options.wake();
  }

  /** Replaces all requests in flight with a new one, after a leader change. */
  retry(): void {
    this.#readersAwaitingRequest = new Set(this.#takeUnconfirmedReaders());
    this.#sendRequest();
  }

  /** Removes and returns all readers without a read index. */
  #takeUnconfirmedReaders(): Reader[] {
    const readers = [...this.#takeReaders(this.#inFlightRequests.length), ...this.#readersAwaitingRequest];
    this.#readersAwaitingRequest.clear();
    return readers;
  }

  /** Removes the oldest `requestCount` requests, and returns their readers. */
  #takeReaders(requestCount: number): Reader[] {
    const requests = this.#inFlightRequests.splice(0, requestCount);
    this.#dropUnneededRequests();
    return requests.flatMap(({ readers }) => [...readers]);
  }

  #dropUnneededRequests(): void {
    while (this.#inFlightRequests[0]?.readers.size === 0) this.#inFlightRequests.shift();
  }

  /** A null index means that no leader could confirm the read, so the retry timer repeats the request. */
  onResponse(requestId: string, index: LogIndex | null): void {
    const position = this.#inFlightRequests.findIndex((request) => request.requestId === requestId);
    if (position < 0 || index === null) return;
    const readers = new Set(this.#takeReaders(position + 1));
    this.#batchesAwaitingApply.push({ index, readers });
    this.#batchesAwaitingApply.sort((a, b) => a.index - b.index);
    this.onApplied(this.#appliedIndex);
    if (this.#inFlightRequests.length === 0 || this.#readersAwaitingRequest.size > 0) this.#sendRequest();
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
    for (const request of this.#inFlightRequests) request.readers.delete(reader);
    this.#dropUnneededRequests();
    for (const batch of this.#batchesAwaitingApply) batch.readers.delete(reader);
    // Drop empty batches, because every response adds a batch while this node is far behind.
    this.#batchesAwaitingApply = this.#batchesAwaitingApply.filter((batch) => batch.readers.size > 0);
  }

  /** Rejects the readers without a read index, because there is no leader. */
  rejectUnconfirmedReads(): void {
    this.#cancelRetry();
    this.#rejectAll(this.#takeUnconfirmedReaders());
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
    this.#isClosed = true;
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
