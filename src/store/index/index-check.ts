/**
 * Checks an index on disk against its log, in both directions. Every block must be found through every trace of its
 * directory, and the index must name no block for a trace that the block does not hold (rule F2). A window depends only
 * on the entries it covers, so it is built again from them and compared.
 */
import { DiskError } from '../../platform/disk-error.ts';
import type { Codec } from '../../platform/codec.ts';
import { runToCompletion } from '../../platform/executor.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import { asIndex, type Entry, type LogIndex, zeroHash } from '../../raft/types.ts';
import { CorruptionError } from '../storage-errors.ts';
import { getEntryStats, type EntryStats } from '../log/entry.ts';
import type { Finding } from '../finding.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import {
  bucketKey,
  earlierTimesKey,
  openRecord,
  decodeFlushRecord,
  encodeTimes,
  filterKey,
  firstKey,
  type FlushRecord,
  keysEnd,
  rowsKey,
  StoredWindow,
  summaryKey,
  timesKey,
  windowKey,
  windowOfFlushKey,
} from './index-records.ts';
import { type IndexedBlock, nonBlockEntry } from '../blocks/indexed-block.ts';
import { IndexDigest } from './index-digest.ts';
import { IndexWindow } from './index-window.ts';
import { filterShards } from '../blocks/value-filter.ts';
import { WindowRollups } from './window-rows.ts';
import { WindowSummary } from './window-summary.ts';
import { bucketCount, decodePostings, type Posting } from './postings.ts';

export interface IndexCheckOptions {
  readonly keyValue: KeyValueStore;
  readonly codec: Codec;
  readonly found: (finding: Finding) => void;
}

const noWeight: EntryStats = { bytes: 0, timeMs: 0 };
/** How many differences of a window are reported one by one. */
const toldPerWindow = 3;

export class IndexCheck {
  readonly #options: IndexCheckOptions;
  /** The newest flush record. */
  readonly flush: FlushRecord;
  /** The intact windows, oldest first. */
  readonly #windows: StoredWindow[];
  #remade: IndexWindow | null = null;
  #begun = false;
  /** Entries of the window that cannot be compared: trimmed or damaged ones. */
  #unknown = new Set<LogIndex>();

  private constructor(options: IndexCheckOptions, flush: FlushRecord, windows: StoredWindow[]) {
    this.#options = options;
    this.flush = flush;
    this.#windows = windows;
  }

  /** null when the index is empty, or so damaged that there is nothing to compare. */
  static async open(options: IndexCheckOptions): Promise<IndexCheck | null> {
    const { keyValue, found } = options;
    const tell = (where: string, what: string): void => found({ part: 'index', where, what });
    try {
      const keys = await keyValue.keys({ gte: firstKey, lt: keysEnd, reverse: true, limit: 1 });
      const [key] = keys;
      if (key === undefined) return null;
      const lastWindow = windowOfFlushKey(key);
      if (lastWindow === null) throw new CorruptionError('the flush record', 'it is not the last record of the index');
      const record = await keyValue.get(key);
      if (record === undefined) throw new CorruptionError('the flush record', 'it is missing');
      const flush = decodeFlushRecord(key, record);
      return new IndexCheck(options, flush, await readWindows(options, flush, lastWindow));
    } catch (error) {
      if (error instanceof CorruptionError) tell(error.location, error.reason);
      else if (error instanceof DiskError) tell('its store', error.message);
      else throw error;
      return null;
    }
  }

