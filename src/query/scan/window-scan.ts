/** Looks at the spans of index windows one by one: those that meet a condition and start in some time. */
import type { Codec } from '../../platform/codec.ts';
import type { Executor } from '../../platform/executor.ts';
import type { LogIndex } from '../../raft/types.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import { BlockScan, type TakeSpan } from './block-scan.ts';
import { candidatesIn, highestStart } from './candidate-blocks.ts';
import { OpenBlock } from './open-blocks.ts';
import { compilePruner, type Pruner } from '../filter/pruning.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ReadableWindow } from './readable-window.ts';
import type { TimeSpan } from '../filter/trace-check.ts';

/** A block that may hold such spans. */
export interface BlockToScan {
  readonly window: ReadableWindow;
  readonly index: LogIndex;
  /** See `Candidate`. */
  readonly frames: number;
  /** No span in it that is looked for starts later. */
  readonly newestNs: bigint;
}

export interface ScanPlatform {
  readonly codec: Codec;
  readonly executor: Pick<Executor, 'run'>;
}

/** Blocks that are read at the same time. */
const readsAtOnce = 4;

export class WindowScan {
  readonly #pruner: Pruner;
  readonly #scan: BlockScan;
  readonly #time: TimeSpan;
  readonly #platform: ScanPlatform;

  /** Throws a PatternError if the condition has a pattern that is wrong or too large. */
  constructor(condition: SpanCondition, time: TimeSpan, platform: ScanPlatform) {
    this.#pruner = compilePruner(condition);
    this.#scan = new BlockScan(condition, time);
    this.#time = time;
    this.#platform = platform;
  }

  async blocksOf(window: ReadableWindow): Promise<BlockToScan[]> {
    const summary = await window.summary();
    if (summary === null) return [];
    const { filterShard, first, last } = window;
    const candidates = await candidatesIn({ summary, filterShard }, this.#pruner, this.#platform.executor);
    return candidates.flatMap(({ block, frames }) => {
      const newestNs = highestStart(block, this.#time);
      // A window in memory grows while it is looked at.
      const isMeant = newestNs !== null && block.index >= first && block.index <= last;
      return isMeant ? [{ window, index: block.index, frames, newestNs }] : [];
    });
  }

  /** Resolves with false if `isOver` said so before all blocks were looked at. */
  async look(blocks: readonly BlockToScan[], take: TakeSpan, isOver: () => boolean = () => false): Promise<boolean> {
    const { codec, executor } = this.#platform;
    for (let at = 0; at < blocks.length; at += readsAtOnce) {
      if (isOver()) return false;
      const next = blocks.slice(at, at + readsAtOnce);
      const entries = await Promise.all(next.map(({ window, index }) => window.read(index)));
      for (const [place, { frames }] of next.entries()) {
        const entry = entries[place];
        if (entry?.kind !== 'block') continue;
        const block = new OpenBlock(new BlockReader(entry.payload, codec));
        await executor.run(this.#scan.searching(block, frames, take));
      }
    }
    return true;
  }
}
