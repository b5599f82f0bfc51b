/**
 * Takes deleted traces out of the files of this node. Reads hide them already; here their bytes go. Each node does it by itself: what is
 * left of a block depends only on the block and on the `erase` entries of the log, so all nodes get the same (rule J7).
 *
 *   find blocks with such traces -> write them again -> make their index windows again -> have LevelDB forget the former ones
 *
 * - The hash chain stays as it is, because the headers of entries do not change (`withPurgedPayload`).
 * - Traces can come back: a client sends them again, or another node does that was not clean. So this never ends.
 * - A block is noted before it is rewritten, until the disk has forgotten what was there. So a crash in between leaves nothing behind.
 */
import { Backoff } from '../../platform/backoff.ts';
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { Platform } from '../../platform/platform.ts';
import { emptyLog, type LogIndex, type LogPosition } from '../../raft/types.ts';
import { removeTraces } from '../../store/blocks/trace-removal.ts';
import type { TombstoneSet } from '../../store/tombstone-set.ts';
import type { TraceIndexer } from '../../store/index/trace-indexer.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import type { LogCompactor } from '../../store/log/log-compactor.ts';
import type { PurgeRecord } from '../../store/log/purge-record.ts';
import { withPurgedPayload } from '../../store/log/entry.ts';
import type { LogReader } from '../../store/log/log-reader.ts';

export interface TraceCleanerOptions {
  readonly platform: Pick<Platform, 'clock' | 'codec' | 'executor'>;
  readonly logger: Logger;
  readonly log: Pick<BlockLog, 'base'> & {
    readonly compactor: Pick<
      LogCompactor,
      'hasDeletedTo' | 'hasReplaced' | 'compactReplaced' | 'compactRange' | 'readPurgeRecord' | 'writePurgeRecord'
    >;
  };
  readonly entries: Pick<LogReader, 'readStored' | 'rewrite'>;
  readonly index: Pick<TraceIndexer, 'applied' | 'purgeTraces' | 'compactDropped'>;
  readonly erased: TombstoneSet;
  /** What this node acknowledged alone. Its blocks are deleted once the log has them, so they need not be written again. */
  readonly own: {
    readonly end: LogPosition | null;
    hasForgotten(number: LogIndex): boolean;
    compactTrimmed(): Promise<boolean>;
  };
  /** The blocks that the index names for deleted traces, ascending. */
  readonly unclean: {
    readonly isEmpty: boolean;
    find(): Promise<readonly LogIndex[]>;
    cleaned(block: LogIndex): void;
  };
}

export interface CleaningState {
  /** No file of this node has anything of the traces that were deleted up to this entry; 0: it has yet to look. */
  readonly cleanTo: LogIndex;
  /** Wall-clock time since when; null with 0. */
  readonly sinceMs: number | null;
}

/** What may have the traces that were deleted up to the entry `newest`, and is deleted as a whole. */
interface Passing {
  readonly newest: LogIndex;
  /** Expired entries. */
  readonly base: LogIndex;
  /** Own blocks. */
  readonly own: LogIndex;
}

const notClean: CleaningState = { cleanTo: emptyLog.index, sinceMs: null };
const nothingClean: PurgeRecord = { cleanTo: emptyLog.index, sinceMs: 0, blocks: [] };

export class TraceCleaner {
  readonly #options: TraceCleanerOptions;
  readonly #pause: Sleeper;
  #record: PurgeRecord | null = null;
  #state = notClean;
  #passing: Passing | null = null;
  #working: Promise<void> | null = null;
  #lookedAtMs = -Infinity;
  #stopped = false;
  /** What the node's log says of the last failure. */
  #told: string | null = null;
  /** Grows with each failure. */
  readonly #backoff = new Backoff(limits.cleaningEveryMs, limits.summaryRetryMs);

  constructor(options: TraceCleanerOptions) {
    this.#options = options;
    this.#pause = new Sleeper(options.platform.clock);
  }

  get state(): CleaningState {
    const { log, unclean } = this.#options;
    return unclean.isEmpty && !log.compactor.hasReplaced ? this.#state : notClean;
  }

