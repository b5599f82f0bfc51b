/**
 * Detects work that is pending but makes no progress (rule G7 in docs/protocol.md). Heartbeats cannot show this: they
 * continue while a disk is frozen, or while a link loses all large packets. Slow progress is not a stall.
 */
import { limits } from '../common/limits.ts';
import type { Logger } from '../common/logger.ts';
import type { Clock } from '../platform/clock.ts';

export type StallKind = 'sync' | 'apply' | 'receive' | 'send';

export interface StallWatch {
  readonly kind: StallKind;
  /** Returns null if nothing is pending, and otherwise a counter that increases with any progress. */
  readonly readProgress: () => number | null;
  /** Returns the problem and its remedy, for a stall of the given duration. */
  readonly describe: (duration: string) => string;
}

interface WatchState {
  readonly watch: StallWatch;
  progress: number | null;
  stalledMs: number;
}

/** A longer interval between polls means that this process was paused, which is not the fault of the watched work. */
const maxIntervalMs = 1_000;

export class StallMonitor {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #states: readonly WatchState[];
  #lastPollMs: number;
  #stalled: WatchState | null = null;

  /** If several watches are stalled, the first is reported, so causes must precede their effects. */
  constructor({ clock, logger }: { readonly clock: Clock; readonly logger: Logger }, watches: readonly StallWatch[]) {
    this.#clock = clock;
    this.#logger = logger;
    this.#states = watches.map((watch) => ({ watch, progress: null, stalledMs: 0 }));
    this.#lastPollMs = clock.monotonicMs();
  }

  /** The kind of work that has been stalled for `limits.stallMs`. Null if there is none. */
  get kind(): StallKind | null {
    return this.#stalled?.watch.kind ?? null;
  }

  /** Describes that stall. */
  get reason(): string | null {
    return this.#stalled?.watch.describe(`${Math.floor(this.#stalled.stalledMs / 1_000)} s`) ?? null;
  }

  /** For how long each kind of work has been pending without progress. */
  get stalledMsByKind(): Record<StallKind, number> {
    const result = { sync: 0, apply: 0, receive: 0, send: 0 };
    for (const { watch, stalledMs } of this.#states) result[watch.kind] = Math.max(result[watch.kind], stalledMs);
    return result;
  }

  /** Called several times per second. */
  poll(): void {
    const nowMs = this.#clock.monotonicMs();
    const elapsedMs = Math.min(nowMs - this.#lastPollMs, maxIntervalMs);
    this.#lastPollMs = nowMs;
    for (const state of this.#states) {
      const progress = state.watch.readProgress();
      const isStuck = progress !== null && state.progress !== null && progress <= state.progress;
      state.stalledMs = isStuck ? state.stalledMs + elapsedMs : 0;
      state.progress = progress;
    }
    const previous = this.#stalled;
    this.#stalled = this.#states.find(({ stalledMs }) => stalledMs >= limits.stallMs) ?? null;
    if (this.#stalled === previous) return;
    if (this.#stalled === null) this.#logger.info({ operation: previous?.watch.kind }, 'node is no longer stalled');
    else
      this.#logger.error(
        { operation: this.#stalled.watch.kind, reason: this.reason },
        'node is stalled, and is not ready until it makes progress',
      );
  }
}
