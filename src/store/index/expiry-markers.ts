/**
 * Remembers the traces that have lost blocks to retention, for as long as the index lists any other block of them (rule
 * D3 in docs/protocol.md). Before windows are dropped, their postings are joined with those of the remaining windows,
 * and each trace that is in both gets a marker. It is a hash join, partitioned by posting bucket.
 *
 * The markers are stored under the number of the first window, in the batch that drops the earlier ones. They are
 * therefore garbage-collected with that window. Only markers from another node (rule P14) overwrite these keys.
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
/** A partition of a small index has several buckets, so that its reads are still full batches. */
const recordsPerPartition = 512;
const recordsPerExport = 8_192;
/** Markers are encoded like the postings of a window that starts at the first entry. */
const firstEntry = asIndex(1);

/** For each marked trace, the first and the last of its blocks that the index has dropped. */
export class ExpiryMarkers {
  readonly #postingsByBucket = new Map<number, Uint8Array>();

  /** Rejects with `CorruptionError`. */
  static async load(store: IndexStore, firstWindow: number): Promise<ExpiryMarkers> {
    const markers = new ExpiryMarkers();
    const keys = Array.from({ length: postingBucketCount }, (_, bucket) => expiryMarkersKey(firstWindow, bucket));
    const records = await store.getMany(keys);
    for (const [bucket, key] of keys.entries())
      if (records[bucket] !== undefined)
        markers.#postingsByBucket.set(bucket, verifyRecord(key, records[bucket], 'expiry markers'));
    return markers;
  }

  /** `buckets` holds the result of `getEncodedBucket` for every bucket. */
  static fromBuckets(buckets: readonly Uint8Array[]): ExpiryMarkers {
    const markers = new ExpiryMarkers();
    for (const [bucket, bytes] of buckets.entries()) if (bytes.length > 0) markers.#postingsByBucket.set(bucket, bytes);
    return markers;
  }

  get isEmpty(): boolean {
    return this.#postingsByBucket.size === 0;
  }

  getEncodedBucket(bucket: number): Uint8Array {
    return this.#postingsByBucket.get(bucket) ?? new Uint8Array(0);
  }

  /** Returns the markers of both sets. Throws `CorruptionError`. */
  union(other: ExpiryMarkers): ExpiryMarkers {
    const result = new ExpiryMarkers();
    for (let bucket = 0; bucket < postingBucketCount; bucket += 1) {
      const byTrace = Map.groupBy(
        [...this.readBucket(bucket), ...other.readBucket(bucket)],
        (posting) => posting.fingerprint,
      );
      result.addBuckets(
        Array.from(byTrace, ([fingerprint, postings]) => {
          const blocks = new Set(postings.flatMap(({ indices }) => indices));
          return { fingerprint, indices: keepEnds([...blocks].toSorted((a, b) => a - b)) };
        }),
      );
    }
    return result;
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

  /** `postings` must be all markers of their buckets. */
  addBuckets(postings: readonly Posting[]): void {
    const sortedPostings = postings.toSorted((a, b) => a.fingerprint - b.fingerprint);
    for (const [bucket, group] of Map.groupBy(sortedPostings, ({ fingerprint }) => getPostingBucket(fingerprint)))
      this.#postingsByBucket.set(bucket, encodePostings(group, firstEntry));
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
  readonly #remainingBuckets = Array.from({ length: postingBucketCount }, (_, bucket) => bucket);

  constructor(store: IndexStore, windows: WindowList, windowCount: number) {
    this.#store = store;
    this.#windows = windows;
    this.windowCount = windowCount;
  }

  /** Does a bounded amount of work. Resolves with null until the join is complete. Rejects with `CorruptionError`. */
  async advance(currentMarkers: ExpiryMarkers): Promise<ExpiryMarkers | null> {
    for (let recordCount = 0; this.#remainingBuckets.length > 0;) {
      if (recordCount >= limits.indexJoinRecordsMax) return null;
      const storedCount = this.#windows.stored.length;
      const buckets = this.#remainingBuckets.slice(0, Math.ceil(recordsPerPartition / storedCount));
      this.#result.addBuckets(await this.#joinPartition(buckets, currentMarkers));
      this.#remainingBuckets.splice(0, buckets.length);
      recordCount += buckets.length * storedCount;
    }
    return this.#result;
  }

  async #joinPartition(buckets: readonly number[], currentMarkers: ExpiryMarkers): Promise<Posting[]> {
    const { stored, inMemory } = this.#windows;
    const markers = buckets.flatMap((bucket) => currentMarkers.readBucket(bucket));
    const droppedBlocks = new Map(markers.map(({ fingerprint, indices }) => [fingerprint, indices]));
    await visitPostings(
      this.#store,
      listRecords(stored.slice(0, this.windowCount), buckets),
      ({ fingerprint, indices }) => {
        const blocks = [...(droppedBlocks.get(fingerprint) ?? []), ...indices];
        droppedBlocks.set(fingerprint, keepEnds(blocks));
      },
    );
    const survivors = await findListedTraces(this.#store, [...droppedBlocks.keys()], {
      stored: stored.slice(this.windowCount),
      inMemory,
    });
    return Array.from(survivors, (fingerprint) => ({ fingerprint, indices: droppedBlocks.get(fingerprint) ?? [] }));
  }
}

