/**
 * Verifies an index on disk against its log, in both directions: every trace in a block's directory must map to that
 * block, and no trace may map to a block that does not contain it (rule F2 in docs/protocol.md). The index is divided
 * into windows of consecutive log entries. Each window depends only on its own entries, so the verifier rebuilds it
 * from the log and compares it with the stored one.
 */
import { DiskError } from '../../platform/disk-error.ts';
import type { Codec } from '../../platform/codec.ts';
import { runSync } from '../../platform/executor.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import { asIndex, type Entry, type LogIndex, zeroHash } from '../../raft/types.ts';
import { CorruptionError } from '../storage-errors.ts';
import { getEntryStats, type EntryStats } from '../log/entry.ts';
import type { Finding } from '../finding.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import {
  bucketKey,
  duplicatesKey,
  edgeTableInfoKey,
  edgeTableKey,
  edgeTableKinds,
  legacyTimesKey,
  verifyRecord,
  decodeFlushRecord,
  encodeTimes,
  filterKey,
  firstKey,
  type FlushRecord,
  endKey,
  rollupsKey,
  StoredWindow,
  summaryKey,
  timesKey,
  windowKey,
  parseFlushKey,
} from './index-records.ts';
import { type IndexedBlock, nonBlockEntry } from '../blocks/indexed-block.ts';
import { IndexDigest } from './index-digest.ts';
import { decodeMarksRecord } from './index-loader.ts';
import { IndexWindow } from './index-window.ts';
import { filterShardCount } from '../blocks/value-filter.ts';
import { WindowRollups } from './window-rollups.ts';
import { WindowSummary } from './window-summary.ts';
import { postingBucketCount, decodePostings, type Posting } from './postings.ts';

export interface IndexVerifierOptions {
  readonly kvStore: KeyValueStore;
  readonly codec: Codec;
  readonly onFinding: (finding: Finding) => void;
}

const emptyStats: EntryStats = { bytes: 0, timeMs: 0 };
/** Maximum number of differences to report for one window. Further differences are only counted. */
const maxFindingsPerWindow = 3;

export class IndexVerifier {
  readonly #options: IndexVerifierOptions;
  /** The newest flush record. */
  readonly flushRecord: FlushRecord;
  /** The intact windows, oldest first. */
  readonly #windows: StoredWindow[];
  /** The windows that remain to be compared, in reverse log order. */
  readonly #remainingWindows: StoredWindow[];
  #rebuiltWindow: IndexWindow | null = null;
  #hasStarted = false;
  /** If set, sizes are not compared: the size of a block rebuilt from a pack depends on the zstd version (rule P1). */
  #hasRewrittenEntry = false;
  /** Entries of the current window that cannot be compared, because they are trimmed or corrupt. */
  #skippedIndexes = new Set<LogIndex>();

  private constructor(options: IndexVerifierOptions, flushRecord: FlushRecord, windows: StoredWindow[]) {
    this.#options = options;
    this.flushRecord = flushRecord;
    this.#windows = windows;
    // In a corrupt index, the window numbers may not follow the log order.
    this.#remainingWindows = windows.toSorted((a, b) => a.first - b.first).toReversed();
  }

  /** Returns null if the index is empty, or too corrupt to compare. */
  static async open(options: IndexVerifierOptions): Promise<IndexVerifier | null> {
    const { kvStore, onFinding } = options;
    try {
      const [key] = await kvStore.keys({ gte: firstKey, lt: endKey, reverse: true, limit: 1 });
      if (key === undefined) return null;
      const lastWindow = parseFlushKey(key);
      if (lastWindow === null) throw new CorruptionError('flush record', 'not the last record in the index');
      const record = await kvStore.get(key);
      if (record === undefined) throw new CorruptionError('flush record', 'record is missing');
      const flushRecord = decodeFlushRecord(key, record);
      return new IndexVerifier(options, flushRecord, await readWindows(options, flushRecord, lastWindow));
    } catch (error) {
      const location = error instanceof CorruptionError ? error.location : 'store';
      onFinding({ part: 'index', where: location, what: describeReadError(error) });
      return null;
    }
  }