  /** Takes the next entry of the log and what the index must have of it; null when it is unreadable. All entries come in order. */
  async take(index: LogIndex, entry: Entry | null, block: IndexedBlock | null): Promise<void> {
    this.#checkBeginning(index);
    const window = this.#windows.find((each) => each.first <= index && index <= each.last);
    if (window === undefined) return;
    if (this.#remade === null || this.#remade.first !== window.first) this.#begin(window, index);
    if (entry === null || block === null) this.#unknown.add(index);
    this.#remade?.add(
      index,
      entry?.hash ?? zeroHash,
      block ?? nonBlockEntry,
      entry === null ? noWeight : getEntryStats(entry),
    );
    if (index === window.last && this.#remade !== null) await this.#compare(window, this.#remade);
  }

  /** A trim drops only windows without any entry left in the log, so the index must not begin above the log. */
  #checkBeginning(index: LogIndex): void {
    if (this.#begun) return;
    this.#begun = true;
    const [first] = this.#windows;
    if (first === undefined || first.number !== this.flush.firstWindow || first.first <= index) return;
    const what = `it begins with entry ${first.first}, the log with entry ${index}`;
    this.#options.found({ part: 'index', where: `window ${first.number}`, what });
  }

  /** If the log was trimmed inside this window, only the rest of the window is compared. */
  #begin(window: StoredWindow, index: LogIndex): void {
    this.#remade = new IndexWindow(asIndex(window.first - 1), zeroHash);
    this.#unknown = new Set();
    for (let below = window.first; below < index; below = asIndex(below + 1)) {
      this.#unknown.add(below);
      this.#remade.add(below, zeroHash, nonBlockEntry, noWeight);
    }
  }

