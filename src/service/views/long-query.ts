/**
 * Schedules the queries that run until they are done, on a node or a gateway (rule S10 in docs/protocol.md).
 *
 * A query runs in slices. Its first slice starts at once, so a quick query never waits for a slow one. Each further slice
 * needs a permit, for which tenants take turns. The query's executor enforces this, and rejects once the query has been
 * aborted, so the algorithms themselves need not be resumable.
 */
import { QuorateError, toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { ProgressLine } from '../../common/query-progress.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Executor } from '../../platform/executor.ts';
import { type PermitOwner, Semaphore } from '../../platform/semaphore.ts';
import { QueryProgress } from '../../query/budget/progress.ts';
import type { LogIndex } from '../../raft/types.ts';

export interface QueryControl {
  /** After this time, the query returns a marked partial result. */
  readonly timeoutMs: number;
  /** Cancels the query, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal;
  /** Called once per slice, also while the query is queued. */
  readonly onProgress?: (line: ProgressLine) => void;
  readonly wantsPartials?: boolean;
  /** A node reads only the entries through this index, which `onSnapshot` has reported for an earlier query. */
  readonly snapshotIndex?: LogIndex | undefined;
  /** The index is null if the snapshot includes unreplicated blocks, because no other query could reproduce it. */
  readonly onSnapshot?: (index: LogIndex | null) => void;
}

/** Makes the scheduler run the query again, on a new snapshot. A gateway does so too if a cell returns this error. */
export const createStaleSnapshotError = (cause: string): QuorateError =>
  new QuorateError('unavailable', `${cause} while the query was running: retry`, {
    details: { isSnapshotStale: true },
  });

export const isStaleSnapshotError = (error: unknown): boolean =>
  error instanceof QuorateError && error.details['isSnapshotStale'] === true;

/** One attempt to run a query. */
export class LongQuery {
  readonly control: QueryControl;
  readonly deadlineMs: number;
  readonly progress: QueryProgress;
  /** Whether another attempt is allowed, and has at least as much time as this one has taken. */
  canRestart: () => boolean = () => false;
  /** Throws if the attempt must end. It is called before each job, and at the end of each slice. */
  validate: () => void = () => undefined;
  readonly #controller = new AbortController();
  readonly #clock: Clock;
  readonly #acquireSlice: () => Promise<() => void>;
  readonly #cleanups: (() => void)[] = [];
  /** A promise while the query waits for its next slice. */
  #slice: 'running' | 'ended' | Promise<void> = 'running';
  /** Whether the query has started a job in its current slice. */
  #isBusy = false;
  #endSlice: () => void = () => undefined;

  constructor(clock: Clock, control: QueryControl, deadlineMs: number, acquireSlice: () => Promise<() => void>) {
    this.control = control;
    this.deadlineMs = deadlineMs;
    this.progress = new QueryProgress(clock, control.wantsPartials);
    this.#clock = clock;
    this.#acquireSlice = acquireSlice;
    this.#beginSlice(() => undefined);
  }

  /** Aborted when the attempt ends, for any reason. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** Calls `cleanup` when the attempt ends, or immediately if it has ended. */
  onEnd(cleanup: () => void): void {
    if (this.signal.aborted) cleanup();
    else this.#cleanups.push(cleanup);
  }

  abort(reason: unknown): void {
    this.#controller.abort(reason);
    this.#endSlice();
    for (const cleanup of this.#cleanups.splice(0).toReversed()) cleanup();
  }

  abortIfInvalid(): void {
    try {
      if (!this.signal.aborted) this.validate();
    } catch (error) {
      this.abort(error);
    }
  }

  throwIfAborted(): void {
    this.abortIfInvalid();
    this.signal.throwIfAborted();
  }

  /** Resolves once the query may use the CPU. */
  async waitForTurn(): Promise<void> {
    this.throwIfAborted();
    this.#isBusy = true;
    if (this.#slice === 'running') return;
    if (this.#slice === 'ended') this.#requestSlice();
    await this.#slice;
    this.throwIfAborted();
  }

  #requestSlice(): void {
    this.#slice = new Promise((resolve) => {
      this.#endSlice = resolve;
      // At its deadline, a query continues without a permit, in order to return its partial result.
      void this.#acquireSlice()
        .catch(() => () => undefined)
        .then((release) => resolve(this.#beginSlice(release)));
    });
  }

  #beginSlice(release: () => void): void {
    if (this.signal.aborted) return release();
    const cancelTimer = this.#clock.after(limits.querySliceMs, () => {
      // A busy query queues first. Otherwise its permit would always pass to a tenant that has several queries.
      if (this.#isBusy) this.#requestSlice();
      else this.#slice = 'ended';
      release();
    });
    this.#slice = 'running';
    this.#isBusy = false;
    this.#endSlice = () => {
      cancelTimer();
      release();
    };
  }

  /** Returns an executor whose jobs start only in the query's slices, and stop when it is aborted. */
  schedule(executor: Pick<Executor, 'run'>): Pick<Executor, 'run'> {
    const { signal } = this;
    return {
      run: async (job) => {
        await this.waitForTurn();
        return executor.run({
          next: () => {
            signal.throwIfAborted();
            return job.next();
          },
        });
      },
    };
  }
}

