/**
 * Keeps searches out of the way of exports and lookups (rule F4). While a node has much other work, all its searches together
 * may work a twelfth of the time. What they leave unused they may catch up on, up to a limit, so the usual search, now and then,
 * has half of the time. Beside a few exports a second, searches have a third of it. An export takes many turns of the event loop,
 * so it is not enough to end each turn soon.
 */
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Executor } from '../../platform/executor.ts';

export interface SearchPaceOptions {
  readonly clock: Clock;
  readonly executor: Executor;
  /** A number that changes whenever the node has done anything but search. */
  readonly otherWork: () => number;
}

/** Work without a look at the rest of the node. */
const quantumMs = 1;
/** The share of the time that searches have on a busy node. */
const share = 0.08;
/**
 * The longest rest. Slices are measured by the clock, and on a machine with too much to do a slice of 1 ms can take 50. Searches
 * would pay for what other programs did, and never end.
 */
const restMsMax = 100;
/** After each `quantumMs`, beside little other work. */
const littleRestMs = 2;
/** For so long after other work, more of it is expected. */
const busyMs = 250;
/** Other work is counted anew after this time. */
const countedMs = 500;
/** As much other work in this time is little: 20 exports or lookups a second. */
const littleWork = 10;

export class QueryThrottle {
  readonly #options: SearchPaceOptions;
  /** How long searches may work at once; negative: they have to rest. */
  #creditMs: number = limits.searchFreeMs;
  #creditAtMs = 0;
  #seen = { work: 0, atMs: -Infinity };
  /** When the count of other work began, and how much there was in the time before. */
  #count = { work: 0, atMs: -Infinity, before: 0 };

  constructor(options: SearchPaceOptions) {
    this.#options = options;
  }

  /** Runs a job of a search. */
  async run<Result>(job: Iterator<void, Result, void>): Promise<Result> {
    const { clock, executor } = this.#options;
    for (;;) {
      const { step, workedMs } = await executor.run(until(job, clock), { sliceMs: quantumMs });
      this.#spend(workedMs);
      if (step.done === true) return step.value;
      const load = this.#load;
      // Half of the time is left to others even while there is credit.
      if (load === 'much') await this.#rest(Math.max(quantumMs, -this.#creditMs / share));
      else {
        // Nobody else needed the time that searches took.
        this.#creditMs = Math.max(0, this.#creditMs);
        if (load === 'little') await this.#rest(littleRestMs);
      }
    }
  }

  #spend(workedMs: number): void {
    const nowMs = this.#options.clock.monotonicMs();
    const earnedMs = (nowMs - this.#creditAtMs) * share;
    const creditMs = Math.min(limits.searchFreeMs, this.#creditMs + earnedMs) - workedMs;
    this.#creditMs = Math.max(creditMs, -restMsMax * share);
    this.#creditAtMs = nowMs;
  }

  /** How much other work there is. */
  get #load(): 'none' | 'little' | 'much' {
    const nowMs = this.#options.clock.monotonicMs();
    const work = this.#options.otherWork();
    if (work !== this.#seen.work) this.#seen = { work, atMs: nowMs };
    const tookMs = nowMs - this.#count.atMs;
    if (tookMs >= countedMs)
      this.#count = { work, atMs: nowMs, before: ((work - this.#count.work) * countedMs) / tookMs };
    if (nowMs - this.#seen.atMs >= busyMs) return 'none';
    return Math.max(work - this.#count.work, this.#count.before) > littleWork ? 'much' : 'little';
  }

  #rest(restMs: number): Promise<void> {
    return new Promise((resolve) => this.#options.clock.after(restMs, resolve));
  }
}

/** A job that runs `job` until it has worked for `quantumMs`. */
function* until<Result>(
  job: Iterator<void, Result, void>,
  clock: Pick<Clock, 'monotonicMs'>,
): Generator<void, { readonly step: IteratorResult<void, Result>; readonly workedMs: number }, void> {
  let workedMs = 0;
  for (;;) {
    const beginMs = clock.monotonicMs();
    const step = job.next();
    workedMs += clock.monotonicMs() - beginMs;
    if (step.done === true || workedMs >= quantumMs) return { step, workedMs };
    yield;
  }
}
