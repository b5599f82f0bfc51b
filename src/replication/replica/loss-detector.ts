/**
 * Decides whether a block that was sent to the leader must be sent again (rule C11 in docs/protocol.md). A block is lost
 * if its connection closed. A leader can also drop a block that it has received, without replying. That is the case if
 * the block has not appeared although this node has applied all that the leader's log held some time after the
 * delivery. A slow link in either direction therefore never looks like a loss.
 */
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { Delivery } from '../transport/delivery.ts';

/** How far this node's log is behind the leader's. */
export interface LogProgress {
  readonly applied: LogIndex;
  /** The end of the leader's log, as of its last report. */
  readonly leaderLast: LogIndex;
}

export interface LossDetectorOptions {
  readonly clock: Clock;
  readonly getLogProgress: () => LogProgress;
}

const maxBackoffDoublings = 3;

/** Watches one transmission of a block. */
export class LossDetector {
  readonly delivery: Delivery;
  readonly #options: LossDetectorOptions;
  /** When the block was sent, or was last seen in transit. */
  #inTransitAtMs: number;
  /** The index by which the block is in the log unless the leader dropped it. Null until the timeout has passed. */
  #dueIndex: LogIndex | null = null;

  constructor(delivery: Delivery, options: LossDetectorOptions) {
    this.delivery = delivery;
    this.#options = options;
    this.#inTransitAtMs = options.clock.monotonicMs();
  }

  /** Call this periodically until the block is applied. The timeout doubles with each of the `earlierDrops`. */
  isLost(earlierDrops: number): boolean {
    const { state } = this.delivery;
    if (state === 'lost') return true;
    const nowMs = this.#options.clock.monotonicMs();
    if (state === 'in-transit') this.#inTransitAtMs = nowMs;
    const timeoutMs = limits.forwardRetryMs * 2 ** Math.min(earlierDrops, maxBackoffDoublings);
    if (nowMs - this.#inTransitAtMs < timeoutMs) return false;
    const { applied, leaderLast } = this.#options.getLogProgress();
    this.#dueIndex ??= leaderLast;
    return applied >= this.#dueIndex;
  }
}
