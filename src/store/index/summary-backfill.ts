/**
 * Summarises and counts blocks of earlier versions in the background, the newest first: those in memory, then windows on disk. Then
 * it adds up the windows of each hour (hour-sums.ts), and writes marks of the traces in old windows (trace-marks.ts).
 *
 * - Blocks of 0.2 say nothing of themselves (rule S2). Searches find their spans from the start, but open every such block.
 * - Blocks of 0.3 do not say how many spans started in each minute. Until their window is counted, statistics lack their spans,
 *   and name the time from which on they are complete.
 */
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { Platform } from '../../platform/platform.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { Summarizer } from '../blocks/summarizer.ts';
import type { BlockLog } from '../log/block-log.ts';
import { countedBlock } from './counted-blocks.ts';
import { RollupAccumulator } from './row-sums.ts';
import type { TraceIndex } from './trace-index.ts';
import type { WindowSeen } from './window-list.ts';
import { WindowSummary } from './window-summary.ts';

export interface SummaryBackfillOptions {
  readonly platform: Pick<Platform, 'clock' | 'codec' | 'executor'>;
  readonly index: Pick<TraceIndex, 'flushed' | 'updater'>;
  /** The read of a damaged entry waits until the entry is repaired. */
  readonly entries: Pick<BlockLog, 'readRange'>;
  /** All entries up to this one have expired. */
  readonly base: () => LogIndex;
  readonly logger: Logger;
}

export class SummaryBackfill {
  readonly #options: SummaryBackfillOptions;
  readonly #pause: Sleeper;
  readonly #summariser = new Summarizer();
  #working: Promise<void> | null = null;
  #stopped = false;
  /** The last flush after which there was no work. Only flushes bring work for windows on disk, and there can be thousands of these. */
  #doneAt: TraceIndex['flushed'] | undefined;

  constructor(options: SummaryBackfillOptions) {
    this.#options = options;
    this.#pause = new Sleeper(options.platform.clock);
  }

  /** Goes on where there is work. May be called at any time. */
  wake(): void {
    const { index } = this.#options;
    if (this.#stopped || this.#working !== null) return;
    if (index.flushed === this.#doneAt && index.updater.uncounted === null) return;
    this.#working = this.#work().finally(() => {
      this.#working = null;
    });
  }

  async #work(): Promise<void> {
    const { index, logger } = this.#options;
    while (!this.#stopped) {
      const [block, window, hour, old] = [
        index.updater.uncounted,
        index.updater.unsummarised,
        index.updater.unsummed,
        index.updater.unmarked,
      ];
      if (block === null && window === null && hour === null && old === null) {
        this.#doneAt = index.flushed;
        return;
      }
      try {
        if (block !== null) await this.#count(block);
        else if (window !== null) await this.#summarise(window);
        else if (hour !== null) await index.updater.sumHour(hour);
        else if (old !== null) await index.updater.markTraces(old);
      } catch (error) {
        if (this.#stopped) return;
        // An entry can expire while it is read, and a disk can be full.
        logger.info(
          { error: toError(error).message },
          'stored spans could not be summarised now. Searches find them all the same, and this node tries again by itself',
        );
        await this.#pause.sleep(limits.summaryRetryMs);
      }
    }
  }

  /** Counts the spans of a block whose window is in memory. */
  async #count(block: LogIndex): Promise<void> {
    const { entries, platform, index } = this.#options;
    const [entry] = await entries.readRange(block, block, 1);
    if (entry === undefined) return;
    const { rows } = await countedBlock(entry, this.#summariser, platform);
    index.updater.addRows(block, rows);
    await this.#pause.sleep(limits.summaryRestMs);
  }

  async #summarise(window: WindowSeen): Promise<void> {
    const { entries, platform, base, index } = this.#options;
    const summary = new WindowSummary();
    const rows = new RollupAccumulator();
    for (let next = window.first; next <= window.last; next = asIndex(next + 1)) {
      if (this.#stopped) return;
      if (next <= base()) continue;
      const [entry] = await entries.readRange(next, next, 1);
      if (entry?.kind !== 'block') continue;
      const block = await countedBlock(entry, this.#summariser, platform);
      summary.add(next, block.summary);
      rows.add(block.rows);
      await this.#pause.sleep(limits.summaryRestMs);
    }
    await index.updater.addSummary(window, summary, rows.note()());
  }

  stop(): void {
    this.#stopped = true;
    this.#pause.wake();
  }

  /** Resolves when it reads nothing any more; after `stop`. */
  async idle(): Promise<void> {
    await this.#working;
  }
}
