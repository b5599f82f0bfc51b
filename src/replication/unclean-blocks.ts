/**
 * The blocks of a log that still have spans of deleted traces, until they are rewritten. What the index has counted beforehand counts
 * these spans, too, so nobody may use it for these blocks.
 *
 * The traces of each deletion are looked for in the index, once. Spans that come later, for example from another node's own log, are
 * found when their block is applied. After a restart, the traces that this node had removed from its disk are looked for again, because
 * they may have come back just before. Only the cleaning waits for that, not the reads.
 */
import { emptyLog, type Entry, type LogIndex } from '../raft/types.ts';
import type { Platform } from '../platform/platform.ts';
import type { LogConsumer } from './replica/log-consumer.ts';
import type { Fingerprint } from '../store/blocks/fingerprint.ts';
import { mayContainTraces } from '../store/blocks/trace-removal.ts';
import type { TombstoneSet } from '../store/tombstone-set.ts';
import type { TraceIndexer } from '../store/index/trace-indexer.ts';

export interface UncleanBlocksOptions {
  readonly erased: TombstoneSet;
  readonly platform: Pick<Platform, 'codec' | 'executor'>;
  /** The last deletion whose traces this node had removed from its disk before it started. */
  readonly cleanTo: () => Promise<LogIndex>;
  /** The first entry that the index covers. */
  readonly indexedFrom: () => LogIndex;
  /** The blocks that may have a trace. */
  readonly lookup: (fingerprint: Fingerprint) => Promise<readonly LogIndex[]>;
  /** The whole index, for very many traces; absent: each is looked up. */
  readonly index?: Pick<TraceIndexer, 'windows' | 'findBlocks'>;
}

/** Traces that are looked for in a turn of the event loop. In an index of a week, each takes a fifth of a millisecond. */
const atOnce = 8;
/** An estimate: reading one whole window of the index costs as much as this number of lookups. */
const lookupsPerWindow = 64;

export class UncleanBlocks implements LogConsumer {
  readonly name = 'list of blocks with deleted traces';
  readonly applied = null;
  readonly #options: UncleanBlocksOptions;
  readonly #blocks = new Set<LogIndex>();
  /** The newest deletion whose traces were looked for; null: none since the start. */
  #lookedTo: LogIndex | null = null;
  #looking: Promise<void> | null = null;
  /** The look for traces that had been removed before the start. */
  #again: Promise<void> | null = null;
  #stopped = false;

  constructor(options: UncleanBlocksOptions) {
    this.#options = options;
  }

  /** Whether no such block is known now. */
  get isEmpty(): boolean {
    return this.#blocks.size === 0;
  }

  /** Ascending, and also expired ones that the index still names. Rejects as lookups in the index do. */
  async find(): Promise<readonly LogIndex[]> {
    await this.#lookForNew();
    this.#again ??= this.#lookAgain().catch((error: unknown) => {
      this.#again = null;
      throw error;
    });
    await this.#again;
    return this.#sorted;
  }

  /** The same for reads. */
  async known(): Promise<readonly LogIndex[]> {
    await this.#lookForNew();
    return this.#sorted;
  }

  get #sorted(): readonly LogIndex[] {
    const first = this.#options.indexedFrom();
    for (const block of this.#blocks) if (block < first) this.#blocks.delete(block);
    return [...this.#blocks].toSorted((one, other) => one - other);
  }

  async #lookForNew(): Promise<void> {
    const { erased } = this.#options;
    while (!erased.isEmpty && (this.#lookedTo ?? -1) < erased.newest) {
      this.#looking ??= this.#lookOnce().finally(() => (this.#looking = null));
      await this.#looking;
    }
  }

  async #lookOnce(): Promise<void> {
    const { erased, cleanTo } = this.#options;
    const { newest } = erased;
    await this.#lookFor(erased, this.#lookedTo ?? (await cleanTo()));
    this.#lookedTo = newest;
  }

  async #lookAgain(): Promise<void> {
    const { erased, cleanTo } = this.#options;
    await this.#lookFor(erased.asOf(await cleanTo()), emptyLog.index);
  }

  /** Looks for those of these traces that were deleted after an entry. */
  async #lookFor(erased: TombstoneSet, after: LogIndex): Promise<void> {
    const { index } = this.#options;
    const traces = erased.size - erased.asOf(after).size;
    if (index === undefined || traces <= lookupsPerWindow * Math.max(1, index.windows.length))
      return this.#lookUp(erased.fingerprintsAfter(after));
    for (const block of await index.findBlocks((trace) => erased.hasFingerprint(trace))) this.#blocks.add(block);
  }

  async #lookUp(traces: Iterable<Fingerprint>): Promise<void> {
    const { lookup, platform } = this.#options;
    let some: Promise<readonly LogIndex[]>[] = [];
    const addFound = async (): Promise<void> => {
      for (const block of (await Promise.all(some)).flat()) this.#blocks.add(block);
      some = [];
    };
    for (const trace of traces) {
      some.push(lookup(trace));
      if (some.length < atOnce) continue;
      await addFound();
      if (this.#stopped) return;
      await platform.executor.nextTurn();
    }
    await addFound();
  }

  /** Neither the block nor what the index says of it has such spans any more. */
  cleaned(block: LogIndex): void {
    this.#blocks.delete(block);
  }

  apply({ kind, index, payload }: Entry): void {
    const { erased, platform } = this.#options;
    if (kind === 'block' && !erased.isEmpty && mayContainTraces(payload, erased, platform.codec))
      this.#blocks.add(index);
  }

  trimTo(): void {
    // The index still names some of the expired blocks.
  }
  installBase(): void {
    // The same.
  }

  stop(): void {
    this.#stopped = true;
  }

  async close(): Promise<void> {
    await Promise.allSettled([this.#looking, this.#again]);
  }
}
