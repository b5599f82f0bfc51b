/**
 * Linearizable reads of this node (rule D1). A reader passes once this node has applied everything that was committed
 * when the reader came. One request for a read index is under way at a time, and the readers that come meanwhile share
 * the next one.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Raft } from '../../raft/raft.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import type { LogReader } from '../../store/log/log-reader.ts';

interface Reader {
  readonly pass: (index: LogIndex) => void;
  readonly fail: (error: Error) => void;
  readonly cancelDeadline: () => void;
}

export interface ReadGateOptions {
  readonly clock: Clock;
  /** Part of each request id, so that an answer from before a restart cannot match a new request (bug r2). */
  readonly boot: string;
  readonly core: Pick<Raft, 'leader' | 'readIndex'>;
  readonly entries: Pick<LogReader, 'getRepairError'>;
  /** Asks for a turn of the driver, which sends what the core has to send. */
  readonly wake: () => void;
}

export class ReadGate {
  readonly #options: ReadGateOptions;
  #joining = new Set<Reader>();
  #asking: { readonly requestId: string; readonly readers: Set<Reader> } | null = null;
  #cancelRetry = (): void => undefined;
  /** Readers with an index, waiting for it to be applied; ascending. */
  #waiting: { readonly index: LogIndex; readonly readers: Set<Reader> }[] = [];
  #applied: LogIndex;
  #counter = 0;
  #closed = false;

  constructor(options: ReadGateOptions, applied: LogIndex) {
    this.#options = options;
    this.#applied = applied;
  }

  /** Resolves with an applied index that covers every write acknowledged before the call. Rejects at the deadline. */
  pass(): Promise<LogIndex> {
    return new Promise((resolve, reject) => {
      if (this.#closed) {
        reject(this.unavailable);
        return;
      }
      const reader: Reader = {
        pass: resolve,
        fail: reject,
        cancelDeadline: this.#options.clock.after(limits.readDeadlineMs, () => {
          this.#forget(reader);
          reject(this.unavailable);
        }),
      };
      this.#joining.add(reader);
      this.#askNext();
    });
  }

  #askNext(): void {
    if (this.#asking !== null || this.#joining.size === 0) return;
    this.#counter += 1;
    this.#asking = { requestId: `${this.#options.boot}:${this.#counter}`, readers: this.#joining };
    this.#joining = new Set();
    // The request or its answer may be lost.
    this.#cancelRetry = this.#options.clock.after(limits.readRetryMs, () => this.retry());
    this.#options.core.readIndex(this.#asking.requestId);
    this.#options.wake();
  }

  /** Repeats the request, for all readers without an index: there is a new leader, or the answer seems lost. */
  retry(): void {
    this.#cancelRetry();
    if (this.#asking !== null) {
      for (const reader of this.#joining) this.#asking.readers.add(reader);
      this.#joining = this.#asking.readers;
      this.#asking = null;
    }
    this.#askNext();
  }

  /** The answer to a request. Null means that no leader could confirm it; then the retry timer repeats the request. */
  answered(requestId: string, index: LogIndex | null): void {
    if (this.#asking?.requestId !== requestId || index === null) return;
    const { readers } = this.#asking;
    this.#asking = null;
    this.#cancelRetry();
    this.#waiting.push({ index, readers });
    this.#waiting.sort((left, right) => left.index - right.index);
    this.appliedTo(this.#applied);
    this.#askNext();
  }

  appliedTo(applied: LogIndex): void {
    this.#applied = applied;
    while (this.#waiting[0] !== undefined && this.#waiting[0].index <= applied) {
      for (const reader of this.#waiting.shift()?.readers ?? []) {
        reader.cancelDeadline();
        reader.pass(applied);
      }
    }
  }

  #forget(reader: Reader): void {
    this.#joining.delete(reader);
    this.#asking?.readers.delete(reader);
    for (const batch of this.#waiting) batch.readers.delete(reader);
    // Drop batches without readers: while this node is far behind, every answer adds a batch.
    this.#waiting = this.#waiting.filter((batch) => batch.readers.size > 0);
  }

  /** There is no leader to ask: rejects the readers without an index. */
  abandon(): void {
    this.#cancelRetry();
    this.#refuse([...this.#joining, ...(this.#asking?.readers ?? [])]);
    this.#joining.clear();
    this.#asking = null;
  }

  /** Why a read could not be confirmed, for the client. */
  get unavailable(): QuorateError {
    const { core, entries } = this.#options;
    const damage = entries.getRepairError(asIndex(this.#applied + 1));
    if (damage !== null) return damage;
    const why =
      core.leader === null
        ? 'no majority of the voters can be reached'
        : 'no majority of the voters confirmed the read in time';
    return new QuorateError('unavailable', `${why}: retry, or ask with consistency=stale for what this node has`);
  }

  close(): void {
    this.#closed = true;
    this.abandon();
    this.#refuse(this.#waiting.flatMap((batch) => [...batch.readers]));
    this.#waiting = [];
  }

  #refuse(readers: readonly Reader[]): void {
    for (const reader of readers) {
      reader.cancelDeadline();
      reader.fail(this.unavailable);
    }
  }
}
