/**
 * Remembers the traces that have lost blocks to retention, for as long as the index lists any other block of them (rule
 * D3 in docs/protocol.md). Before windows are dropped, their postings are joined with those of the remaining windows,
 * and each trace that is in both gets a marker. It is a partitioned hash join, with one partition per posting bucket.
 *
 * The markers are stored under the number of the first window, in the batch that drops the earlier ones. They are
 * therefore garbage-collected with that window, and no key is overwritten.
 */
import { limits } from '../../common/limits.ts';
import type { KeyValueOperation } from '../../platform/key-value.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import { CorruptionError } from '../storage-errors.ts';
import { bucketKey, expiryMarkersKey, type StoredWindow, verifyRecord } from './index-records.ts';
import type { IndexStore } from './index-store.ts';
import { decodePostings, encodePostings, getPostingBucket, type Posting, postingBucketCount } from './postings.ts';
import { createPutRecord } from './searchable-window.ts';
import type { WindowList } from './window-list.ts';

const recordsPerRead = 128;
/** Markers are encoded like the postings of a window that starts at the first entry. */
const firstEntry = asIndex(1);

/** For each marked trace, the first and the last of its blocks that the index has dropped. */
export class ExpiryMarkers {
  readonly #postingsByBucket = new Map<number, Uint8Array>();

  /** Rejects with `CorruptionError`. */
  static async load(store: IndexStore, firstWindow: number): Promise<ExpiryMarkers> {
    const markers = new ExpiryMarkers();
    if (firstWindow === 0) return markers;
    const keys = Array.from({ length: postingBucketCount }, (_, bucket) => expiryMarkersKey(firstWindow, bucket));
    const records = await store.getMany(keys);
    for (const [bucket, key] of keys.entries())
      if (records[bucket] !== undefined)
        markers.#postingsByBucket.set(bucket, verifyRecord(key, records[bucket], 'expiry markers'));
    return markers;
  }

  find(fingerprint: Fingerprint): readonly LogIndex[] {
    return this.readBucket(getPostingBucket(fingerprint), fingerprint)[0]?.indices ?? [];
  }

  readBucket(bucket: number, onlyTrace?: Fingerprint): readonly Posting[] {
    const bytes = this.#postingsByBucket.get(bucket);
    const postings = bytes === undefined ? [] : decodePostings(bytes, bucket, firstEntry, onlyTrace);
    if (postings === null) throw new CorruptionError('expiry markers', 'posting list is truncated');
    return postings;
  }

  setBucket(bucket: number, postings: readonly Posting[]): void {
    const sortedPostings = postings.toSorted((a, b) => a.fingerprint - b.fingerprint);
    if (postings.length > 0) this.#postingsByBucket.set(bucket, encodePostings(sortedPostings, firstEntry));
  }

  toOperations(firstWindow: number): KeyValueOperation[] {
    return Array.from(this.#postingsByBucket, ([bucket, bytes]) =>
      createPutRecord(expiryMarkersKey(firstWindow, bucket), bytes),
    );
  }
}

/** Computes the markers that apply once the oldest `windowCount` windows on disk are dropped. */
export class ExpiryMarkerJoin {
  readonly windowCount: number;
  readonly #store: IndexStore;
  readonly #windows: WindowList;
  readonly #result = new ExpiryMarkers();
  #nextBucket = 0;

  constructor(store: IndexStore, windows: WindowList, windowCount: number) {
    this.#store = store;
    this.#windows = windows;
    this.windowCount = windowCount;
  }

  /** Does a bounded amount of work. Resolves with null until the join is complete. Rejects with `CorruptionError`. */
  async advance(currentMarkers: ExpiryMarkers): Promise<ExpiryMarkers | null> {
    for (let recordCount = 0; this.#nextBucket < postingBucketCount; this.#nextBucket += 1) {
      if (recordCount >= limits.indexJoinRecordsMax) return null;
      this.#result.setBucket(this.#nextBucket, await this.#joinBucket(this.#nextBucket, currentMarkers));
      recordCount += this.#windows.stored.length;
    }
    return this.#result;
  }

  async #joinBucket(bucket: number, currentMarkers: ExpiryMarkers): Promise<Posting[]> {
    const { stored, inMemory } = this.#windows;
    const droppedBlocks = new Map(
      currentMarkers.readBucket(bucket).map(({ fingerprint, indices }) => [fingerprint, indices]),
    );
    await this.#visitPostings(stored.slice(0, this.windowCount), bucket, ({ fingerprint, indices }) => {
      const blocks = [...(droppedBlocks.get(fingerprint) ?? []), ...indices];
      droppedBlocks.set(fingerprint, blocks.toSpliced(1, blocks.length - 2));
    });
    const traces = [...droppedBlocks.keys()];
    const survivors = new Set(traces.filter((trace) => inMemory.some((window) => window.find(trace).length > 0)));
    const candidates = stored
      .slice(this.windowCount)
      .filter((window) => traces.some((trace) => window.mayContain(trace)));
    await this.#visitPostings(candidates, bucket, ({ fingerprint }) => {
      if (droppedBlocks.has(fingerprint)) survivors.add(fingerprint);
    });
    return Array.from(survivors, (fingerprint) => ({ fingerprint, indices: droppedBlocks.get(fingerprint) ?? [] }));
  }

  async #visitPostings(
    windows: readonly StoredWindow[],
    bucket: number,
    visit: (posting: Posting) => void,
  ): Promise<void> {
    const remainingWindows = windows.filter((window) => window.hasBucket(bucket));
    while (remainingWindows.length > 0) {
      const batch = remainingWindows.splice(0, recordsPerRead);
      const records = await this.#store.getMany(batch.map(({ number }) => bucketKey(number, bucket)));
      for (const [i, window] of batch.entries())
        for (const posting of window.decodeBucket(bucket, records[i])) visit(posting);
    }
  }
}
