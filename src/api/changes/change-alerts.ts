/**
 * `--watch-changes`: looks once a minute for what changed, and tells each new line: as an event, as a metric, and to a webhook. All
 * nodes look, so that the next leader can go on at once. Only the leader tells.
 */
import { toError } from '../../common/errors.ts';
import type { DetectedChange } from '../../common/api-types.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Changes } from '../../service/changes/service.ts';
import type { ToldChanges } from '../../service/changes/told-changes.ts';
import type { Meters } from '../metrics/meters.ts';

export interface ChangeAlertsOptions {
  readonly changes: Pick<Changes, 'read'>;
  readonly told: Pick<ToldChanges, 'tell'>;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly meters: Pick<Meters, 'gauges' | 'counter'>;
  /** null: there is none. */
  readonly webhook: { readonly call: (body: string) => void } | null;
}

const everyMs = 60_000;
/** While the node still reads the last hours. */
const readingMs = 5_000;

export class ChangeAlerts {
  readonly #options: ChangeAlertsOptions;
  #now: readonly DetectedChange[] = [];
  #told = 0;
  #isClosed = false;
  #cancel: () => void;

  constructor(options: ChangeAlertsOptions) {
    this.#options = options;
    const { clock, meters } = options;
    const count = (kind: DetectedChange['kind']): number =>
      this.#now.filter((change) => change.kind === kind && change.untilMs === null).length;
    meters.gauges(
      'kind',
      'quorate_changes',
      'Changes that go on, as the first page of the web UI shows them: calls that fail, that are slow, or that are made more often.',
      () => ({ failed: count('failed'), slow: count('slow'), calls: count('calls') }),
    );
    meters.counter(
      'quorate_changes_told_total',
      'Changes that this node has told since its start. Only the leader tells them.',
      () => this.#told,
    );
    this.#cancel = clock.after(readingMs, () => void this.#look());
  }

  close(): void {
    this.#cancel();
    this.#isClosed = true;
  }

  async #look(): Promise<void> {
    const { changes, clock, logger } = this.#options;
    let nextMs = readingMs;
    try {
      const answer = await changes.read(null);
      if (!answer.isReading && !this.#isClosed) {
        nextMs = everyMs;
        this.#now = answer.changes;
        await this.#tell(answer.changes);
      }
    } catch (error) {
      // The node has no log yet, or stops, or reaches no majority.
      logger.debug({ error: toError(error).message }, 'this node could not look for changes, or tell them');
    }
    if (!this.#isClosed) this.#cancel = clock.after(nextMs, () => void this.#look());
  }

  async #tell(found: readonly DetectedChange[]): Promise<void> {
    const { told, webhook } = this.#options;
    for await (const { json } of told.tell(found)) {
      this.#told += 1;
      webhook?.call(json);
    }
  }
}