/**
 * Returns the markers that an index needs if it starts after entry `through`, for a bounded number of buckets from
 * `firstBucket` on (rule P14). They also stand in for the expired windows that such an index would have
 * kept, whose traces may yet receive more spans. Rejects with `CorruptionError`.
 */
export async function exportMarkers(
  {
    store,
    windows,
    markers,
  }: { readonly store: IndexStore; readonly windows: WindowList; readonly markers: ExpiryMarkers },
  through: LogIndex,
  firstBucket: number,
): Promise<Uint8Array[]> {
  const { stored, inMemory } = windows;
  const bucketCount = Math.min(postingBucketCount - firstBucket, Math.ceil(recordsPerExport / stored.length));
  const buckets = Array.from({ length: bucketCount }, (_, i) => firstBucket + i);
  const expiredBlocks = new Map<Fingerprint, readonly LogIndex[]>();
  const olderWindows = stored.filter(({ first }) => first <= through);
  const recentFrom = olderWindows.at(-1 - limits.indexExpiredWindows)?.first ?? 0;
  const marked = new Set<Fingerprint>();
  const add = ({ fingerprint, indices }: Posting): void => {
    const blocks = [...(expiredBlocks.get(fingerprint) ?? []), ...indices.filter((index) => index <= through)];
    if (blocks.length === 0) return;
    expiredBlocks.set(fingerprint, keepEnds(blocks));
    if ((indices.at(-1) ?? 0) >= recentFrom) marked.add(fingerprint);
  };
  for (const posting of buckets.flatMap((bucket) => markers.readBucket(bucket))) add(posting);
  await visitPostings(store, listRecords(olderWindows, buckets), add);
  for (const window of inMemory.filter(({ first }) => first <= through))
    for (const posting of window.postings()) if (buckets.includes(getPostingBucket(posting.fingerprint))) add(posting);
  const candidates = [...expiredBlocks.keys()].filter((trace) => !marked.has(trace));
  const survivors = await findListedTraces(store, candidates, { stored: stored.slice(olderWindows.length), inMemory });
  const result = new ExpiryMarkers();
  result.addBuckets(
    [...marked, ...survivors].map((fingerprint) => ({ fingerprint, indices: expiredBlocks.get(fingerprint) ?? [] })),
  );
  return buckets.map((bucket) => result.getEncodedBucket(bucket));
}

const keepEnds = (blocks: readonly LogIndex[]): LogIndex[] => blocks.toSpliced(1, blocks.length - 2);

/** Returns those of `traces` that any of the windows lists, in an entry up to `through`. */
export async function findListedTraces(
  store: IndexStore,
  traces: readonly Fingerprint[],
  { stored, inMemory }: Pick<WindowList, 'stored' | 'inMemory'>,
  through = Infinity,
): Promise<Set<Fingerprint>> {
  const wanted = new Set(traces);
  const isListed = ([first]: readonly LogIndex[]): boolean => first !== undefined && first <= through;
  const listed = new Set(traces.filter((trace) => inMemory.some((window) => isListed(window.find(trace)))));
  const tracesByBucket = Map.groupBy(traces, getPostingBucket);
  const mayMatch = ({ window, bucket }: BucketRecord): boolean =>
    tracesByBucket.get(bucket)?.some((trace) => window.mayContain(trace)) === true;
  const visit = ({ fingerprint, indices }: Posting): void => {
    if (wanted.has(fingerprint) && isListed(indices)) listed.add(fingerprint);
  };
  await visitPostings(store, listRecords(stored, [...tracesByBucket.keys()]), visit, mayMatch);
  return listed;
}

/** `isNeeded` is evaluated one batch at a time, so that it does not block the event loop. */
async function visitPostings(
  store: IndexStore,
  records: readonly BucketRecord[],
  visit: (posting: Posting) => void,
  isNeeded: (record: BucketRecord) => boolean = () => true,
): Promise<void> {
  for (let start = 0; start < records.length; start += recordsPerRead) {
    const batch = records.slice(start, start + recordsPerRead).filter(isNeeded);
    if (batch.length === 0) continue;
    const values = await store.getMany(batch.map(({ window, bucket }) => bucketKey(window.number, bucket)));
    for (const [i, { window, bucket }] of batch.entries())
      for (const posting of window.decodeBucket(bucket, values[i])) visit(posting);
  }
}

interface BucketRecord {
  readonly window: StoredWindow;
  readonly bucket: number;
}

const listRecords = (windows: readonly StoredWindow[], buckets: readonly number[]): BucketRecord[] =>
  windows.flatMap((window) =>
    buckets.filter((bucket) => window.hasBucket(bucket)).map((bucket) => ({ window, bucket })),
  );
