/**
 * Clusters that share a subject by mistake take turns, and the log says how to end that. So must always hold:
 *
 *   no cluster keeps another one from publishing for longer than a turn
 *
 * Version 0.3.0 takes no turns: it publishes its whole log again after each event of another cluster. So it is never interrupted,
 * and each time it has to be silent for longer.
 */
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';

/** The newest event on the subject, which is of another cluster. */
export interface OtherEvent {
  readonly sequence: number;
  readonly cluster: string;
  /** Its cluster has version 0.3.0. */
  readonly isOld: boolean;
  /** This cluster continues the other one, which has probably ended. */
  readonly isAncestor: boolean;
}

export const turnMs = 5_000;
/** A cluster that publishes without end leaves this gap after a turn. Without it, another one would always come too late. */
export const gapMs = 200;

export class Turns {
  readonly #options: { readonly clock: Clock; readonly logger: Logger; readonly subject: string };
  #waiting: { readonly first: number; last: number; sinceMs: number } | null = null;
  #silenceOfOldMs = turnMs / 2;
  /** Since then it has published without a gap. */
  #busySinceMs = -Infinity;
  /** When it published last. */
  tookMs = -Infinity;
  readonly #told = new Set<string>();

  constructor(options: { readonly clock: Clock; readonly logger: Logger; readonly subject: string }) {
    this.#options = options;
  }

  isOurs({ sequence, cluster, isOld, isAncestor }: OtherEvent): boolean {
    const nowMs = this.#options.clock.monotonicMs();
    if (this.#waiting === null) {
      this.#waiting = { first: sequence, last: sequence, sinceMs: nowMs };
      if (isOld) this.#silenceOfOldMs *= 2;
    }
    if (isOld && this.#waiting.last !== sequence) this.#waiting.sinceMs = nowMs;
    this.#waiting.last = sequence;
    if (!isAncestor || this.#waiting.first !== sequence) this.#tell(cluster, isOld);
    return nowMs - this.#waiting.sinceMs >= (isOld ? this.#silenceOfOldMs : turnMs);
  }

  /** This cluster has published an event. */
  took(): void {
    this.#waiting = null;
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - this.tookMs >= gapMs) this.#busySinceMs = nowMs;
    this.tookMs = nowMs;
  }

  get needsGap(): boolean {
    return this.tookMs - this.#busySinceMs >= turnMs;
  }

  #tell(cluster: string, isOld: boolean): void {
    const { logger, subject } = this.#options;
    if (this.#told.has(cluster)) return;
    this.#told.add(cluster);
    const effect = isOld ? 'this one publishes only while that one is silent' : 'events come some seconds late';
    logger.warn(
      { cluster },
      `another cluster (${cluster}) has published to ${subject}. If it is still in use, ${effect}: give each cluster a subject of its own, for example --nats-subject quorate.events.NAME`,
    );
  }
}
