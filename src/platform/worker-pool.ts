/**
 * Implements `Compute` on workers that each run a `TaskRunner`. Production and the simulator differ only in how they
 * start a worker and carry its messages.
 *
 * - A worker costs tens of megabytes, so tasks run on the main thread until they exceed a small share of its time. Once
 *   the first worker is ready, only stale tasks run there. Other workers start on first use.
 * - A task is *stale* if its data was read before a reset. No worker receives it (rule S9 in docs/protocol.md).
 * - After a crash, the worker's tasks run again on its replacement. The crash counts only against the task that was
 *   executing, which fails on its second one (rule F9 in docs/protocol.md).
 */
import { toError } from '../common/errors.ts';
import type { Clock } from './clock.ts';
import {
  type Compute,
  type Task,
  type TaskHost,
  type TaskOptions,
  TaskTimeoutError,
  WorkerCrashError,
} from './compute.ts';
import {
  type HostCall,
  type RunnerRequest,
  type RunnerResponse,
  TaskRunner,
  type TaskRunnerOptions,
} from './task-runner.ts';

export interface WorkerHandle {
  /** Throws if the request cannot be cloned. */
  send(request: RunnerRequest): void;
  terminate(): Promise<unknown>;
}

/** Neither function is called before `startWorker` has returned. */
export interface WorkerListener {
  readonly onMessage: (response: RunnerResponse) => void;
  /** `taskId` identifies the task that was executing, if any. */
  readonly onCrash: (error: Error, taskId: number | null) => void;
}

export interface WorkerPoolOptions extends Pick<TaskRunnerOptions, 'codec' | 'executor' | 'findTask'> {
  readonly clock: Clock;
  readonly workerCount: number;
  /** The main-thread time per ten seconds beyond which the first worker starts. With 0, the first task starts it. */
  readonly inlineBudgetMs: number;
  /** How long `isWarmingUp` holds after a reset. */
  readonly warmUpMs?: number;
  readonly startWorker: (listener: WorkerListener) => WorkerHandle;
  /** The errors that keep their class when a task throws them, by name. */
  readonly errorClasses: Readonly<Record<string, { readonly prototype: Error }>>;
  readonly onCrash?: (error: Error) => void;
}

interface PendingTask {
  readonly request: RunnerRequest;
  readonly host: TaskHost;
  /** Null if the task is stale. It then has a runner of its own on the main thread. */
  readonly slot: number | null;
  readonly result: PromiseWithResolvers<unknown>;
  /** The worker of the current attempt. */
  worker: WorkerHandle | null;
  crashCount: number;
}

const inlineWindowMs = 10_000;
const maxCrashesPerTask = 2;
/** IDs fit a 32-bit word that a thread shares with its parent. */
const maxTaskId = 2 ** 31 - 1;

export class WorkerPool implements Compute {
  readonly workerCount: number;
  generation = 0;
  /** Called at the end of each reset. */
  onReset: (() => void) | null = null;
  readonly #options: WorkerPoolOptions;
  /** The workers that have been started, by slot. */
  readonly #workers = new Map<number, WorkerHandle>();
  readonly #tasks = new Map<number, PendingTask>();
  #inlineWorker: WorkerHandle | null;
  #lastId = 0;
  #lastResetMs = -Infinity;
  #isClosed = false;

  constructor(options: WorkerPoolOptions) {
    this.workerCount = options.workerCount;
    this.#options = options;
    this.#inlineWorker = options.inlineBudgetMs > 0 ? this.#createInlineWorker() : null;
  }