  /**
   * Processes the next log entry and the index data that is expected for it. Both are null if the entry is unreadable.
   * Entries must be passed in order.
   */
  async addEntry(index: LogIndex, entry: Entry | null, block: IndexedBlock | null): Promise<void> {
    this.#checkFirstEntry(index);
    while ((this.#remainingWindows.at(-1)?.last ?? Infinity) < index) this.#remainingWindows.pop();
    const window = this.#remainingWindows.at(-1);
    if (window === undefined || window.first > index) return;
    if (this.#rebuiltWindow === null || this.#rebuiltWindow.first !== window.first) this.#startWindow(window, index);
    if (entry === null || block === null) this.#skippedIndexes.add(index);
    this.#hasRewrittenEntry ||= entry?.rewritten !== undefined;
    this.#rebuiltWindow?.add(
      index,
      entry?.hash ?? zeroHash,
      block ?? nonBlockEntry,
      entry === null ? emptyStats : getEntryStats(entry),
    );
    if (index === window.last && this.#rebuiltWindow !== null) await this.#compareWindow(window, this.#rebuiltWindow);
  }

  /**
   * An index window is dropped only after all of its entries have been trimmed from the log, so the index must not
   * start later than the log.
   */
  #checkFirstEntry(index: LogIndex): void {
    if (this.#hasStarted) return;
    this.#hasStarted = true;
    const [firstWindow] = this.#windows;
    if (firstWindow === undefined || firstWindow.number !== this.flushRecord.firstWindow || firstWindow.first <= index)
      return;
    const problem = `index starts at entry ${firstWindow.first}, but the log starts at entry ${index}`;
    this.#options.onFinding({ part: 'index', where: `window ${firstWindow.number}`, what: problem });
  }

  /** If the log starts inside this window, only the rest of the window is compared. */
  #startWindow(window: StoredWindow, index: LogIndex): void {
    this.#rebuiltWindow = new IndexWindow(asIndex(window.first - 1), zeroHash);
    this.#skippedIndexes = new Set();
    this.#hasRewrittenEntry = false;
    for (let skippedIndex = window.first; skippedIndex < index; skippedIndex = asIndex(skippedIndex + 1)) {
      this.#skippedIndexes.add(skippedIndex);
      this.#rebuiltWindow.add(skippedIndex, zeroHash, nonBlockEntry, emptyStats);
    }
  }

  async #compareWindow(window: StoredWindow, rebuiltWindow: IndexWindow): Promise<void> {
    const expectedBuckets = new Map(
      runSync(rebuiltWindow.encode()).buckets.map(({ bucket, postings }) => [bucket, postings]),
    );
    const differences: string[] = [];
    for (let bucket = 0; bucket < postingBucketCount; bucket += 1) {
      const bytes = expectedBuckets.get(bucket) ?? new Uint8Array(0);
      const expected = toPairs(decodePostings(bytes, bucket, window.first) ?? [], this.#skippedIndexes);
      const storedPairs = await this.#readStoredPairs(window, bucket);
      if (storedPairs === null) continue;
      for (const [pair, { index, fingerprint }] of expected) {
        if (!storedPairs.has(pair))
          differences.push(`missing posting for trace fingerprint ${fingerprint} in block ${index}`);
        else if (!window.mayContain(fingerprint))
          differences.push(`Bloom filter is missing trace fingerprint ${fingerprint} from block ${index}`);
      }
      for (const [pair, { index, fingerprint }] of storedPairs)
        if (!expected.has(pair))
          differences.push(
            `posting for trace fingerprint ${fingerprint} points to block ${index}, which does not contain it`,
          );
    }
    if (this.#skippedIndexes.size === 0) {
      const [{ stats }, { stats: expected }] = [window, rebuiltWindow];
      if ((stats.bytes !== expected.bytes && !this.#hasRewrittenEntry) || stats.timeMs !== expected.timeMs)
        differences.push(
          `recorded size and time (${stats.bytes} bytes, ${stats.timeMs}) do not match the log entries (${expected.bytes} bytes, ${expected.timeMs})`,
        );
      // The next start rebuilds an index that has an incomplete window.
      if (window.isComplete)
        differences.push(
          ...(await this.#checkSummary(window, rebuiltWindow.summary)),
          ...(await this.#checkRollups(window, rebuiltWindow.snapshotRollups()())),
        );
    }
    const location = `window ${window.number}`;
    for (const problem of differences.slice(0, maxFindingsPerWindow))
      this.#options.onFinding({ part: 'index', where: location, what: problem });
    const omittedCount = differences.length - maxFindingsPerWindow;
    if (omittedCount > 0) this.#options.onFinding({ part: 'index', where: location, what: `and ${omittedCount} more` });
  }

  /** Compares the window's rollups with those of its blocks. */
  async #checkRollups({ number }: StoredWindow, expected: WindowRollups): Promise<string[]> {
    return this.#checkRecord(rollupsKey(number), 'rollup record', (record) =>
      digestRollups(WindowRollups.decode(record, this.#options.codec)) === digestRollups(expected)
        ? null
        : 'does not match the blocks, so statistics are incorrect',
    );
  }

  /** Returns the problems of a record. `check` describes what is wrong with its contents, or returns null. */
  async #checkRecord(
    key: Uint8Array,
    recordName: string,
    check: (record: Uint8Array) => string | null,
  ): Promise<string[]> {
    try {
      const record = await this.#options.kvStore.get(key);
      const problem = record === undefined ? 'is missing' : check(verifyRecord(key, record, recordName));
      return problem === null ? [] : [`${recordName} ${problem}`];
    } catch (error) {
      return [`${recordName} cannot be read: ${describeReadError(error)}`];
    }
  }

  /** Compares the window's search summary and Bloom filters with those of its blocks. */
  async #checkSummary({ number, times }: StoredWindow, expected: WindowSummary): Promise<string[]> {
    const { codec } = this.#options;
    const problems: string[] = [];
    const mismatchMessage = 'does not match the blocks, so searches may miss spans';
    const compare = async (
      key: Uint8Array,
      recordName: string,
      bytes: Uint8Array,
      normalize = (storedValue: Uint8Array) => storedValue,
    ) => {
      const check = (record: Uint8Array): string | null =>
        Buffer.compare(normalize(record), bytes) === 0 ? null : mismatchMessage;
      problems.push(...(await this.#checkRecord(key, recordName, check)));
    };
    const decodeColumns = (record: Uint8Array): Uint8Array => WindowSummary.decode(record, codec).encodeColumns();
    if (Buffer.compare(encodeTimes(times), encodeTimes(expected)) !== 0)
      problems.push(`span time range ${mismatchMessage}`);
    await compare(summaryKey(number), 'search summary', expected.encodeColumns(), decodeColumns);
    for (let shard = 0; shard < filterShardCount && expected.blocks.length > 0; shard += 1)
      await compare(filterKey(number, shard), `search filter shard ${shard}`, expected.getFilterShard(shard));
    return problems;
  }

  async #readStoredPairs(window: StoredWindow, bucket: number): Promise<Map<string, TraceBlockPair> | null> {
    try {
      const record = await this.#options.kvStore.get(bucketKey(window.number, bucket));
      if (record === undefined && !window.hasBucket(bucket)) return new Map();
      return toPairs(window.decodeBucket(bucket, record), this.#skippedIndexes);
    } catch (error) {
      const location = `bucket ${bucket} of window ${window.number}`;
      this.#options.onFinding({ part: 'index', where: location, what: describeReadError(error) });
      return null;
    }
  }
}

async function readWindows(
  { kvStore, onFinding }: IndexVerifierOptions,
  flushRecord: FlushRecord,
  lastWindowNumber: number,
): Promise<StoredWindow[]> {
  const windows: StoredWindow[] = [];
  for (let number = flushRecord.firstWindow; number <= lastWindowNumber; number += 1) {
    try {
      const keys = [windowKey, timesKey, legacyTimesKey, duplicatesKey].map((toKey) => toKey(number));
      const [record, times, legacyTimes, marks] = await kvStore.getMany(keys);
      if (record === undefined) throw new CorruptionError(`window ${number}`, 'record is missing');
      const window = StoredWindow.decode(number, record, times, legacyTimes);
      const previous = windows.at(-1);
      if (previous?.number === number - 1 && window.first !== previous.last + 1)
        throw new CorruptionError(`window ${number}`, 'not contiguous with the previous window');
      windows.push(window);
      if (marks !== undefined) decodeMarksRecord(number, marks);
      const tableKeys = edgeTableKinds.flatMap((kind) => [edgeTableInfoKey(number, kind), edgeTableKey(number, kind)]);
      for (const [i, table] of (await kvStore.getMany(tableKeys)).entries())
        if (table !== undefined) verifyRecord(tableKeys[i] as Uint8Array, table, `edge table of window ${number}`);
    } catch (error) {
      onFinding({ part: 'index', where: `window ${number}`, what: describeReadError(error) });
    }
  }
  const lastWindow = windows.at(-1);
  if (lastWindow?.number === lastWindowNumber && lastWindow.last !== flushRecord.applied)
    onFinding({
      part: 'index',
      where: 'flush record',
      what: `applied index is ${flushRecord.applied}, but the last window ends at entry ${lastWindow.last}`,
    });
  return windows;
}

/** Describes corruption or a failed read for a finding, and rethrows any other error. */
function describeReadError(error: unknown): string {
  if (error instanceof CorruptionError) return error.reason;
  if (error instanceof DiskError) return error.message;
  throw error;
}

/** The digest is independent of row order, because backfilled blocks are appended last. */
function digestRollups(windowRollups: WindowRollups): string {
  const rollups = windowRollups.expand();
  const digest = new IndexDigest();
  runSync(digest.addRollups(rollups));
  const longestSumUs = rollups.columns.longestUs.reduce((sum, value) => sum + value, 0);
  return `${digest.rollupDigest} ${longestSumUs}`;
}

interface TraceBlockPair {
  readonly fingerprint: Fingerprint;
  readonly index: LogIndex;
}

/** Returns the (trace, block) pairs in a bucket, except those of the entries in `skippedIndexes`. */
function toPairs(postings: readonly Posting[], skippedIndexes: ReadonlySet<LogIndex>): Map<string, TraceBlockPair> {
  const pairs = new Map<string, TraceBlockPair>();
  for (const { fingerprint, indices } of postings) {
    for (const index of indices)
      if (!skippedIndexes.has(index)) pairs.set(`${fingerprint} ${index}`, { fingerprint, index });
  }
  return pairs;
}
