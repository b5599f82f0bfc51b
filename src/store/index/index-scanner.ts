/**
 * Bulk reads of postings, for scrubbing, digests and deletion. Each scan runs under `IndexStore.protect`, so the windows that exist when it
 * starts stay readable. A missing or damaged record rejects with `DamagedError`.
 */
import type { Executor } from '../../platform/executor.ts';
import { emptyLog, type LogIndex } from '../../raft/types.ts';
import { CorruptionError } from '../storage-errors.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import { bucketKey, openRecord, type StoredWindow } from './index-records.ts';
import { IndexDigest } from './index-digest.ts';
import { invariant } from '../../raft/invariant.ts';
import { bucketCount, bucketOf, decodePostings, type Posting } from './postings.ts';
import type { IndexStore } from './index-store.ts';
import type { WindowList } from './window-list.ts';

const recordsPerRead = 64;
const referencesPerStep = 1_024;

export class IndexScanner {
  readonly #store: IndexStore;
  readonly #windows: WindowList;
  readonly #executor: Executor;

  constructor(store: IndexStore, windows: WindowList, executor: Executor) {
    this.#store = store;
    this.#windows = windows;
    this.#executor = executor;
  }

  /** What a window on disk says of its traces. Rejects with `DamagedError`: then rebuild. */
  async postingsOf(window: StoredWindow): Promise<readonly Posting[]> {
    const buckets = Array.from({ length: bucketCount }, (_, bucket) => bucket).filter((one) => window.hasBucket(one));
    const keys = buckets.map((bucket) => bucketKey(window.number, bucket));
    const records = await this.#store.protect(() => this.#store.read((store) => store.getMany(keys)));
    return buckets.flatMap((bucket, at) => decodeBucket(window, bucket, records[at]));
  }

  /**
   * The first of these traces through which the index does not find `block`, an applied entry (rule F2). null when it
   * finds the block through all of them, or when the block's window is gone. Rejects with `DamagedError`: then rebuild.
   */
  unfound(block: LogIndex, fingerprints: Iterable<Fingerprint>): Promise<Fingerprint | null> {
    return this.#store.protect(() => this.#unfound(block, fingerprints));
  }

  async #unfound(block: LogIndex, fingerprints: Iterable<Fingerprint>): Promise<Fingerprint | null> {
    const covers = ({ first, last }: { first: LogIndex; last: LogIndex }): boolean => first <= block && block <= last;
    const inMemory = this.#windows.inMemory.find(covers);
    if (inMemory !== undefined) {
      for (const each of fingerprints) if (!inMemory.find(each).includes(block)) return each;
      return null;
    }
    const window = this.#windows.stored.find(covers);
    if (window === undefined) return null;
    const byBucket = new Map<number, Fingerprint[]>();
    for (const each of fingerprints) {
      if (!window.mayHave(each)) return each;
      const bucket = byBucket.get(bucketOf(each));
      if (bucket === undefined) byBucket.set(bucketOf(each), [each]);
      else bucket.push(each);
    }
    const lacking = await this.#store.marks.lacking(window, byBucket);
    if (lacking !== null) return lacking;
    const buckets = [...byBucket.keys()];
    const keys = buckets.map((bucket) => bucketKey(window.number, bucket));
    const records = await this.#store.read((store) => store.getMany(keys));
    for (const [at, bucket] of buckets.entries()) {
      const leading = decodeBucket(window, bucket, records[at]).filter(({ indices }) => indices.includes(block));
      const held = new Set(leading.map(({ fingerprint }) => fingerprint));
      const missing = byBucket.get(bucket)?.find((each) => !held.has(each));
      if (missing !== undefined) return missing;
    }
    return null;
  }

  /**
   * The digest of what the index says of the blocks in (above, to]. `to` is applied, and the index covers every entry
   * after `above`. Rejects with `DamagedError`: then rebuild.
   */
  digest(above: LogIndex, to: LogIndex): Promise<IndexDigest> {
    return this.#store.protect(() => this.#digest(above, to));
  }

  async #digest(above: LogIndex, to: LogIndex): Promise<IndexDigest> {
    invariant(
      above + 1 >= this.#windows.first,
      `the index begins at entry ${this.#windows.first}, and is asked for what follows ${above}`,
    );
    const digest = new IndexDigest();
    await this.#walk(above, to, (fingerprint, block) => digest.add(fingerprint, block));
    return digest;
  }

  /** The entries that may hold any of very many traces. It reads the whole index, and rejects as `lookup` does. */
  async blocksWith(isMeant: (fingerprint: Fingerprint) => boolean): Promise<LogIndex[]> {
    const blocks = new Set<LogIndex>();
    const visit = (fingerprint: Fingerprint, block: LogIndex): void => {
      if (isMeant(fingerprint)) blocks.add(block);
    };
    await this.#store.protect(() => this.#walk(emptyLog.index, this.#windows.open.last, visit));
    return [...blocks];
  }

  /** Visits each trace of each block in (above, to]. */
  async #walk(
    above: LogIndex,
    to: LogIndex,
    visit: (fingerprint: Fingerprint, block: LogIndex) => void,
  ): Promise<void> {
    const add = function* (postings: Iterable<Posting>): Generator<void, void> {
      let counted = 0;
      for (const { fingerprint, indices } of postings) {
        for (const block of indices) if (block > above && block <= to) visit(fingerprint, block);
        counted += indices.length;
        if (counted < referencesPerStep) continue;
        counted = 0;
        yield;
      }
    };
    const inMemory = this.#windows.inMemory;
    const onDisk = this.#windows.stored.filter(({ first, last }) => first <= to && last > above);
    for (const window of inMemory) await this.#executor.run(add(window.postings()));
    for (const window of onDisk) {
      const buckets = Array.from({ length: bucketCount }, (_, bucket) => bucket).filter((each) =>
        window.hasBucket(each),
      );
      while (buckets.length > 0) {
        const some = buckets.splice(0, recordsPerRead);
        const records = await this.#store.read((store) =>
          store.getMany(some.map((bucket) => bucketKey(window.number, bucket))),
        );
        for (const [at, bucket] of some.entries())
          await this.#executor.run(add(decodeBucket(window, bucket, records[at])));
      }
    }
  }
}

/** All postings of a bucket that is not empty. Throws `DamagedError`. */
export function decodeBucket(window: StoredWindow, bucket: number, record: Uint8Array | undefined): readonly Posting[] {
  const where = `bucket ${bucket} of window ${window.number} of the index`;
  if (record === undefined) throw new CorruptionError(where, 'it is missing');
  const bytes = openRecord(bucketKey(window.number, bucket), record, where);
  const postings = decodePostings(bytes, bucket, window.first);
  if (postings === null) throw new CorruptionError(where, 'it does not hold whole postings');
  return postings;
}
