/**
 * Pays the fixed costs of a scan before a user has to wait for them: it starts the workers, compiles the engine, reads
 * the directories of the runs, and converts the unpacked entries. It measures an attribute that no span is expected to
 * have, and caches no result. Like any short query, it reads the newest data first, and stops at its deadline.
 */
import { toError } from '../common/errors.ts';
import type { Logger } from '../common/logger.ts';
import { parseMeasure } from '../common/measures.ts';
import { dayMs, MiB, nsPerSecond } from '../common/units.ts';
import type { Clock } from '../platform/clock.ts';
import { everySpan } from '../query/language/query.ts';
import { measureSpans } from './measure-spans.ts';
import type { TraceStore } from './trace-store.ts';

interface WarmUpOptions {
  readonly store: Pick<TraceStore, 'statistics' | 'executor'> & {
    readonly cluster: { readonly runIndexTotals: { readonly bytes: number } };
  };
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called before the scan. */
  readonly startWorkers: () => void;
}

/** About a million spans. A smaller store is scanned quickly enough without the memory of a worker thread. */
export const minWarmUpIndexBytes = 8 * MiB;
const warmedUpMs = 7 * dayMs;
const retryDelayMs = 1_000;
/** A read fails until the node has joined its cluster. */
const maxAttempts = 30;
const unusedAttribute = 'quorate.warm_up';

export class WarmUp {
  readonly #options: WarmUpOptions;
  #cancelTimer: (() => void) | null = null;
  #isStopped = false;

  constructor(options: WarmUpOptions) {
    this.#options = options;
  }

  /** Replaces a warm-up that is scheduled, so a stream of purges causes none until it ends. */
  schedule(delayMs: number, attempt = 1): void {
    const { clock, logger } = this.#options;
    this.#cancelTimer?.();
    if (this.#isStopped) return;
    this.#cancelTimer = clock.after(delayMs, () => {
      this.#scan().catch((error: unknown) => {
        logger.debug({ error: toError(error).message }, 'failed to warm up the query engine');
        if (attempt < maxAttempts) this.schedule(retryDelayMs, attempt + 1);
      });
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer?.();
  }

  async #scan(): Promise<void> {
    const { store, clock, logger, startWorkers } = this.#options;
    if (store.cluster.runIndexTotals.bytes < minWarmUpIndexBytes) return;
    const startMs = clock.monotonicMs();
    // Bounds within a second would make the scan open packs.
    const toWholeSecondNs = (timeMs: number): bigint => BigInt(Math.ceil(timeMs / 1_000)) * nsPerSecond;
    startWorkers();
    await measureSpans(store, 'stale', {
      traces: { kind: 'some', spans: everySpan },
      time: { fromNs: toWholeSecondNs(clock.nowMs() - warmedUpMs), toNs: toWholeSecondNs(clock.nowMs()) - 1n },
      measures: [parseMeasure(`sum(${unusedAttribute})`)],
      by: ['kind'],
      isCached: false,
    });
    logger.debug({ ms: Math.round(clock.monotonicMs() - startMs) }, 'warmed up the query engine');
  }
}