  async run<Input, Output, Host extends TaskHost>(
    { name }: Task<Input, Output, Host>,
    input: Input,
    { host, affinity, account = '', timeoutMs = Infinity, generation = this.generation }: TaskOptions<Host> = {},
  ): Promise<Output> {
    const slot = generation < this.generation ? null : (affinity ?? this.#findLeastBusySlot()) % this.workerCount;
    const id = this.#nextId();
    const abandon = (): void => this.#abandon(id, new TaskTimeoutError(`the task ${name} timed out`));
    const cancelTimer = timeoutMs === Infinity ? null : this.#options.clock.after(Math.max(0, timeoutMs), abandon);
    try {
      const hostMethods = Object.keys(host ?? {});
      return (await this.#submit({ kind: 'run', id, name, input, account, hostMethods }, slot, host)) as Output;
    } finally {
      cancelTimer?.();
    }
  }

  get isWarmingUp(): boolean {
    const { clock, warmUpMs = 0 } = this.#options;
    return this.#workers.size > 0 && clock.monotonicMs() - this.#lastResetMs < warmUpMs;
  }

  /** Clearing the caches would not suffice, because scratch buffers and WebAssembly memories also hold spans. */
  async reset(): Promise<void> {
    this.generation += 1;
    await Promise.allSettled(Array.from(this.#tasks.values(), ({ result }) => result.promise));
    await this.#replaceWorkers();
    this.#lastResetMs = this.#options.clock.monotonicMs();
    this.onReset?.();
  }

  /** From now on, only stale tasks run on the main thread. */
  leaveMainThread(): void {
    if (this.#inlineWorker === null) return;
    void this.#inlineWorker.terminate();
    this.#inlineWorker = null;
    for (const task of this.#tasks.values()) this.#dispatch(task);
  }

  /** Ends all workers. Pending and later tasks fail with a `WorkerCrashError`. */
  close(): void {
    this.#isClosed = true;
    void this.#replaceWorkers();
  }

  async #replaceWorkers(): Promise<void> {
    const exits = [this.#inlineWorker ?? [], ...this.#workers.values()].flat().map((worker) => worker.terminate());
    this.#workers.clear();
    this.#inlineWorker &&= this.#createInlineWorker();
    for (const task of this.#tasks.values()) this.#dispatch(task);
    await Promise.all(exits);
  }

  #nextId(): number {
    return (this.#lastId = (this.#lastId % maxTaskId) + 1);
  }

  #findLeastBusySlot(): number {
    const taskCounts = Array.from({ length: this.workerCount }, () => 0);
    for (const { slot } of this.#tasks.values()) if (slot !== null) taskCounts[slot] = (taskCounts[slot] as number) + 1;
    return taskCounts.indexOf(Math.min(...taskCounts));
  }

  #submit(request: RunnerRequest, slot: number | null, host: TaskHost = {}): Promise<unknown> {
    const task = { request, host, slot, result: Promise.withResolvers(), worker: null, crashCount: 0 };
    this.#tasks.set(request.id, task);
    this.#dispatch(task);
    return task.result.promise;
  }

  #dispatch(task: PendingTask): void {
    if (task.slot === null) void task.worker?.terminate();
    try {
      if (this.#isClosed) throw new WorkerCrashError('the worker threads have stopped');
      task.worker =
        task.slot === null
          ? this.#createLocalRunner(this.#options.executor)
          : (this.#inlineWorker ?? this.#getWorker(task.slot));
      task.worker.send(task.request);
    } catch (error) {
      this.#remove(task.request.id)?.result.reject(error);
    }
  }

  #remove(id: number): PendingTask | undefined {
    const task = this.#tasks.get(id);
    this.#tasks.delete(id);
    return task;
  }

  #abandon(id: number, error: Error): void {
    const task = this.#remove(id);
    task?.worker?.send({ kind: 'cancel', id });
    task?.result.reject(error);
  }

  #getWorker(slot: number): WorkerHandle {
    const isCurrent = (): boolean => this.#workers.get(slot) === worker;
    const worker: WorkerHandle =
      this.#workers.get(slot) ??
      this.#options.startWorker({
        onMessage: (response) => void (isCurrent() && this.#receive(response)),
        onCrash: (error, taskId) => void (isCurrent() && this.#handleCrash(slot, error, taskId)),
      });
    this.#workers.set(slot, worker);
    return worker;
  }

  #createInlineWorker(): WorkerHandle {
    const { clock, executor, inlineBudgetMs } = this.#options;
    let window = { startMs: -Infinity, usedMs: 0 };
    // Waiting for a turn counts too, because a busy event loop takes many seconds to give tasks their budget.
    const run: typeof executor.run = async (quantum) => {
      const startMs = clock.monotonicMs();
      const result = await executor.run(quantum);
      const nowMs = clock.monotonicMs();
      if (nowMs - window.startMs > inlineWindowMs) window = { startMs: nowMs, usedMs: 0 };
      // A worker that fails to start is retried once per window.
      const wasWithinBudget = window.usedMs <= inlineBudgetMs;
      window.usedMs += nowMs - startMs;
      if (wasWithinBudget && window.usedMs > inlineBudgetMs && !this.#isClosed) this.#getWorker(0);
      return result;
    };
    return this.#createLocalRunner({ run });
  }

  #createLocalRunner(executor: WorkerPoolOptions['executor']): WorkerHandle {
    const runner = new TaskRunner({ ...this.#options, executor, send: (response) => this.#receive(response) });
    return { send: (request) => runner.receive(request), terminate: async () => runner.stop() };
  }

  #receive(response: RunnerResponse): void {
    switch (response.kind) {
      case 'ready':
        this.leaveMainThread();
        break;
      case 'call':
        void this.#callHost(response);
        break;
      case 'done':
        this.#remove(response.id)?.result.resolve(response.output);
        break;
      case 'failed': {
        const { id, fields } = response;
        const { prototype } = this.#options.errorClasses[fields.name] ?? Error;
        this.#remove(id)?.result.reject(Object.setPrototypeOf(Object.assign(new Error(), fields), prototype));
      }
    }
  }

  async #callHost({ id, callId, method, args }: HostCall): Promise<void> {
    const { host, worker } = this.#tasks.get(id) ?? {};
    try {
      const value = await host?.[method]?.(...(args as never[]));
      if (this.#tasks.get(id)?.worker === worker) worker?.send({ kind: 'return', id, callId, value });
    } catch (error) {
      this.#abandon(id, toError(error));
    }
  }

  /** A crash outside any task, such as a failure to start, counts against all tasks of the worker. */
  #handleCrash(slot: number, cause: Error, taskId: number | null): void {
    const worker = this.#workers.get(slot);
    void worker?.terminate();
    this.#workers.delete(slot);
    this.#options.onCrash?.(cause);
    for (const [id, task] of this.#tasks) {
      if (task.worker !== worker) continue;
      if (taskId === null || taskId === id) task.crashCount += 1;
      if (task.crashCount < maxCrashesPerTask) this.#dispatch(task);
      else
        this.#remove(id)?.result.reject(new WorkerCrashError(`a worker thread crashed: ${cause.message}`, { cause }));
    }
  }
}