const trialEndedError = new QuorateError('unavailable', 'the query must wait for admission');
const endedError = new QuorateError('unavailable', 'the query has ended');

export class LongQueryScheduler {
  readonly #clock: Clock;
  /** Bounds the memory of the queries that have started. */
  readonly #admissions: Semaphore;
  /** Without admission, a query still gets one slice. If that is not enough, it drops its state and waits. */
  readonly #trials: Semaphore;
  readonly #slices: Semaphore;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#admissions = new Semaphore({
      clock,
      permits: limits.longQueriesAtOnce,
      reservedPermits: limits.longQueriesAtOnce / 2,
      timeoutMessage: 'too many long queries are running: retry later or try another node',
    });
    this.#trials = new Semaphore({ clock, permits: limits.searchesAtOnce });
    this.#slices = new Semaphore({ clock, permits: limits.querySlicesAtOnce });
  }

  /** Calls `read` again, up to `queryRestartsMax` times, if its snapshot becomes stale. */
  async run<Result>(
    control: QueryControl,
    owner: PermitOwner,
    read: (query: LongQuery) => Promise<Result>,
  ): Promise<Result> {
    const deadlineMs = this.#clock.monotonicMs() + control.timeoutMs;
    // Only the gateway that has chosen a snapshot can replace it.
    const maxRestarts = control.snapshotIndex === undefined ? limits.queryRestartsMax : 0;
    for (let restarts = 0, hasHadTrial = false; ;) {
      control.signal?.throwIfAborted();
      const query = new LongQuery(this.#clock, control, deadlineMs, () => this.#slices.acquire(deadlineMs, owner));
      const halfwayMs = restarts < maxRestarts ? (this.#clock.monotonicMs() + deadlineMs) / 2 : -Infinity;
      query.canRestart = () => this.#clock.monotonicMs() < halfwayMs;
      const attempt = async (): Promise<Result> => {
        if (hasHadTrial) query.onEnd(await this.#admissions.acquire(deadlineMs, owner));
        else await this.#admitOrBeginTrial(query, owner);
        query.throwIfAborted();
        const result = await read(query);
        query.throwIfAborted();
        return result;
      };
      try {
        return await Promise.race([this.#supervise(query), attempt()]);
      } catch (error) {
        if (error === trialEndedError) hasHadTrial = true;
        else if (isStaleSnapshotError(error) && restarts < maxRestarts) restarts += 1;
        else throw error;
      } finally {
        query.abort(endedError);
      }
    }
  }

  async #admitOrBeginTrial(query: LongQuery, owner: PermitOwner): Promise<void> {
    const release = await this.#admissions.acquire(this.#clock.monotonicMs(), owner).catch(() => null);
    query.onEnd(release ?? (await this.#trials.acquire(query.deadlineMs, owner)));
    if (release === null) query.onEnd(this.#clock.after(limits.querySliceMs, () => query.abort(trialEndedError)));
  }

  /** Reports progress, and rejects as soon as the attempt is aborted, even if it is waiting for a hung disk. */
  #supervise(query: LongQuery): Promise<never> {
    const { signal, onProgress } = query.control;
    const cancel = (): void => query.abort(signal?.reason);
    const tick = (): void => {
      cancelTimer = this.#clock.after(limits.querySliceMs, tick);
      onProgress?.(query.progress.takeLine());
      query.abortIfInvalid();
      if (this.#clock.monotonicMs() >= query.deadlineMs + limits.readDeadlineMs)
        query.abort(new QuorateError('unavailable', 'query timed out: narrow the time range, or raise the timeout'));
    };
    let cancelTimer = this.#clock.after(limits.querySliceMs, tick);
    signal?.addEventListener('abort', cancel);
    return new Promise((_, reject) =>
      query.onEnd(() => {
        cancelTimer();
        signal?.removeEventListener('abort', cancel);
        reject(toError(query.signal.reason));
      }),
    );
  }
}
