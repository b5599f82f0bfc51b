/**
 * Bulk reads of postings, for scrubbing, digests, deletion and joins. Each scan runs under `IndexStore.protect`, so
 * the windows that exist when it starts stay readable. A missing or corrupt record rejects with `CorruptionError`, after
 * which the caller must rebuild the index.
 */
import type { Executor } from '../../platform/executor.ts';
import type { Limiter } from '../../platform/semaphore.ts';
import { emptyLog, type LogIndex } from '../../raft/types.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import type { EntryRange } from '../packs/pack-format.ts';
import { bucketKey, type StoredWindow } from './index-records.ts';
import { IndexDigest } from './index-digest.ts';
import { invariant } from '../../raft/invariant.ts';
import { getPostingBucket, type Posting } from './postings.ts';
import type { IndexStore } from './index-store.ts';
import type { WindowList } from './window-list.ts';

const recordsPerRead = 64;
const recordsPerLookup = 256;
const referencesPerYield = 1_024;

interface WindowSearch {
  readonly window: StoredWindow;
  readonly search: TraceSearch;
}

type WindowFilter = (window: EntryRange) => boolean;

/** A range of entries in which to look up the first `traceCount` of some traces. */
export interface TraceSearch extends EntryRange {
  readonly traceCount: number;
}

/** Receives the position of a trace in its list, and entries that may contain it. */
export type PostingVisitor = (trace: number, entries: readonly LogIndex[]) => void;

export class IndexScanner {
  readonly #store: IndexStore;
  readonly #windows: WindowList;
  readonly #executor: Executor;

  constructor(store: IndexStore, windows: WindowList, executor: Executor) {
    this.#store = store;
    this.#windows = windows;
    this.#executor = executor;
  }

