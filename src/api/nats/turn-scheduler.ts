/**
 * Time-slices publishing when several clusters are misconfigured with the same NATS subject. The clusters take turns,
 * and log a warning that explains the fix.
 *
 * Invariant: no cluster blocks another from publishing for longer than one turn.
 *
 * A cluster that runs version 0.3.0 does not take turns: it republishes its whole log after each event of another
 * cluster. This cluster therefore publishes only after such a cluster has been silent for a while, and the required
 * silence doubles with each conflict.
 */
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';

/** The newest event on the subject, if it comes from another cluster. */
export interface ForeignEvent {
  readonly sequence: number;
  readonly cluster: string;
  /** Whether its cluster runs version 0.3.0. */
  readonly isLegacy: boolean;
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
  /** The foreign events seen since this cluster last published, and when its wait began. Null if there are none. */
  #currentWait: { readonly firstSequence: number; lastSequence: number; sinceMs: number } | null = null;
  #legacySilenceMs = turnDurationMs / 2;
  /** When the current period of uninterrupted publishing started. */
  #busySinceMs = -Infinity;
  lastPublishMs = -Infinity;
  readonly #warnedClusters = new Set<string>();

  constructor(options: { readonly clock: Clock; readonly logger: Logger; readonly subject: string }) {
    this.#options = options;
  }

  isOurTurn({ sequence, cluster, isLegacy, isAncestor }: ForeignEvent): boolean {
    const nowMs = this.#options.clock.monotonicMs();
    if (this.#currentWait === null) {
      this.#currentWait = { firstSequence: sequence, lastSequence: sequence, sinceMs: nowMs };
      if (isLegacy) this.#legacySilenceMs *= 2;
    }
    if (isLegacy && this.#currentWait.lastSequence !== sequence) this.#currentWait.sinceMs = nowMs;
    this.#currentWait.lastSequence = sequence;
    if (!isAncestor || this.#currentWait.firstSequence !== sequence) this.#warnOnce(cluster, isLegacy);
    return nowMs - this.#currentWait.sinceMs >= (isLegacy ? this.#legacySilenceMs : turnDurationMs);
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

  #warnOnce(cluster: string, isLegacy: boolean): void {
    const { logger, subject } = this.#options;
    if (this.#warnedClusters.has(cluster)) return;
    this.#warnedClusters.add(cluster);
    const effect = isLegacy
      ? 'this cluster publishes only while that one is idle'
      : 'events are delayed by a few seconds';
    logger.warn(
      { cluster },
      `another cluster (${cluster}) has published to ${subject}. If it is still in use, ${effect}: give each cluster its own subject, for example --nats-subject quorate.events.NAME`,
    );
  }
}
