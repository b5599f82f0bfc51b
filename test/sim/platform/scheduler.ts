/**
 * A discrete-event scheduler with virtual time: a min-heap of events ordered by (time, sequence). One event runs at a
 * time, and all microtasks that it triggers are drained before the next. It never reads a real clock, so the same
 * events always run in the same order.
 */

interface ScheduledEvent {
  readonly timeMs: number;
  readonly sequence: number;
  /** Null once the event has been canceled or has run. */
  fire: (() => void) | null;
}

export interface RunOptions {
  /**
   * Runs the events up to this time, and then advances the clock to it. By default, runs until no event is left.
   */
  readonly untilMs?: number;
  /**
   * Called after each event, once its microtasks are drained; invariants are checked here. Returning true stops the
   * run.
   */
  readonly afterEvent?: () => boolean | void;
}

/**
 * After this many events, the scheduler yields so that real I/O, real timers and unhandled-rejection reports can run.
 */
const eventsPerTurn = 4096;

/**
 * Resolves once all queued microtasks, and all that they queue, have run. Node drains the microtask queue before it
 * runs the next tick callback, so one tick is a full drain, at a fifth of the cost of setImmediate.
 */
async function drainMicrotasks(): Promise<void> {
  // Enter a microtask first: a tick scheduled from within another tick would run before the microtasks.
  await Promise.resolve();
  return new Promise((resolve) => process.nextTick(resolve));
}

const resolved = Promise.resolve();

export class SimScheduler {
  #nowMs = 0;
  #sequence = 0;
  #eventCount = 0;
  #heap: ScheduledEvent[] = [];
  #canceledCount = 0;
  #running = false;

  /** Virtual milliseconds since the start of the run, with a fractional part. */
  get nowMs(): number {
    return this.#nowMs;
  }

  /** Number of events that have run. */
  get eventCount(): number {
    return this.#eventCount;
  }

  /** Number of events that are scheduled and not canceled. */
  get pendingCount(): number {
    return this.#heap.length - this.#canceledCount;
  }

  /** Schedules `fire` as a separate event, `delayMs` from now. Returns a function that cancels it. */
  after(delayMs: number, fire: () => void): () => void {
    return this.at(this.#nowMs + delayMs, fire);
  }

  /** Schedules `fire` at `timeMs`, or at the current time if that has passed. */
  at(timeMs: number, fire: () => void): () => void {
    if (Number.isNaN(timeMs)) throw new RangeError('an event needs a time');
    const event: ScheduledEvent = { timeMs: Math.max(timeMs, this.#nowMs), sequence: this.#sequence++, fire };
    this.#push(event);
    return () => {
      if (event.fire === null) return;
      event.fire = null;
      this.#canceledCount++;
      if (this.#canceledCount > 64 && this.#canceledCount * 2 > this.#heap.length) this.#removeCanceled();
    };
  }

  /** Runs one event and drains its microtasks. Returns false if there is no event. */
  async step(): Promise<boolean> {
    const event = this.#popNext();
    if (event === undefined) return false;
    this.#fire(event);
    await drainMicrotasks();
    return true;
  }

  /** Runs events in order. Rejects if an event or `afterEvent` throws. */
  async run(options: RunOptions = {}): Promise<void> {
    if (this.#running) throw new Error('the scheduler is already running');
    this.#running = true;
    try {
      await new Promise<void>((resolve, reject) => this.#loop(options, resolve, reject));
    } finally {
      this.#running = false;
    }
  }

  /** Drains microtasks like `drainMicrotasks`, but with callbacks: three promises per event are a measurable cost. */
  #loop(
    { untilMs: deadlineMs = Infinity, afterEvent }: RunOptions,
    resolve: () => void,
    reject: (error: unknown) => void,
  ): void {
    let fired = 0;
    const stepOnNextTick = (): void => process.nextTick(step);
    const step = (): void => {
      try {
        if (fired > 0 && afterEvent?.() === true) return resolve();
        const event = this.#popNext(deadlineMs);
        if (event === undefined) {
          if (deadlineMs !== Infinity) this.#nowMs = Math.max(this.#nowMs, deadlineMs);
          return resolve();
        }
        this.#fire(event);
        fired += 1;
        if (fired % eventsPerTurn === 0) setImmediate(step);
        else void resolved.then(stepOnNextTick);
      } catch (error) {
        reject(error);
      }
    };
    void resolved.then(stepOnNextTick);
  }

  /**
   * Runs events until `promise` settles, and returns its result. Rejects if the events run out first, or if
   * `shouldStop`, which is called after each event, returns true.
   */
  async complete<Result>(promise: Promise<Result>, shouldStop: () => boolean = () => false): Promise<Result> {
    let isSettled = false;
    const onSettled = (): void => {
      isSettled = true;
    };
    promise.then(onSettled, onSettled);
    await drainMicrotasks();
    if (!isSettled) await this.run({ afterEvent: () => isSettled || shouldStop() });
    if (!isSettled)
      throw new Error(`the scheduler stopped or ran out of events at ${this.#nowMs} ms with the promise still pending`);
    return promise;
  }

  #fire(event: ScheduledEvent): void {
    const { fire } = event;
    if (fire === null) throw new Error('a cancelled event must not run');
    this.#nowMs = event.timeMs;
    this.#eventCount++;
    event.fire = null;
    fire();
  }

  /** Removes and returns the earliest live event, unless it is later than `deadlineMs`. */
  #popNext(deadlineMs = Infinity): ScheduledEvent | undefined {
    for (let top = this.#heap[0]; top !== undefined; top = this.#heap[0]) {
      if (top.fire === null) {
        this.#pop();
        this.#canceledCount--;
        continue;
      }
      return top.timeMs > deadlineMs ? undefined : this.#pop();
    }
    return undefined;
  }

  #removeCanceled(): void {
    this.#heap = this.#heap.filter((event) => event.fire !== null).sort((a, b) => (isEarlier(a, b) ? -1 : 1));
    this.#canceledCount = 0;
  }

  #push(event: ScheduledEvent): void {
    const heap = this.#heap;
    let index = heap.length;
    while (index > 0) {
      const parentIndex = (index - 1) >> 1;
      const parent = heap[parentIndex];
      if (parent === undefined || isEarlier(parent, event)) break;
      heap[index] = parent;
      index = parentIndex;
    }
    heap[index] = event;
  }

  #pop(): ScheduledEvent | undefined {
    const heap = this.#heap;
    const top = heap[0];
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return top;
    let index = 0;
    for (;;) {
      const leftIndex = 2 * index + 1;
      const left = heap[leftIndex];
      if (left === undefined) break;
      const right = heap[leftIndex + 1];
      const child = right !== undefined && isEarlier(right, left) ? right : left;
      if (isEarlier(last, child)) break;
      heap[index] = child;
      index = child === left ? leftIndex : leftIndex + 1;
    }
    heap[index] = last;
    return top;
  }
}

function isEarlier(a: ScheduledEvent, b: ScheduledEvent): boolean {
  return a.timeMs < b.timeMs || (a.timeMs === b.timeMs && a.sequence < b.sequence);
}
