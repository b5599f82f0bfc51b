/**
 * `--watch-changes`: polls for detected changes once a minute, and publishes each new one as an event, a metric and a
 * webhook call. Every node polls, so that a new leader can continue immediately, but only the leader publishes.
 */
import { toError } from '../../common/errors.ts';
import type { ChangesResponse, DetectedChange } from '../../common/api-types.ts';
import type { Logger } from '../../common/logger.ts';
import { nsPerMs } from '../../common/units.ts';
import type { Clock } from '../../platform/clock.ts';
import type { ChangeService } from '../../service/changes/change-service.ts';
import type { ChangePublisher, PublishedChange } from '../../service/changes/change-publisher.ts';
import { selectNewChanges } from '../../service/changes/same-change.ts';
import type { ServerMetrics } from '../metrics/server-metrics.ts';

export interface ChangeNotifierOptions {
  readonly changes: Pick<ChangeService, 'read'>;
  readonly publisher: Pick<ChangePublisher, 'publish'>;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Pick<ServerMetrics, 'registerLabeledGauge' | 'registerCounter'>;
  /** Null if no webhook is configured. */
  readonly webhook: { readonly send: (event: PublishedChange) => void } | null;
}

const pollIntervalMs = 60_000;
/** The poll interval while change detection is still catching up on the last few hours. */
const warmUpPollIntervalMs = 5_000;

export class ChangeNotifier {
  readonly #options: ChangeNotifierOptions;
  #currentChanges: readonly DetectedChange[] = [];
  #publishedCount = 0;
  #isClosed = false;
  #cancelTimer: () => void;

  constructor(options: ChangeNotifierOptions) {
    this.#options = options;
    const { clock, metrics } = options;
    const countOngoing = (kind: DetectedChange['kind']): number =>
      this.#currentChanges.filter((change) => change.kind === kind && change.untilMs === null).length;
    metrics.registerLabeledGauge(
      'kind',
      'quorate_changes',
      'Ongoing changes in error rate, latency or calls per request, as shown on the home page of the web UI.',
      () => ({ failed: countOngoing('failed'), slow: countOngoing('slow'), calls: countOngoing('calls') }),
    );
    metrics.registerCounter(
      'quorate_changes_told_total',
      'Change events published by this node. Only the leader publishes them.',
      () => this.#publishedCount,
    );
    this.#cancelTimer = clock.after(warmUpPollIntervalMs, () => void this.#poll());
  }

  close(): void {
    this.#cancelTimer();
    this.#isClosed = true;
  }

  async #poll(): Promise<void> {
    const { changes, clock, logger } = this.#options;
    let delayMs = warmUpPollIntervalMs;
    try {
      const result = await changes.read(null);
      const { isReading: isCatchingUp } = result;
      if (!isCatchingUp && !this.#isClosed) {
        delayMs = pollIntervalMs;
        this.#currentChanges = [...result.changes, ...findUnverifiedChanges(this.#currentChanges, result)];
        await this.#publish(result.changes);
      }
    } catch (error) {
      // The node has no log yet, is shutting down, or cannot reach a quorum.
      logger.debug({ error: toError(error).message }, 'failed to detect or publish changes');
    }
    if (!this.#isClosed) this.#cancelTimer = clock.after(delayMs, () => void this.#poll());
  }

  async #publish(changes: readonly DetectedChange[]): Promise<void> {
    const { publisher, webhook } = this.#options;
    for await (const event of publisher.publish(changes)) {
      this.#publishedCount += 1;
      webhook?.send(event);
    }
  }
}

/**
 * Returns the earlier changes that may be missing from `result` only because counting failed. They stay in the metric,
 * so that an overloaded node does not resolve an alert during an incident, until they leave the analyzed time range.
 */
function findUnverifiedChanges(
  previousChanges: readonly DetectedChange[],
  { changes, looked: analyzedRange, unconfirmed = 0 }: ChangesResponse,
): DetectedChange[] {
  if (unconfirmed === 0 || analyzedRange === null) return [];
  return selectNewChanges(previousChanges, changes).filter(
    ({ time }) => BigInt(time.to) / nsPerMs >= analyzedRange.fromMs,
  );
}
