/**
 * One run of a node's process, from boot to crash. Every input to the node (timers, I/O completions, received bytes)
 * passes through `whenRunning`, so a paused process observes nothing until it resumes, and a dead one nothing at all.
 */
import type { SimScheduler } from './scheduler.ts';

export class SimProcess {
  readonly scheduler: SimScheduler;
  /** Virtual time of the boot. */
  readonly bootMs: number;
  /** Incremented on every input to the process. If it is unchanged, so is the node's state. */
  activityCount = 0;
  #alive = true;
  #paused = false;
  #runningSinceMs: number;
  #deferred: (() => void)[] = [];
  #pendingCrash: {
    remaining: number;
    readonly crash: (location: string) => void;
    readonly locations: RegExp | null;
  } | null = null;
  #draining = false;

  constructor(scheduler: SimScheduler) {
    this.scheduler = scheduler;
    this.bootMs = scheduler.nowMs;
    this.#runningSinceMs = this.bootMs;
  }

  get alive(): boolean {
    return this.#alive;
  }

  get paused(): boolean {
    return this.#paused;
  }

  /** Returns whether the process has run without interruption since `sinceMs`. */
  hasRunSince(sinceMs: number): boolean {
    return this.#alive && !this.#paused && this.#runningSinceMs <= sinceMs;
  }

  /** Runs `action` now or, if the process is paused, in order after it resumes. Drops it if the process dies first. */
  whenRunning(action: () => void): void {
    if (!this.#alive) return;
    if (this.#paused || this.#deferred.length > 0) {
      this.#deferred.push(action);
      return;
    }
    this.activityCount += 1;
    action();
  }

  /**
   * Marks a point just before or after a side effect (a write, a message or an applied entry) where the simulator can
   * crash the process. The calling code continues after such a crash, but its effects are discarded.
   */
  crashPoint(location: string): void {
    const pending = this.#pendingCrash;
    if (pending === null || !this.#alive || pending.locations?.test(location) === false) return;
    pending.remaining -= 1;
    if (pending.remaining > 0) return;
    this.#pendingCrash = null;
    pending.crash(location);
  }

  /** Calls `crash` at the `count`th crash point from now. If `locations` is given, only matching points count. */
  armCrashPoint(count: number, crash: (location: string) => void, locations: RegExp | null = null): void {
    this.#pendingCrash = { remaining: count, crash, locations };
  }

  /** Schedules `action` through `whenRunning`. Returns a function that cancels it. */
  after(delayMs: number, action: () => void): () => void {
    let isCanceled = false;
    const cancelEvent = this.scheduler.after(delayMs, () =>
      this.whenRunning(() => {
        if (!isCanceled) action();
      }),
    );
    return () => {
      isCanceled = true;
      cancelEvent();
    };
  }

  /** Simulates SIGSTOP, or a blocked event loop. */
  pause(): void {
    this.activityCount += 1;
    this.#paused = true;
  }

  /** Simulates SIGCONT. Deferred actions run first, each as a separate event. */
  resume(): void {
    this.activityCount += 1;
    this.#paused = false;
    this.#runningSinceMs = this.scheduler.nowMs;
    if (!this.#draining) this.#drain();
  }

  pauseFor(durationMs: number): void {
    this.pause();
    this.scheduler.after(durationMs, () => this.resume());
  }

  /** Kills the process. Deferred actions are dropped, and its promises never settle. */
  kill(): void {
    this.#alive = false;
    this.#deferred = [];
  }

  #drain(): void {
    this.#draining = this.#deferred.length > 0;
    if (!this.#draining) return;
    this.scheduler.after(0, () => {
      if (this.#paused) {
        this.#draining = false;
        return;
      }
      this.activityCount += 1;
      const action = this.#deferred[0];
      // Dequeue the action only after it has run, so that actions added meanwhile queue behind it.
      action?.();
      this.#deferred.shift();
      this.#drain();
    });
  }
}
