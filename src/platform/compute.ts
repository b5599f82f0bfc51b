/**
 * Runs CPU-intensive tasks away from the main thread (rules F7 to F9 in docs/protocol.md).
 *
 * A task has no side effects, so it can run again after a crash. It uses no randomness and has no access to the disk:
 * it requests data from its *host*, a set of functions on the main thread. Inputs, outputs and host calls are copied by
 * the structured clone algorithm, in which objects lose their classes and a Buffer becomes a Uint8Array.
 */
import type { Codec } from './codec.ts';
import type { Executor } from './executor.ts';
import { runWaitingJob, type WaitingJob } from './waiting-job.ts';

/** If one of these functions rejects, the task fails with that error. */
export type TaskHost = Readonly<Record<string, (...args: never[]) => Promise<unknown>>>;

/** Every task must be listed in src/worker-tasks.ts. */
export interface Task<Input, Output, Host extends TaskHost = TaskHost> {
  readonly name: string;
  /** The job must yield regularly, because the tasks of a worker share it in time slices. */
  run(input: Input, context: TaskContext<Host>): WaitingJob<Output>;
}

export type AnyTask = Task<unknown, unknown>;

export interface TaskContext<Host extends TaskHost = TaskHost> {
  readonly codec: Codec;
  readonly host: Host;
  readonly caches: WorkerCaches;
}

/** The only state that outlives a task. It can be lost at any time, so it must not affect results. */
export class WorkerCaches {
  readonly #instances = new Map<object, unknown>();

  /** Returns this worker's instance of a class, and creates it on first use. */
  get<Cache>(type: new () => Cache): Cache {
    if (!this.#instances.has(type)) this.#instances.set(type, new type());
    return this.#instances.get(type) as Cache;
  }
}

export interface TaskOptions<Host extends TaskHost = TaskHost> {
  readonly host?: Host;
  /** Tasks with the same nonnegative integer run on the same worker. By default, the least busy worker is used. */
  readonly affinity?: number;
  /** A worker divides its time equally among the accounts that have tasks. The default is the node's own account. */
  readonly account?: string;
  /** After this time, the task may be abandoned with a `TaskTimeoutError`. */
  readonly timeoutMs?: number;
  /**
   * The value of `Compute.generation` before the task's data was read. After a reset, that data may include purged
   * traces, so the task runs on the main thread and caches nothing (rule S9).
   */
  readonly generation?: number;
}

export interface Compute {
  readonly workerCount: number;
  /** The number of calls to `reset`. */
  readonly generation: number;
  /** Whether workers have started since a recent reset. Another one should wait, so that they get some work done. */
  readonly isWarmingUp?: boolean;
  /** Rejects with the task's error, a `TaskTimeoutError` or a `WorkerCrashError`. */
  run<Input, Output, Host extends TaskHost>(
    task: Task<Input, Output, Host>,
    input: NoInfer<Input>,
    options?: TaskOptions<NoInfer<Host>>,
  ): Promise<Output>;
  /** Waits for the tasks that have been submitted, and then ends all workers, so that none of their data remains. */
  reset(): Promise<void>;
}

/** The task's worker crashed repeatedly. This implies nothing about the task's input, and a retry may succeed. */
export class WorkerCrashError extends Error {
  override readonly name = 'WorkerCrashError';
}

export class TaskTimeoutError extends Error {
  override readonly name = 'TaskTimeoutError';
}

/** Runs tasks on the calling thread, without timeouts. For programs that have no latency to protect. */
export function createInlineCompute(codec: Codec, executor: Pick<Executor, 'run'>): Compute {
  let sharedCaches = new WorkerCaches();
  let resetCount = 0;
  return {
    workerCount: 1,
    get generation() {
      return resetCount;
    },
    async run(task, input, { host, generation = resetCount } = {}) {
      const caches = generation === resetCount ? sharedCaches : new WorkerCaches();
      return runWaitingJob(executor, task.run(input, { codec, host: host as NonNullable<typeof host>, caches }));
    },
    async reset() {
      resetCount += 1;
      sharedCaches = new WorkerCaches();
    },
  };
}

/** Overrides options of all tasks. */
export const withTaskOptions = (compute: Compute, overrides: Pick<TaskOptions, 'account' | 'generation'>): Compute => ({
  workerCount: compute.workerCount,
  get generation() {
    return compute.generation;
  },
  run: (task, input, options) => compute.run(task, input, { ...options, ...overrides }),
  reset: () => compute.reset(),
});