  async #compare(window: StoredWindow, remade: IndexWindow): Promise<void> {
    const encoding = remade.encoding();
    let step = encoding.next();
    while (step.done !== true) step = encoding.next();
    const expected = new Map(step.value.buckets.map(({ bucket, postings }) => [bucket, postings]));
    const differences: string[] = [];
    for (let bucket = 0; bucket < bucketCount; bucket += 1) {
      const bytes = expected.get(bucket) ?? new Uint8Array(0);
      const due = pairsOf(decodePostings(bytes, bucket, window.first) ?? [], this.#unknown);
      const stored = await this.#storedPairs(window, bucket);
      if (stored === null) continue;
      for (const [pair, { index, fingerprint }] of due) {
        if (!stored.has(pair)) differences.push(`block ${index} is not found through trace fingerprint ${fingerprint}`);
        else if (!window.mayHave(fingerprint))
          differences.push(`its filter hides trace fingerprint ${fingerprint} of block ${index}`);
      }
      for (const [pair, { index, fingerprint }] of stored)
        if (!due.has(pair))
          differences.push(`it names block ${index} for trace fingerprint ${fingerprint}, which is not in it`);
    }
    if (this.#unknown.size === 0) {
      const [{ weight }, { weight: due }] = [window, remade];
      if (weight.bytes !== due.bytes || weight.timeMs !== due.timeMs)
        differences.push(
          `it weighs ${weight.bytes} bytes up to ${weight.timeMs}, its entries ${due.bytes} up to ${due.timeMs}`,
        );
      if (remade.summary.isWhole) differences.push(...(await this.#summaryFaults(window, remade.summary)));
      if (remade.uncounted.size === 0) differences.push(...(await this.#rowFaults(window, remade.noteRows()())));
    }
    const where = `window ${window.number}`;
    for (const what of differences.slice(0, toldPerWindow)) this.#options.found({ part: 'index', where, what });
    const more = differences.length - toldPerWindow;
    if (more > 0) this.#options.found({ part: 'index', where, what: `and ${more} more like these` });
  }

  /** What the window says of the spans of each minute must be what its blocks say. */
  async #rowFaults({ number, hasRows }: StoredWindow, due: WindowRollups): Promise<string[]> {
    // The spans of the window are not counted yet.
    if (!hasRows) return [];
    return this.#faultsOf(rowsKey(number), 'its count of spans', (record) =>
      totalOf(WindowRollups.decode(record, this.#options.codec)) === totalOf(due)
        ? null
        : 'is not that of its blocks, so statistics are wrong',
    );
  }

  /** Why a record is wrong: `judge` says it of what is in the record. */
  async #faultsOf(key: Uint8Array, what: string, judge: (record: Uint8Array) => string | null): Promise<string[]> {
    try {
      const record = await this.#options.keyValue.get(key);
      const fault = record === undefined ? 'is missing' : judge(openRecord(key, record, what));
      return fault === null ? [] : [`${what} ${fault}`];
    } catch (error) {
      if (!(error instanceof CorruptionError || error instanceof DiskError)) throw error;
      return [`${what} cannot be read: ${error instanceof CorruptionError ? error.reason : error.message}`];
    }
  }

  /** What searches would read of the window must be what its blocks say of themselves. */
  async #summaryFaults({ number, times }: StoredWindow, due: WindowSummary): Promise<string[]> {
    const { codec } = this.#options;
    // The window is not summarised yet.
    if (times === null) return [];
    const faults: string[] = [];
    const differs = 'is not that of its blocks, so searches can miss spans';
    const compare = async (key: Uint8Array, what: string, bytes: Uint8Array, read = (stored: Uint8Array) => stored) => {
      const judge = (record: Uint8Array): string | null => (Buffer.compare(read(record), bytes) === 0 ? null : differs);
      faults.push(...(await this.#faultsOf(key, what, judge)));
    };
    const columnsIn = (record: Uint8Array): Uint8Array => WindowSummary.decode(record, codec).columns();
    if (Buffer.compare(encodeTimes(times), encodeTimes(due)) !== 0) faults.push(`the time of its spans ${differs}`);
    await compare(summaryKey(number), 'its search summary', due.columns(), columnsIn);
    for (let shard = 0; shard < filterShards && due.blocks.length > 0; shard += 1)
      await compare(filterKey(number, shard), `part ${shard} of its search filters`, due.filterShard(shard));
    return faults;
  }

  async #storedPairs(window: StoredWindow, bucket: number): Promise<Map<string, Pair> | null> {
    const where = `bucket ${bucket} of window ${window.number}`;
    try {
      const key = bucketKey(window.number, bucket);
      const record = await this.#options.keyValue.get(key);
      if (record === undefined) {
        if (window.hasBucket(bucket)) throw new CorruptionError(where, 'it is missing');
        return new Map();
      }
      const postings = decodePostings(openRecord(key, record, where), bucket, window.first);
      if (postings === null) throw new CorruptionError(where, 'it does not hold whole postings');
      return pairsOf(postings, this.#unknown);
    } catch (error) {
      if (!(error instanceof CorruptionError || error instanceof DiskError)) throw error;
      this.#options.found({
        part: 'index',
        where,
        what: error instanceof CorruptionError ? error.reason : error.message,
      });
      return null;
    }
  }
}

async function readWindows(
  { keyValue, found }: IndexCheckOptions,
  flush: FlushRecord,
  last: number,
): Promise<StoredWindow[]> {
  const windows: StoredWindow[] = [];
  for (let number = flush.firstWindow; number <= last; number += 1) {
    try {
      const keys = [windowKey, timesKey, earlierTimesKey].map((keyFor) => keyFor(number));
      const [record, times, earlierTimes] = await keyValue.getMany(keys);
      if (record === undefined) throw new CorruptionError(`window ${number}`, 'it is missing');
      const window = StoredWindow.decode(number, record, times, earlierTimes);
      const before = windows.at(-1);
      if (before?.number === number - 1 && window.first !== before.last + 1)
        throw new CorruptionError(`window ${number}`, 'it does not follow the one before');
      windows.push(window);
    } catch (error) {
      if (!(error instanceof CorruptionError || error instanceof DiskError)) throw error;
      const what = error instanceof CorruptionError ? error.reason : error.message;
      found({ part: 'index', where: `window ${number}`, what });
    }
  }
  const end = windows.at(-1);
  if (end?.number === last && end.last !== flush.applied)
    found({
      part: 'index',
      where: 'the flush record',
      what: `it says entry ${flush.applied}, its windows end at ${end.last}`,
    });
  return windows;
}

/** The same for the same spans, whatever the order of the rows: blocks that are counted later come last. */
function totalOf(rows: WindowRollups): string {
  const digest = new IndexDigest();
  runToCompletion(digest.addingRows(rows));
  const longestUs = rows.columns.longestUs.reduce((sum, one) => sum + one, 0);
  return `${digest.rows} ${longestUs}`;
}

interface Pair {
  readonly fingerprint: Fingerprint;
  readonly index: LogIndex;
}

/** The pairs of trace and block in a bucket, without the entries in `unknown`. */
function pairsOf(postings: readonly Posting[], unknown: ReadonlySet<LogIndex>): Map<string, Pair> {
  const pairs = new Map<string, Pair>();
  for (const { fingerprint, indices } of postings) {
    for (const index of indices) if (!unknown.has(index)) pairs.set(`${fingerprint} ${index}`, { fingerprint, index });
  }
  return pairs;
}
