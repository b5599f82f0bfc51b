/**
 * The production worker pool and task runner, on simulated threads. Messages are cloned as between real threads. The
 * number of workers, all delays and all crashes are drawn from the seed.
 */
import type { Clock } from '../../../src/platform/clock.ts';
import type { AnyTask, Task, TaskHost, TaskOptions } from '../../../src/platform/compute.ts';
import { type RunnerRequest, type RunnerResponse, TaskRunner } from '../../../src/platform/task-runner.ts';
import { type WorkerHandle, type WorkerListener, WorkerPool } from '../../../src/platform/worker-pool.ts';
import { CorruptionError, UnsupportedFormatError } from '../../../src/store/storage-errors.ts';
import { simCodec } from './codec.ts';
import { SimExecutor } from './executor.ts';
import type { SimProcess } from './process.ts';
import type { SimRandom } from './random.ts';

const maxMessageDelayMs = 0.2;
const maxQuantaBeforeCrash = 4;

class SimThreads {
  /** Decides whether an attempt to run a task crashes its worker, unless it finishes first. */
  shouldCrash: (task: { readonly name: string; readonly hasCrashed: boolean }) => boolean = () => false;
  /** Whether a crash precedes the task's first step, so that the task cannot finish first. */
  crashesAtOnce = false;
  /** The codec of the workers that start from now on. */
  codec = simCodec;
  onCrash = (): void => undefined;
  readonly runners = new Set<TaskRunner>();
  readonly tasks = new Map<string, AnyTask>();
  readonly #crashedTaskIds = new Set<number>();
  readonly #process: SimProcess;
  readonly #clock: Clock;
  readonly #random: SimRandom;

  constructor(process: SimProcess, clock: Clock, random: SimRandom) {
    this.#process = process;
    this.#clock = clock;
    this.#random = random;
  }

  start({ onMessage, onCrash }: WorkerListener): WorkerHandle {
    const quantaUntilCrash = new Map<number, number>();
    const terminate = async (): Promise<void> => {
      runner.stop();
      this.runners.delete(runner);
    };
    const respond = this.#createChannel<RunnerResponse>(onMessage);
    const runner = new TaskRunner({
      clock: this.#clock,
      codec: this.codec,
      executor: new SimExecutor(this.#process, this.#random),
      findTask: (name) => this.tasks.get(name),
      send: respond,
      onQuantumStart: (id) => {
        const remaining = quantaUntilCrash.get(id);
        if (remaining !== undefined) quantaUntilCrash.set(id, remaining - 1);
        if (remaining !== 0 || !this.runners.has(runner)) return;
        this.#crashedTaskIds.add(id);
        this.onCrash();
        onCrash(new Error('simulated crash'), id);
      },
    });
    this.runners.add(runner);
    respond({ kind: 'ready' });
    const send = this.#createChannel<RunnerRequest>((request) => {
      if (!this.runners.has(runner)) return;
      const hasCrashed = this.#crashedTaskIds.has(request.id);
      if (request.kind === 'run' && this.shouldCrash({ name: request.name, hasCrashed }))
        quantaUntilCrash.set(request.id, this.crashesAtOnce ? 0 : this.#random.below(maxQuantaBeforeCrash));
      runner.receive(request);
    });
    return { send, terminate };
  }

  /** Messages arrive in order. */
  #createChannel<Message>(deliver: (message: Message) => void): (message: Message) => void {
    const queue: Message[] = [];
    return (message) => {
      queue.push(structuredClone(message));
      this.#process.after(this.#random.between(0, maxMessageDelayMs), () => deliver(queue.shift() as Message));
    };
  }
}

export class SimCompute extends WorkerPool {
  readonly threads: SimThreads;

  constructor(
    process: SimProcess,
    clock: Clock,
    random: SimRandom,
    { workerCount = 1 + random.below(3), inlineBudgetMs = 0, warmUpMs = 0 } = {},
  ) {
    const threads = new SimThreads(process, clock, random);
    super({
      clock,
      codec: simCodec,
      executor: new SimExecutor(process, random),
      workerCount,
      inlineBudgetMs,
      warmUpMs,
      findTask: (name) => threads.tasks.get(name),
      startWorker: (listener) => threads.start(listener),
      errorClasses: { CorruptionError, UnsupportedFormatError },
    });
    this.threads = threads;
  }

  /** Registers tasks on first use, so that a test loads only the ones that it runs. */
  override run<Input, Output, Host extends TaskHost>(
    task: Task<Input, Output, Host>,
    input: Input,
    options?: TaskOptions<Host>,
  ): Promise<Output> {
    this.threads.tasks.set(task.name, task);
    return super.run(task, input, options);
  }
}
