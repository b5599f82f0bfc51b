/**
 * Runs a long computation in the time that a node does not need for other work (rule F4 in docs/protocol.md). The job
 * runs in short quanta. The time that the event loop then spends on other work is a measure of the load, and the job
 * sleeps for a multiple of it. An idle node therefore runs the job at full speed, and a saturated one hardly at all.
 *
 * The event loop does not show the load of other processes, such as other nodes on the same machine. While entries are
 * being written, the job therefore also yields if the process has to wait for a CPU. That is the only reason to delay
 * a task, which runs on a worker.
 */
import type { Task } from '../../platform/compute.ts';
import { runQuantum } from '../../platform/executor.ts';
import type { Platform } from '../../platform/platform.ts';
import { sleep, Sleeper } from '../../platform/timers.ts';

export interface BackgroundRunnerOptions {
  readonly platform: Pick<Platform, 'clock' | 'executor' | 'compute' | 'eventLoopMeter'>;
  readonly getLastLogIndex: () => number;
  /** Whether to leave the CPUs to other processes while entries are being written. */
  readonly isCpuContended: () => boolean;
  /** Whether writes are queued, in which case the job sleeps for `maxDelayMs` after each quantum. */
  readonly isBusy?: () => boolean;
  /** Whether other work is waiting for the job, in which case it does not sleep. */
  readonly isUrgent: () => boolean;
}

/** The job was abandoned because its runner has stopped. */
export class StoppedError extends Error {
  override readonly name = 'StoppedError';
}

const quantumMs = 1;
/** The event loop counts as idle if other work takes no longer than this between two quanta. */
const maxIdleTurnMs = 0.25;
const delayFactor = 4;
const maxDelayMs = 100;
/** While the CPUs are contended, a task waits this many times as long as the previous one took. */
const taskDelayFactor = 20;
const maxTaskDelayMs = 5_000;
/** Once the log has not grown for this long, the job no longer yields to other processes. */
const writesIdleAfterMs = 250;

export class BackgroundRunner {
  readonly #options: BackgroundRunnerOptions;
  readonly #sleeper: Sleeper;
  #lastWrite: { readonly index: number; readonly atMs: number } | null = null;
  #nextTaskAtMs = -Infinity;
  #isStopped = false;

  constructor(options: BackgroundRunnerOptions) {
    this.#options = options;
    this.#sleeper = new Sleeper(options.platform.clock);
  }

  /** Calls must not overlap. Rejects with `StoppedError` after `stop`. */
  async run<Result>(job: Iterator<void, Result, void>): Promise<Result> {
    const { platform, isBusy, isUrgent } = this.#options;
    const { clock, executor } = platform;
    for (;;) {
      if (this.#isStopped) throw new StoppedError('the node is stopping');
      const startMs = clock.monotonicMs();
      const { step, runTimeMs } = await executor.run(runQuantum(job, clock, quantumMs), { sliceMs: quantumMs });
      platform.eventLoopMeter?.exclude(runTimeMs);
      if (step.done === true) return step.value;
      const otherWorkMs = clock.monotonicMs() - startMs - runTimeMs;
      if (isUrgent() || this.#isStopped) continue;
      if (isBusy?.() === true || this.#competesWithWrites()) await this.#sleeper.sleep(maxDelayMs);
      else if (otherWorkMs > maxIdleTurnMs) await this.#sleeper.sleep(Math.min(maxDelayMs, delayFactor * otherWorkMs));
    }
  }

  /** Read this before the input of a task, and pass it to `runTask`. */
  get generation(): number {
    return this.#options.platform.compute.generation;
  }

  /** Calls may overlap. Rejects like `Compute.run`, or with `StoppedError` after `stop`. */
  async runTask<Input, Output>(task: Task<Input, Output>, input: Input, generation: number): Promise<Output> {
    const { platform, isUrgent } = this.#options;
    const { clock, compute } = platform;
    while (!this.#isStopped && !isUrgent() && this.#competesWithWrites() && clock.monotonicMs() < this.#nextTaskAtMs)
      await sleep(clock, maxDelayMs);
    if (this.#isStopped) throw new StoppedError('the node is stopping');
    const startMs = clock.monotonicMs();
    const output = await compute.run(task, input, { generation });
    const endMs = clock.monotonicMs();
    this.#nextTaskAtMs = endMs + Math.min(maxTaskDelayMs, taskDelayFactor * (endMs - startMs));
    return output;
  }

  #competesWithWrites(): boolean {
    const { platform, getLastLogIndex, isCpuContended } = this.#options;
    const [index, nowMs] = [getLastLogIndex(), platform.clock.monotonicMs()];
    if (index !== this.#lastWrite?.index) this.#lastWrite = { index, atMs: nowMs };
    return nowMs - this.#lastWrite.atMs < writesIdleAfterMs && isCpuContended();
  }

  /** Ends the current delay. Call it when the job becomes urgent. */
  wake(): void {
    this.#sleeper.wake();
  }

  stop(): void {
    this.#isStopped = true;
    this.#sleeper.wake();
  }
}