  /** Called several times a second. */
  look(): void {
    const { erased, platform, logger } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    if (erased.isEmpty || this.#stopped || this.#working !== null) return;
    if (nowMs - this.#lookedAtMs < this.#backoff.delayMs) return;
    this.#lookedAtMs = nowMs;
    this.#working = this.#work()
      .then(() => {
        this.#told = null;
        this.#backoff.reset();
      })
      .catch((error: unknown) => {
        // An entry can expire or be repaired meanwhile, the index can be rebuilt, and a disk can be full.
        this.#backoff.next();
        const { message } = toError(error);
        if (this.#stopped || message === this.#told) return;
        this.#told = message;
        logger.info(
          { error: message },
          'deleted traces could not be removed from the disk now. Nobody can read them, and this node tries again by itself',
        );
      })
      .finally(() => {
        this.#working = null;
      });
  }

  async #work(): Promise<void> {
    const { erased, index, log, own, unclean, platform } = this.#options;
    let record = (this.#record ??= (await log.compactor.readPurgeRecord()) ?? nothingClean);
    const { newest } = erased;
    // After a start, the node knows deletions that it has yet to apply. Until then, the index does not name all blocks with their traces.
    const findsAll = index.applied >= newest;
    if (this.#passing?.newest !== newest) {
      const [base, end] = [log.base?.position ?? emptyLog, own.end ?? emptyLog];
      this.#passing = { newest, base: base.index, own: end.index };
    }
    /** Blocks that cannot be cleaned now, for example because an entry is damaged. They do not hold up the others. */
    const left = new Map<LogIndex, Error>();
    for (;;) {
      const before = erased.newest;
      const found = (await unclean.find()).filter((block) => !left.has(block)).slice(0, limits.cleanedAtOnce);
      if (this.#stopped) return;
      const blocks = [...new Set([...record.blocks, ...found])].filter((block) => !left.has(block));
      if (blocks.length === 0) break;
      this.#state = notClean;
      record = await this.#note({ ...record, blocks: [...left.keys(), ...blocks] });
      await this.#clean(blocks, left);
      if (this.#stopped) return;
      // Whatever was clean before had come back.
      record = await this.#note({ ...nothingClean, blocks: [...left.keys()] });
      // If more traces were deleted meanwhile, these blocks may have some of them, and are looked at again.
      if (erased.newest === before) for (const block of found) if (!left.has(block)) unclean.cleaned(block);
    }
    const [failure] = left.values();
    if (failure !== undefined) throw failure;
    // Entries that were truncated can have such traces, too.
    await log.compactor.compactReplaced();
    const passing = this.#passing;
    if (!findsAll || !log.compactor.hasDeletedTo(passing.base) || !own.hasForgotten(passing.own)) return;
    if (record.cleanTo < newest) {
      if (!(await index.compactDropped())) return;
      // A crash may have come between the deletion of expired entries and their compaction.
      if (passing.base > emptyLog.index) await log.compactor.compactRange(emptyLog.index, passing.base);
      if (!(await own.compactTrimmed())) return;
      record = await this.#note({ cleanTo: newest, sinceMs: platform.clock.nowMs(), blocks: [] });
    }
    this.#state = { cleanTo: record.cleanTo, sinceMs: record.sinceMs };
  }

  async #note(record: PurgeRecord): Promise<PurgeRecord> {
    await this.#options.log.compactor.writePurgeRecord(record);
    this.#record = record;
    return record;
  }

  /** Adds to `left` what it cannot clean. */
  async #clean(blocks: readonly LogIndex[], left: Map<LogIndex, Error>): Promise<void> {
    const { erased, index, log } = this.#options;
    for (const block of this.#inLog(blocks)) {
      if (this.#stopped) return;
      await this.#rewrite(block).catch((error: unknown) => left.set(block, toError(error)));
    }
    const rewritten = blocks.filter((block) => !left.has(block));
    const unread = await index.purgeTraces(rewritten, (fingerprint) => erased.hasFingerprint(fingerprint));
    for (const [block, error] of unread) left.set(block, error);
    for (const [first, last] of nearBlocks(this.#inLog(rewritten))) {
      if (this.#stopped) return;
      await log.compactor.compactRange(first, last).catch((error: unknown) => {
        for (const block of rewritten) if (block >= first && block <= last) left.set(block, toError(error));
      });
      await this.#pause.sleep(limits.summaryRestMs);
    }
  }

  /** Those that have not expired. The others are deleted soon, and until then the disk has them as they were. */
  #inLog(blocks: readonly LogIndex[]): readonly LogIndex[] {
    const { index: base } = this.#options.log.base?.position ?? emptyLog;
    const inLog = blocks.filter((block) => block > base);
    if (inLog.length < blocks.length && this.#passing !== null) this.#passing = { ...this.#passing, base };
    return inLog;
  }

  async #rewrite(block: LogIndex): Promise<void> {
    const { entries, erased, platform } = this.#options;
    const entry = await entries.readStored(block);
    if (entry === null) throw new Error(`entry ${block} is not on the disk yet`);
    const { newest } = erased;
    const payload = await platform.executor.run(removeTraces(entry.payload, erased, platform.codec));
    if (payload !== entry.payload) await entries.rewrite(withPurgedPayload(entry, payload, newest));
  }

  stop(): void {
    this.#stopped = true;
    this.#pause.wake();
  }

  /** Resolves when it reads and writes nothing any more; after `stop`. */
  async idle(): Promise<void> {
    await this.#working;
  }
}

/** Compacting each block alone would read and write the same neighbours again and again. */
const entriesAtOnce = 64;

/** The first and the last of blocks that stand close to each other. */
function nearBlocks(blocks: readonly LogIndex[]): [first: LogIndex, last: LogIndex][] {
  const near: [first: LogIndex, last: LogIndex][] = [];
  for (const block of blocks.toSorted((one, other) => one - other)) {
    const range = near.at(-1);
    if (range !== undefined && block < range[0] + entriesAtOnce) range[1] = block;
    else near.push([block, block]);
  }
  return near;
}
