/**
 * Detects that ingest is idle: for `idleAfterMs`, no block has been applied, and the packer has added nothing to the end
 * of its catalog. Other entries do not count, because retention and the archive keep writing them on an idle node.
 */
import type { Clock } from '../../platform/clock.ts';
import type { Entry, LogIndex } from '../../raft/types.ts';
import type { PackCatalog } from '../../store/packs/pack-catalog.ts';
import type { LogConsumer } from '../replica/log-consumer.ts';

export interface IngestMonitorOptions {
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly catalog: Pick<PackCatalog, 'last'>;
  readonly idleAfterMs: number;
}

export class IngestMonitor implements LogConsumer {
  readonly name = 'ingest monitor';
  readonly applied = null;
  readonly #options: IngestMonitorOptions;
  #lastPackedIndex: LogIndex;
  /** Startup counts as activity, because clients need time to reconnect. */
  #lastActivityMs: number;

  constructor(options: IngestMonitorOptions) {
    this.#options = options;
    this.#lastPackedIndex = options.catalog.last;
    this.#lastActivityMs = options.clock.monotonicMs();
  }

  apply({ kind }: Pick<Entry, 'kind'>): void {
    if (kind === 'block') this.#lastActivityMs = this.#options.clock.monotonicMs();
  }

  /** A new pack counts from the first call that sees it, so call this regularly. */
  isIdle(): boolean {
    const { clock, catalog, idleAfterMs } = this.#options;
    const nowMs = clock.monotonicMs();
    if (catalog.last > this.#lastPackedIndex) {
      this.#lastPackedIndex = catalog.last;
      this.#lastActivityMs = nowMs;
    }
    return nowMs - this.#lastActivityMs >= idleAfterMs;
  }
}
