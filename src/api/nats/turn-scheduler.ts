/**
 * Time-slices publishing when several clusters are misconfigured with the same NATS subject. The clusters take turns,
 * and log a warning that explains the fix.
 *
 * Invariant: no cluster blocks another from publishing for longer than one turn.
 */
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';

/** The newest event on the subject, if it comes from another cluster. */
export interface ForeignEvent {
  readonly sequence: number;
  readonly cluster: string;
  /** Whether this cluster was restored or recovered from the other one, which has probably stopped. */
  readonly isAncestor: boolean;
}

export const turnDurationMs = 5_000;
/**
 * A cluster that publishes continuously pauses this long after each turn. Otherwise other clusters would always lose
 * the race.
 */
export const turnPauseMs = 200;

export class TurnScheduler {
  readonly #options: { readonly clock: Clock; readonly logger: Logger; readonly subject: string };
  /** The first foreign event seen since this cluster last published, and when. Null if there is none. */
  #currentWait: { readonly firstSequence: number; readonly sinceMs: number } | null = null;
  /** When the current period of uninterrupted publishing started. */
  #busySinceMs = -Infinity;
  lastPublishMs = -Infinity;
  readonly #warnedClusters = new Set<string>();

  constructor(options: { readonly clock: Clock; readonly logger: Logger; readonly subject: string }) {
    this.#options = options;
  }

  isOurTurn({ sequence, cluster, isAncestor }: ForeignEvent): boolean {
    const nowMs = this.#options.clock.monotonicMs();
    this.#currentWait ??= { firstSequence: sequence, sinceMs: nowMs };
    if (!isAncestor || this.#currentWait.firstSequence !== sequence) this.#warnOnce(cluster);
    return nowMs - this.#currentWait.sinceMs >= turnDurationMs;
  }

  recordPublish(): void {
    this.#currentWait = null;
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - this.lastPublishMs >= turnPauseMs) this.#busySinceMs = nowMs;
    this.lastPublishMs = nowMs;
  }

  get shouldPause(): boolean {
    return this.lastPublishMs - this.#busySinceMs >= turnDurationMs;
  }

  #warnOnce(cluster: string): void {
    const { logger, subject } = this.#options;
    if (this.#warnedClusters.has(cluster)) return;
    this.#warnedClusters.add(cluster);
    logger.warn(
      { cluster },
      `another cluster (${cluster}) has published to ${subject}. If it is still in use, events are delayed by a few seconds: give each cluster its own subject, for example --nats-subject quorate.events.NAME`,
    );
  }
}