  /** Reads all postings of a window on disk. Resolves with null if the window has been dropped or replaced. */
  async readPostings(window: StoredWindow): Promise<readonly Posting[] | null> {
    if (!this.#windows.isCurrent(window)) return null;
    const buckets = window.listBuckets();
    const keys = buckets.map((bucket) => bucketKey(window.number, bucket));
    const records = await this.#store.protect(() => this.#store.getMany(keys));
    return buckets.flatMap((bucket, i) => window.decodeBucket(bucket, records[i]));
  }

  /** Like a lookup of each trace, at a fraction of the cost. The searches must be in log order, and not overlap. */
  lookupMany(
    traces: readonly Fingerprint[],
    searches: readonly TraceSearch[],
    limiter: Limiter,
    visit: PostingVisitor,
  ): Promise<void> {
    return this.#store.protect(async () => {
      const visitWithin = ({ first, last }: EntryRange, trace: number, entries: readonly LogIndex[]): void => {
        const found = entries.filter((index) => index >= first && index <= last);
        if (found.length > 0) visit(trace, found);
      };
      // Both lists are taken at once, because a flush moves windows from one to the other.
      const inMemory = this.#windows.inMemory.flatMap((window) =>
        searches
          .filter(({ first, last }) => first <= window.last && last >= window.first)
          .map((search) => ({ window, search })),
      );
      const stored = searches.flatMap((search) =>
        this.#windows.findStored([search]).map((window) => ({ window, search })),
      );
      for (const { window, search } of inMemory) {
        for (let trace = 0; trace < search.traceCount; trace += 1)
          visitWithin(search, trace, window.find(traces[trace] as Fingerprint));
        await this.#executor.nextTurn();
      }
      const candidates = await this.#findCandidates(traces, stored, limiter);
      for (let start = 0; start < candidates.length; start += recordsPerLookup) {
        const batch = candidates.slice(start, start + recordsPerLookup);
        const keys = batch.map(({ window, trace }) =>
          bucketKey(window.number, getPostingBucket(traces[trace] as Fingerprint)),
        );
        const records = await limiter(() => this.#store.getMany(keys));
        for (const [i, { window, search, trace }] of batch.entries()) {
          const fingerprint = traces[trace] as Fingerprint;
          const [posting] = window.decodeBucket(getPostingBucket(fingerprint), records[i], fingerprint);
          if (posting !== undefined) visitWithin(search, trace, posting.indices);
        }
      }
    });
  }

  /** Returns the pairs of a window and a trace that its Bloom filter or its signatures do not rule out. */
  async #findCandidates(
    traces: readonly Fingerprint[],
    searches: readonly WindowSearch[],
    limiter: Limiter,
  ): Promise<(WindowSearch & { readonly trace: number })[]> {
    const candidates: (WindowSearch & { readonly trace: number })[] = [];
    const { signed = [], filtered = [] } = Object.groupBy(searches, ({ window }) =>
      window.hasSignatures ? 'signed' : 'filtered',
    );
    const testFilters = function* (): Generator<void, void> {
      for (const { window, search } of filtered) {
        for (let trace = 0; trace < search.traceCount; trace += 1)
          if (window.mayContain(traces[trace] as Fingerprint)) candidates.push({ window, search, trace });
        yield;
      }
    };
    await this.#executor.run(testFilters());
    for (let trace = 0, remaining = signed; ; trace += 1) {
      remaining = remaining.filter(({ search }) => trace < search.traceCount);
      if (remaining.length === 0) return candidates;
      const windows = remaining.map(({ window }) => window);
      const matches = await this.#store.signatureReader.filterWindows(windows, traces[trace] as Fingerprint, limiter);
      for (const match of new Set(matches))
        for (const { window, search } of remaining) if (window === match) candidates.push({ window, search, trace });
    }
  }

  /**
   * Returns the first fingerprint that the index does not map to `block`, which must be an applied entry (rule F2 in
   * docs/protocol.md). Returns null if all are indexed, or if the block's window has been dropped.
   */
  findUnindexed(block: LogIndex, fingerprints: Iterable<Fingerprint>): Promise<Fingerprint | null> {
    return this.#store.protect(() => this.#findUnindexed(block, [...fingerprints]));
  }

  async #findUnindexed(block: LogIndex, fingerprints: readonly Fingerprint[]): Promise<Fingerprint | null> {
    const containsBlock = ({ first, last }: { first: LogIndex; last: LogIndex }): boolean =>
      first <= block && block <= last;
    const memoryWindow = this.#windows.inMemory.find(containsBlock);
    if (memoryWindow !== undefined)
      return fingerprints.find((trace) => !memoryWindow.find(trace).includes(block)) ?? null;
    const window = this.#windows.stored.find(containsBlock);
    if (window === undefined) return null;
    const missingFromFilter = fingerprints.find((trace) => !window.mayContain(trace));
    if (missingFromFilter !== undefined) return missingFromFilter;
    const fingerprintsByBucket = Map.groupBy(fingerprints, getPostingBucket);
    const missingFromSignatures = await this.#store.signatureReader.findMissingFingerprint(
      window,
      fingerprintsByBucket,
    );
    if (missingFromSignatures !== null) return missingFromSignatures;
    const buckets = [...fingerprintsByBucket.keys()];
    const records = await this.#store.getMany(buckets.map((bucket) => bucketKey(window.number, bucket)));
    for (const [i, bucket] of buckets.entries()) {
      const blockPostings = window.decodeBucket(bucket, records[i]).filter(({ indices }) => indices.includes(block));
      const indexedFingerprints = new Set(blockPostings.map(({ fingerprint }) => fingerprint));
      const missingFromPostings = fingerprintsByBucket.get(bucket)?.find((trace) => !indexedFingerprints.has(trace));
      if (missingFromPostings !== undefined) return missingFromPostings;
    }
    return null;
  }

  /**
   * Returns the digest of the postings for the blocks in (afterIndex, lastIndex]. `lastIndex` must be applied, and the
   * index must cover every entry after `afterIndex`.
   */
  computeDigest(afterIndex: LogIndex, lastIndex: LogIndex, isIncluded?: WindowFilter): Promise<IndexDigest> {
    return this.#store.protect(() => this.#computeDigest(afterIndex, lastIndex, isIncluded));
  }

  async #computeDigest(afterIndex: LogIndex, lastIndex: LogIndex, isIncluded?: WindowFilter): Promise<IndexDigest> {
    invariant(
      afterIndex + 1 >= this.#windows.first,
      `cannot scan after entry ${afterIndex}: the index starts at entry ${this.#windows.first}`,
    );
    const digest = new IndexDigest();
    await this.#visitPairs(afterIndex, lastIndex, (fingerprint, block) => digest.add(fingerprint, block), isIncluded);
    return digest;
  }

  /**
   * Scans the whole index for the entries that contain a matching fingerprint. Intended for very large sets of traces.
   */
  async findBlocks(predicate: (fingerprint: Fingerprint) => boolean): Promise<LogIndex[]> {
    const blocks = new Set<LogIndex>();
    const visit = (fingerprint: Fingerprint, block: LogIndex): void => {
      if (predicate(fingerprint)) blocks.add(block);
    };
    await this.#store.protect(() => this.#visitPairs(emptyLog.index, this.#windows.open.last, visit));
    return [...blocks];
  }

  /** Visits every (trace, block) pair for the blocks in (afterIndex, lastIndex]. */
  async #visitPairs(
    afterIndex: LogIndex,
    lastIndex: LogIndex,
    visit: (fingerprint: Fingerprint, block: LogIndex) => void,
    isIncluded: WindowFilter = () => true,
  ): Promise<void> {
    const visitPostings = function* (postings: Iterable<Posting>): Generator<void, void> {
      let referenceCount = 0;
      for (const { fingerprint, indices } of postings) {
        for (const block of indices) if (block > afterIndex && block <= lastIndex) visit(fingerprint, block);
        referenceCount += indices.length;
        if (referenceCount < referencesPerYield) continue;
        referenceCount = 0;
        yield;
      }
    };
    const memoryWindows = this.#windows.inMemory;
    const storedWindows = this.#windows.stored.filter(({ first, last }) => first <= lastIndex && last > afterIndex);
    for (const window of memoryWindows.filter(isIncluded)) await this.#executor.run(visitPostings(window.postings()));
    for (const window of storedWindows.filter(isIncluded)) {
      const buckets = window.listBuckets();
      while (buckets.length > 0) {
        const batch = buckets.splice(0, recordsPerRead);
        const records = await this.#store.getMany(batch.map((bucket) => bucketKey(window.number, bucket)));
        for (const [i, bucket] of batch.entries())
          await this.#executor.run(visitPostings(window.decodeBucket(bucket, records[i])));
      }
    }
  }
}
