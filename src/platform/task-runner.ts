/**
 * The worker's side of a `WorkerPool`. It interleaves its tasks in short quanta by fair queuing: the next quantum goes
 * to the account that has used the least time, and round-robin to that account's tasks (rule F8 in docs/protocol.md).
 */
import { createBugError, toError } from '../common/errors.ts';
import type { Clock } from './clock.ts';
import type { Codec } from './codec.ts';
import { type AnyTask, WorkerCaches } from './compute.ts';
import type { Executor } from './executor.ts';
import type { WaitingJob } from './waiting-job.ts';

export interface RunRequest {
  readonly kind: 'run';
  readonly id: number;
  readonly name: string;
  readonly input: unknown;
  readonly account: string;
  readonly hostMethods: readonly string[];
}

export type RunnerRequest =
  | RunRequest
  | { readonly kind: 'return'; readonly id: number; readonly callId: number; readonly value: unknown }
  | { readonly kind: 'cancel'; readonly id: number };

export interface HostCall {
  readonly kind: 'call';
  readonly id: number;
  readonly callId: number;
  readonly method: string;
  readonly args: readonly unknown[];
}

export type RunnerResponse =
  | HostCall
  | { readonly kind: 'ready' }
  | { readonly kind: 'done'; readonly id: number; readonly output: unknown }
  /** `fields` are the properties of the error, which cloning it would lose. */
  | { readonly kind: 'failed'; readonly id: number; readonly fields: Pick<Error, 'name' | 'message'> };

export interface TaskRunnerOptions {
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly codec: Codec;
  readonly executor: Pick<Executor, 'run'>;
  readonly findTask: (name: string) => AnyTask | undefined;
  readonly send: (response: RunnerResponse) => void;
  readonly onQuantumStart?: (taskId: number) => void;
  readonly onQuantumEnd?: (taskName: string) => void;
}

interface RunningTask {
  readonly id: number;
  readonly name: string;
  readonly account: string;
  readonly job: WaitingJob<unknown>;
  readonly pendingCalls: Map<number, (value: unknown) => void>;
}

interface Account {
  virtualTimeMs: number;
  readonly readyTasks: RunningTask[];
}

const quantumMs = 1;

export class TaskRunner {
  readonly caches = new WorkerCaches();
  readonly #options: TaskRunnerOptions;
  readonly #tasks = new Map<number, RunningTask>();
  /** The accounts that have ready tasks, or are ahead of `#virtualTimeMs`. An idle account saves up no time. */
  readonly #accounts = new Map<string, Account>();
  #virtualTimeMs = 0;
  #lastCallId = 0;
  #isRunning = false;

  constructor(options: TaskRunnerOptions) {
    this.#options = options;
  }

  receive(request: RunnerRequest): void {
    const { id } = request;
    switch (request.kind) {
      case 'run': {
        const pendingCalls: RunningTask['pendingCalls'] = new Map();
        const { name, account } = request;
        const task = { id, name, account, job: this.#createJob(request, pendingCalls), pendingCalls };
        this.#tasks.set(id, task);
        this.#enqueue(task);
        break;
      }
      case 'return': {
        const pendingCalls = this.#tasks.get(id)?.pendingCalls;
        pendingCalls?.get(request.callId)?.(request.value);
        pendingCalls?.delete(request.callId);
        break;
      }
      case 'cancel':
        this.#abandon(id);
    }
  }

  /** Abandons all tasks. */
  stop(): void {
    for (const id of this.#tasks.keys()) this.#abandon(id);
  }

  /** Runs the job's `finally` blocks, which erase its memory. They are deferred, because the job may be executing. */
  #abandon(id: number): void {
    const job = this.#tasks.get(id)?.job;
    this.#tasks.delete(id);
    void Promise.resolve().then(() => job?.return(undefined));
  }

  *#createJob({ id, name, input, hostMethods }: RunRequest, calls: RunningTask['pendingCalls']): WaitingJob<unknown> {
    const { codec, findTask, send } = this.#options;
    const task = findTask(name);
    if (task === undefined) throw createBugError(`the task ${name} is not registered`);
    const call = (method: string, ...args: unknown[]): Promise<unknown> =>
      new Promise((resolve) => {
        const callId = (this.#lastCallId += 1);
        calls.set(callId, resolve);
        send({ kind: 'call', id, callId, method, args });
      });
    const host = Object.fromEntries(hostMethods.map((method) => [method, call.bind(null, method)]));
    return yield* task.run(input, { codec, host, caches: this.caches });
  }

  #enqueue(task: RunningTask): void {
    const account = this.#accounts.getOrInsertComputed(task.account, () => ({
      virtualTimeMs: this.#virtualTimeMs,
      readyTasks: [],
    }));
    account.readyTasks.push(task);
    if (!this.#isRunning) void this.#runAll();
  }

  async #runAll(): Promise<void> {
    this.#isRunning = true;
    for (let account = this.#selectAccount(); account !== null; account = this.#selectAccount())
      await this.#options.executor.run(this.#runQuantum(account));
    this.#isRunning = false;
  }

  #selectAccount(): Account | null {
    let next: Account | null = null;
    for (const [name, account] of this.#accounts) {
      if (account.readyTasks.length === 0) {
        if (account.virtualTimeMs <= this.#virtualTimeMs) this.#accounts.delete(name);
      } else if (next === null || account.virtualTimeMs < next.virtualTimeMs) next = account;
    }
    if (next === null) this.#accounts.clear();
    else this.#virtualTimeMs = next.virtualTimeMs;
    return next;
  }

  *#runQuantum(account: Account): Generator<void, void, void> {
    const { clock, onQuantumStart, onQuantumEnd } = this.#options;
    const task = account.readyTasks.shift() as RunningTask;
    const startMs = clock.monotonicMs();
    onQuantumStart?.(task.id);
    for (; this.#tasks.has(task.id) && this.#step(task); yield) {
      if (clock.monotonicMs() - startMs < quantumMs) continue;
      account.readyTasks.push(task);
      break;
    }
    account.virtualTimeMs += clock.monotonicMs() - startMs;
    onQuantumEnd?.(task.name);
  }

  /** Returns false if the task has ended or is waiting. */
  #step(task: RunningTask): boolean {
    const { id, job } = task;
    const { send } = this.#options;
    try {
      const step = job.next();
      if (step.done !== true) {
        void step.value?.then(() => this.#enqueue(task));
        return step.value === undefined;
      }
      send({ kind: 'done', id, output: step.value });
    } catch (thrown) {
      const error = toError(thrown);
      const fields = { ...error, name: error.name, message: error.message, stack: error.stack };
      send({ kind: 'failed', id, fields });
    }
    this.#tasks.delete(id);
    return false;
  }
}
